// Package kv defines the [Bucket] interface shared by embedded nodes and the HTTP client, and
// helpers built on it. Code that accepts a Bucket works with both, and can be tested against an in-memory node.
//
//	henge.Node.Bucket ─────┐
//	client.Client.Bucket ──┼─▶ Bucket ──▶ Handle   default R, W and timeout
//	Handle ────────────────┘      │
//	                              └─────▶ JSON[T]  typed values with a custom merge function
//
// Choose a call by its job:
//
//   - Overwrite or delete, with safe retries: [Put], [Delete], [JSON.PutWith], [JSON.Delete]; for other writes, [Retry].
//   - Write only if nobody else has: [Create], [CompareAndSwap] and the methods of [JSON] with those names. Each has a
//     variant, such as [CreateWith], that accepts a TTL.
//   - Read, modify and write: [JSON.Update], or [JSON.UpdateWith] to set a TTL or to detect an absent key.
//   - Give each record values that no other has, such as an email address: [OpenUnique].
//   - Read a list of keys: [JSON.ReadMany].
//   - Create a secondary index that is checked against the record's type: [EnsureIndex].
//   - Build keys that sort by their parts: [KeyString], [KeyInt] and [KeyTime].
//   - Delete many keys: [DeleteRange].
//   - Follow one key: [JSON.Watch].
//   - List one level of a hierarchy: [List].
//   - Hold a lease with a fencing token: [Lock] and [TryLock]. [Holder] reports who has it.
//
// Options and results are defined in package [request]. Importing kv does not link in the storage engine.
package kv
