// Package kv stores Go values in a [Bucket], which is the interface that embedded nodes and the HTTP client share. Code
// that accepts a Bucket works with both, and can be tested against an in-memory node.
//
// Begin with a linearizable bucket and [JSON]:
//
//	bucket, err := node.OpenBucket(ctx, "orders", henge.BucketSettings{Linearizable: true})
//	orders := kv.JSON[Order]{Bucket: bucket}
//
//	_, err = orders.UpdateWith(ctx, "alice", kv.UpdateOptions{}, func(order Order, exists bool) (Order, error) {
//		order.Apples++ // runs again after a conflict
//		return order, nil
//	})
//	order, err := orders.Read(ctx, "alice") // henge.IsAbsent(err) if there is none
//
//	_, err = orders.Create(ctx, "bob", Order{})                        // henge.ErrPrecondition if the key exists
//	_, err = orders.Put(ctx, "bob", Order{}) // overwrites; kv.Put does so with bytes
//
// An update is not a transaction, and its function may run several times, so that must have no side effects and must not
// write to any key.
//
// A linearizable bucket rejects calls on the minority side of a network partition, so keep data that must stay writable
// there, such as carts and sessions, in an ordinary or merge bucket, which accepts writes on every side that has two
// nodes. For an ordinary bucket, set JSON.Merge, which reconciles those writes.
//
// The other calls, by their job:
//
//   - Delete, with safe retries: [JSON.Delete] or [Delete]. [Retry] adds such retries to any write.
//   - Write only if nobody else has since your read: [JSON.CompareAndSwap]; for bytes, [CompareAndSwap] and [Create].
//     Each has a variant, such as [CreateWith], that accepts a TTL.
//   - Give each record values that no other has, such as an email address: [OpenUnique].
//   - Read a list of keys: [JSON.ReadMany].
//   - Create a secondary index that is checked against the record's type: [EnsureIndex].
//   - Build keys that sort by their parts: [KeyString], [KeyInt] and [KeyTime].
//   - Delete many keys: [DeleteRange].
//   - Follow one key: [JSON.Watch].
//   - List one level of a hierarchy: [List].
//   - Hold a lease with a fencing token: [Lock] and [TryLock]. [Holder] reports who has it.
//   - Give a bucket default quorums and a default timeout: [Handle].
//
// Options and results are defined in package [request]. Importing kv does not link in the storage engine.
//
// The tests inside the package need the build tag long; those in kv_test do not.
package kv
