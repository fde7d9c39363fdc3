package kv

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/replication/request"
)

// maxConcurrentGets lets the gets for a typical page of results run at once.
const maxConcurrentGets = 32

// ReadMany returns one entry for each key, in the same order. [Entry.Exists] is false for a key without a value. The keys
// are read as a batch, which is not a snapshot, and a repeated key is read once. ReadMany fails if any key cannot be read
// or decoded.
func (j JSON[T]) ReadMany(ctx context.Context, keys []string) ([]Entry[T], error) {
	distinct := slices.Compact(slices.Sorted(slices.Values(keys)))
	values, err := getMany(ctx, j.Bucket, distinct)
	if err != nil {
		return nil, err
	}

	// A repeated key is decoded again, so that its entries share no maps or slices.
	entries := make([]Entry[T], len(keys))
	for i, key := range keys {
		at, _ := slices.BinarySearch(distinct, key)
		entries[i], err = j.decodeEntry(key, values[at])
		if err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// getMany returns the value of each key, which has no siblings if the key is absent.
func getMany(ctx context.Context, b Bucket, keys []string) ([]request.Value, error) {
	values := make([]request.Value, len(keys))
	setResult := func(i int, value request.Value, err error) error {
		if request.IsAbsent(err) {
			values[i].Context = value.Context
			return nil
		}
		values[i] = value
		return err
	}

	// An application's wrapper can inherit Batch from the bucket that it embeds, which would bypass its own Get.
	h := Handle{Bucket: b}.flatten()
	batcher, hasBatch := h.Bucket.(ExtendedBucket)
	if !hasBatch || !keyqueue.CanShare(h.Bucket) {
		gets, ctx := errgroup.WithContext(ctx)
		gets.SetLimit(maxConcurrentGets)
		for i, key := range keys {
			gets.Go(func() error {
				value, err := b.Get(ctx, key, request.ReadOptions{})
				return setResult(i, value, err)
			})
		}
		return values, gets.Wait()
	}

	items := make([]request.Item, len(keys))
	for i, key := range keys {
		if err := request.CheckKey(key); err != nil {
			return nil, err
		}
		items[i].Get = key
	}
	for i, result := range batcher.Batch(ctx, items, request.BatchOptions{R: h.R, Timeout: h.Timeout}) {
		if err := setResult(i, result.Value, result.Err); err != nil {
			return nil, fmt.Errorf("read %d keys, among them %q: %w", len(keys), keys[i], err)
		}
	}
	return values, nil
}
