package kv

import (
	"context"
	"fmt"

	"github.com/hengedb/henge/replication/request"
)

// Create stores a value only if the key has none, and otherwise returns [request.ErrPrecondition]. It has the
// guarantees of [CompareAndSwap].
func Create(ctx context.Context, b Bucket, key string, value []byte) (request.Receipt, error) {
	return CompareAndSwap(ctx, b, key, "", value)
}

// CreateWith is like [Create], but accepts the options of [CompareAndSwapWith], such as a TTL.
func CreateWith(ctx context.Context, b Bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return CompareAndSwapWith(ctx, b, key, "", value, o)
}

// CompareAndSwap stores a value only if the key still has the ETag of an earlier read or write, and otherwise returns
// [request.ErrPrecondition]. The ETag of an absent key is empty. Like any put, it replaces the metadata and the expiry.
//
// Of two calls with the same ETag at most one succeeds, under every conflict policy and during network partitions,
// unless the bucket has turned sync off or has a w below a majority. Transient failures are retried as by [Retry].
func CompareAndSwap(ctx context.Context, b Bucket, key, etag string, value []byte) (request.Receipt, error) {
	return CompareAndSwapWith(ctx, b, key, etag, value, request.WriteOptions{})
}

// CompareAndSwapWith is like [CompareAndSwap], but accepts options such as a TTL. It rejects Context and Strict: Off,
// with which both sides of a network partition could succeed, and IfMatch and IfNoneMatch, which it sets itself. A W
// below a majority, or Unsynced, weakens the guarantee as the bucket's settings do.
func CompareAndSwapWith(ctx context.Context, b Bucket, key, etag string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	o, err := swapOptions(key, etag, o)
	if err != nil {
		return request.Receipt{}, err
	}
	return Put(ctx, b, key, value, o)
}

// swapOptions returns o with the condition of a compare-and-swap.
func swapOptions(key, etag string, o request.WriteOptions) (request.WriteOptions, error) {
	hasCondition := o.IfMatch != "" || o.IfNoneMatch != ""
	if hasCondition || o.Context != "" || o.Strict == request.Off {
		return o, fmt.Errorf("put %q: %w: a create or compare-and-swap accepts no IfMatch, IfNoneMatch, Context or Strict: Off", key, request.ErrBadParam)
	}

	o.IfMatch = etag
	if etag == "" {
		o.IfNoneMatch = "*"
	}
	return o, nil
}
