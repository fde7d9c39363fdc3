package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// A near cache returns its own writes even if R + W <= N, and they have not reached this node's replica yet. The key's
// coordinator may acknowledge a forwarded write before it has sent the value back.
func TestNear_ReadsOwnForwardedWrites(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, coordinator := range []string{"default", "nearest"} {
		t.Run(coordinator, func(t *testing.T) {
			lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
				node := l.Node("n1").Process()
				change := henge.BucketChange{Policy: new("lww"), R: new("1"), W: new("1"), Changes: new(true), Coordinator: &coordinator}
				must.Get(node.CreateBucket(t.Context(), "b", change))(t)
				near := node.Bucket("b").Near(henge.NearOptions{})
				defer near.Close()
				time.Sleep(5 * time.Second)
				for i := range 60 {
					key := fmt.Sprint(i % 10)
					value, o := make([]byte, 200<<10), henge.WriteOptions{Unsynced: henge.On}
					if i >= 30 {
						o.IfMatch = "*"
					}
					value[0] = byte(i)
					must.Get(near.Put(t.Context(), key, value, o))(t)
					if got, err := near.Get(t.Context(), key, henge.ReadOptions{}); err != nil || got.Latest()[0] != value[0] {
						t.Fatalf("the get after put %d returned an older value: %v", i, err)
					}
				}
			})
		})
	}
}
