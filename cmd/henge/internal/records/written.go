package records

import (
	"context"

	"github.com/hengedb/henge/replication/request"
)

// ReportWrites returns a bucket that calls written, concurrently, with the key of each write that may have taken effect.
// The outcome decides, and not the error, because a retry can fail its condition on the value of its own first attempt.
func ReportWrites(b Bucket, written func(key string)) Bucket { return reportingBucket{b, written} }

// reportingBucket embeds no Bucket, so that a new kind of write cannot bypass it.
type reportingBucket struct {
	inner   Bucket
	written func(key string)
}

func (b reportingBucket) report(key string, err error) {
	if request.OutcomeOf(err) != request.None {
		b.written(key)
	}
}

// Get implements Bucket.
func (b reportingBucket) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	return b.inner.Get(ctx, key, o)
}

// Policy implements Bucket.
func (b reportingBucket) Policy(ctx context.Context) (string, error) { return b.inner.Policy(ctx) }

// Put implements Bucket.
func (b reportingBucket) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	receipt, err := b.inner.Put(ctx, key, value, o)
	b.report(key, err)
	return receipt, err
}

// Delete implements Bucket.
func (b reportingBucket) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	receipt, err := b.inner.Delete(ctx, key, o)
	b.report(key, err)
	return receipt, err
}

// MergeWith implements Bucket.
func (b reportingBucket) MergeWith(ctx context.Context, key string, o request.WriteOptions, edits ...request.Edit) (request.Receipt, error) {
	receipt, err := b.inner.MergeWith(ctx, key, o, edits...)
	b.report(key, err)
	return receipt, err
}

// Batch implements Bucket. The batches of Import have only puts.
func (b reportingBucket) Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult {
	results := b.inner.Batch(ctx, items, o)
	for i, result := range results {
		b.report(items[i].Put, result.Err)
	}
	return results
}
