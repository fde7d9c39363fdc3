package kv_test

import (
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func sum(values []int) (total int, _ error) {
	for _, v := range values {
		total += v
	}
	return total, nil
}

// The put or delete of an update requests one winner if and only if its caller has no merge function.
func TestJSON_OneWinnerWithoutMerge(t *testing.T) {
	for _, merge := range []func([]int) (int, error){nil, sum} {
		for _, result := range []error{nil, request.ErrDelete} {
			withSharedText(t, func(t *testing.T, b *sharedText) {
				b.edit(func() { b.history = append(b.history, "0") })
				counts := kv.JSON[int]{Bucket: kv.Handle{Bucket: b}, Merge: merge}
				must.Get(counts.Update(t.Context(), "k", func(n int) (int, error) { return n + 1, result }))(t)
				if b.options.OneWinner != (merge == nil) || b.options.Context == "" {
					t.Errorf("with a merge function: %v, and the result %v, got the options %+v", merge != nil, result, b.options)
				}
			})
		}
	}
}

// An update with a merge function does not share the write of one without, because it would then need a majority.
func TestSharedUpdate_OneWinnerKeepsApart(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		b.edit(func() { b.history = append(b.history, "0") })
		for _, merge := range []func([]int) (int, error){nil, nil, sum, sum} {
			b.callers.Go(func() {
				if _, err := (kv.JSON[int]{Bucket: b, Merge: merge}).Update(t.Context(), "k", func(n int) (int, error) { return n + 1, nil }); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		b.wantWrites("0 2 4")
	})
}
