package kv

import (
	"context"

	"github.com/hengedb/henge/replication/request"
)

// Create stores a value only if the key has none, and otherwise returns [request.ErrPrecondition]. It has the
// guarantees of [CompareAndSwap].
func Create(ctx context.Context, b Bucket, key string, value []byte) (request.Receipt, error) {
	return CompareAndSwap(ctx, b, key, "", value)
}

// CompareAndSwap stores a value only if the key still has the ETag of an earlier read or write, and otherwise returns
// [request.ErrPrecondition]. The ETag of an absent key is empty. Like any put, it replaces the metadata and the expiry.
//
// Of two calls with the same ETag at most one succeeds, under every conflict policy and during network partitions,
// unless the bucket has turned sync off or has a w below a majority. Transient failures are retried as by [Retry].
func CompareAndSwap(ctx context.Context, b Bucket, key, etag string, value []byte) (request.Receipt, error) {
	return putWithRetry(ctx, b, key, value, ifETag(etag))
}

// ifETag sets no causal context, because that would let both sides of a network partition succeed.
func ifETag(etag string) request.WriteOptions {
	if etag == "" {
		return request.WriteOptions{IfNoneMatch: "*"}
	}
	return request.WriteOptions{IfMatch: etag}
}

func putWithRetry(ctx context.Context, b Bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return Retry(ctx, o, func(o request.WriteOptions) (request.Receipt, error) { return b.Put(ctx, key, value, o) })
}
