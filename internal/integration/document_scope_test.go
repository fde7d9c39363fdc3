package integration

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
)

// A cart whose TTLs come from its requests keeps its older lines while it is in use, without any setting.
func TestDocuments_RequestTTLRenewsWholeDocument(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		carts := must.Get(c.nodes[0].OpenBucket(t.Context(), "carts", henge.BucketSettings{Policy: henge.PolicyMerge}))(t)
		for _, line := range []string{"bread", "milk"} {
			must.Get(carts.MergeWith(t.Context(), "alice", henge.WriteOptions{TTL: 3 * time.Second}, henge.Set(line, 1)))(t)
			time.Sleep(2 * time.Second)
		}

		cart, _ := must.Get(carts.Get(t.Context(), "alice", henge.ReadOptions{}))(t).Bytes()
		if want := `{"bread":1,"milk":1}`; string(cart) != want {
			t.Errorf("the cart is %s, want %s", cart, want)
		}
	})
}
