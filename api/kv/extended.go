package kv

import (
	"context"
	"iter"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// ExtendedBucket is a [Bucket] with batches, a change feed, document updates and TTL renewal. It is implemented by the
// buckets and near caches of an embedded node and of the HTTP client, but not by [Handle].
type ExtendedBucket interface {
	Bucket
	// Batch executes items, not atomically, and returns one result per item.
	Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult
	// Changes returns the bucket's change feed.
	Changes(ctx context.Context, o request.ChangeOptions) iter.Seq2[request.Event, error]
	// Merge applies edits to a JSON document in a bucket with the "merge" policy.
	Merge(ctx context.Context, key string, edits ...request.Edit) (request.Receipt, error)
	// MergeWith is like Merge but accepts write options.
	MergeWith(ctx context.Context, key string, o request.WriteOptions, edits ...request.Edit) (request.Receipt, error)
	// Renew resets the TTL of a key in a bucket with the "lww" policy.
	Renew(ctx context.Context, key string, ttl time.Duration) (request.Receipt, error)
}
