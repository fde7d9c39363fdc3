package integration

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// While nodes count their partitions again after a crash, each size is either right or marked as unknown.
func TestUsage_AfterCrash(t *testing.T) {
	const keys = 40
	for name, crashed := range map[string][]int{"one node": {2}, "all nodes": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				for i := range keys {
					must.Get(c.nodes[0].Bucket("carts").Put(t.Context(), usageKey(i), usageValue, henge.WriteOptions{W: henge.All}))(t)
				}
				for _, i := range crashed {
					c.close(i)
					must.Do(t, c.disks[i].Remove("node/TREES")) // as after a crash
				}
				for _, i := range crashed {
					c.open(i)
				}

				// The view is cached for longer than the counting takes, so it is requested only once, near the end.
				n := c.nodes[2]
				hasViewed, wasUnknown := false, false
				for ; !t.Failed(); time.Sleep(time.Millisecond) {
					bucket, isEstimated := usageOf(t, n, "carts")
					if !bucket.SizeUnknown && (bucket.Keys != keys || bucket.Bytes != keys*recordBytes) {
						t.Errorf("the bucket has %+v, want %d keys", bucket, keys)
					}
					if !isEstimated {
						break
					}
					wasUnknown = wasUnknown || bucket.SizeUnknown

					if !hasViewed && must.Get(n.Usage(t.Context()))(t).Coverage > 0.8 {
						hasViewed = true
						if size := must.Get(n.View(t.Context()))(t).Nodes[0].Figures.DataBytes; size != nil && *size != keys*recordBytes {
							t.Errorf("the node has %d bytes of data, want %d", *size, keys*recordBytes)
						}
					}
				}

				if !hasViewed || wasUnknown != (len(crashed) == 3) {
					t.Errorf("the node was viewed while counting: %t; the bucket's size was unknown: %t", hasViewed, wasUnknown)
				}
			})
		})
	}
}
