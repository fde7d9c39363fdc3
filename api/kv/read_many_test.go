package kv_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// ReadMany returns what Read would for each key, in order, even for more keys than fit in one batch.
func TestReadMany_MatchesRead(t *testing.T) {
	forEachBucket(t, func(t *testing.T, b kv.Bucket) {
		ctx := t.Context()
		carts := kv.JSON[cart]{Bucket: b, Merge: mergeCarts}
		if entries := must.Get(carts.ReadMany(ctx, []string{"z"}))(t); entries[0].Exists() {
			t.Errorf("a new bucket has %+v", entries[0])
		}
		must.Get(carts.ReadMany(ctx, nil))(t)

		putSiblings(t, b, "z", `{"Items":["tea"]}`, `{"Items":["milk"]}`)
		putSiblings(t, b, "a\xff", `{"Items":["jam"]}`)
		keys := []string{"z", "absent", "a\xff", "z"}
		for i := range 1000 {
			keys = append(keys, fmt.Sprint(i))
		}
		entries := must.Get(carts.ReadMany(ctx, keys))(t)
		for i, got := range entries[:5] {
			want, err := carts.Read(ctx, keys[i])
			isSame := got.Key == want.Key && got.ETag == want.ETag && slices.Equal(got.Value.Items, want.Value.Items)
			if !isSame || got.Exists() != (err == nil) || got.Context == "" {
				t.Errorf("entry %d is %+v, but Read returns %+v, %v", i, got, want, err)
			}
		}

		_, err := kv.JSON[cart]{Bucket: b}.ReadMany(ctx, []string{"z"})
		wantError(t, err, kv.ErrSiblings)
		_, err = carts.ReadMany(ctx, []string{"z", ""})
		wantError(t, err, henge.ErrBadKey)
	})
}

// unreachableBucket overrides Get, and inherits Batch.
type unreachableBucket struct {
	*henge.Bucket
	gets atomic.Int32
}

func (b *unreachableBucket) Get(context.Context, string, henge.ReadOptions) (henge.Value, error) {
	b.gets.Add(1)
	return henge.Value{}, errors.Join(henge.ErrNotFound, henge.ErrNoReplica)
}

// ReadMany calls a wrapper's Get once for a repeated key, and does not report a key as absent that may exist.
func TestReadMany_WrappedBucket(t *testing.T) {
	node, _ := startNodeAndClient(t)
	b := &unreachableBucket{Bucket: node.Bucket("carts")}
	_, err := kv.JSON[cart]{Bucket: b}.ReadMany(t.Context(), []string{"a", "a"})
	if !errors.Is(err, henge.ErrNoReplica) || b.gets.Load() != 1 {
		t.Errorf("ReadMany returned %v after %d gets", err, b.gets.Load())
	}
}

func TestReadMany_UnfinishedCreation(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		runAccountStep(t, accounts, "crash a x", "")
		if entries := must.Get(accounts.ReadMany(t.Context(), []string{"a"}))(t); entries[0].Exists() {
			t.Errorf("the placeholder is read as %+v", entries[0])
		}
	})
}
