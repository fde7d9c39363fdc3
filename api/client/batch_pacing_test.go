package client_test

import (
	"slices"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The items of a batch are dated by its arrival, so consecutive batches can exceed the history of a linearizable key. The
// node rejects the excess as overload, and the client sends that again with a new date.
func TestBatch_OverflowsLinearizableHistory(t *testing.T) {
	must.SkipUnlessLong(t)
	inBubble(func(t *testing.T) {
		node := openNode(t)
		must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Linearizable: new(true)}))(t)
		b := dialInBubble(t, node.Handler()).Bucket("b")

		for range 2 {
			for _, result := range b.Batch(t.Context(), slices.Repeat([]client.Item{{Put: "k"}}, 600), client.BatchOptions{}) {
				must.Do(t, result.Err)
			}
		}
	})(t)
}
