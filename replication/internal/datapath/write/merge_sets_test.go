package write_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// runWithArray puts the array [4.0] into a document.
func runWithArray(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node)) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		must.Get(p[0].CoordinateHere(t, key, `{"s":[4.0],"x":1}`, request.WriteOptions{W: request.All}))(t)
		f(t, c, key, p)
	})
}

// Two coordinators apply one add, and only one of them has an array with the element in another spelling. A removal on
// either side also removes the duplicate.
func TestSet_RemovesDuplicateOfRetriedAdd(t *testing.T) {
	for _, remover := range []int{0, 1} {
		runWithArray(t, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			update := func(n *nodetest.Node, text string, o request.WriteOptions) {
				o.W = 1
				must.Get(n.CoordinateOp(t.Context(), datapath.OpMerge, key, text, o))(t)
				time.Sleep(10 * time.Millisecond)
			}
			c.UpdateSettings(t, func(s *ring.Settings) { s.R = 1 }, p...)
			c.SplitNetwork(p[:1], p[1:])

			update(p[0], `{"add":{"s":[4]}}`, request.WriteOptions{OpID: retryOptions.OpID})
			update(p[1], `{"set":{"s":[]}}`, request.WriteOptions{})
			update(p[1], `{"add":{"s":[4]}}`, retryOptions)
			update(p[remover], `{"remove":{"s":[4]}}`, request.WriteOptions{})

			c.HealAround(p[0], p[1:]...)
			p[0].ExpectValues(t, key, `{"s":[],"x":1}`)
		})
	}
}

// An added element that a put's array has in another spelling shows once.
// A put of what was read counts as unchanged, and so does not undo a removal.
func TestSet_ShowsElementOfArrayOnce(t *testing.T) {
	const want = `{"s":[4.0],"x":1}`
	runWithArray(t, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[0].MergeUpdate(t, key, `{"add":{"s":[4]}}`, request.WriteOptions{W: request.All}))
		read := must.Get(p[1].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		if got := string(read.Latest()); got != want {
			t.Errorf("a get returns %s, want %s", got, want)
		}
		for entry, err := range p[1].Scan(t.Context(), key.Bucket, request.ScanOptions{Values: true}) {
			must.Do(t, err)
			if got := string(entry.Value.Latest()); got != want {
				t.Errorf("a scan returns %s, want %s", got, want)
			}
		}

		must.Get(p[0].CoordinateHere(t, key, want, request.WriteOptions{W: request.All}))(t)
		must.Do(t, p[0].MergeUpdate(t, key, `{"remove":{"s":[4e0]}}`, request.WriteOptions{Context: read.Context}))
		p[0].ExpectValues(t, key, `{"x":1}`)
	})
}
