package kv_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// scanCounter counts the keys that scans return.
type scanCounter struct {
	kv.Bucket
	keys int
}

func (c *scanCounter) Scan(ctx context.Context, o henge.ScanOptions) iter.Seq2[henge.Entry, error] {
	return func(yield func(henge.Entry, error) bool) {
		for entry, err := range c.Bucket.Scan(ctx, o) {
			c.keys++
			if !yield(entry, err) {
				return
			}
		}
	}
}

// Pages end inside a subtree and among plain keys. Each name is listed once, and most of the subtree is not read.
func TestList_SkipsSubtrees(t *testing.T) {
	for _, delimiter := range []string{"/", "::", "\xff"} {
		withLockNode(t, func(t *testing.T, node *henge.Node, b kv.Bucket) {
			want := []string{"p.", "p.a" + delimiter}
			items := []henge.Item{{Put: "o"}, {Put: "p."}, {Put: "q"}}
			for i := range 300 {
				items = append(items, henge.Item{Put: fmt.Sprint("p.a", delimiter, i)})
			}
			for i := range 110 {
				want = append(want, fmt.Sprintf("p.b%03d", i))
				items = append(items, henge.Item{Put: want[len(want)-1]})
			}
			for _, result := range node.Bucket("default").Batch(t.Context(), items, henge.BatchOptions{}) {
				must.Do(t, result.Err)
			}

			counter := &scanCounter{Bucket: b}
			var got []string
			for name, err := range kv.List(t.Context(), counter, "p.", delimiter) {
				must.Do(t, err)
				got = append(got, name)
			}
			if !slices.Equal(got, want) || counter.keys > 220 {
				t.Errorf("delimiter %q: read %d keys, and listed %q", delimiter, counter.keys, got)
			}
		})
	}
}

func TestList_RejectsEmptyDelimiter(t *testing.T) {
	var last error
	for _, err := range kv.List(t.Context(), nil, "p", "") {
		last = err
	}
	wantError(t, last, henge.ErrBadParam)
}
