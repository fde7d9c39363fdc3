//go:build long

package sim_test

import (
	"errors"
	"strconv"
	"sync"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// Once n1 has acknowledged the creation of a bucket, no node denies that it exists, although the others are slow to learn of it.
func TestNewBucket_SlowNodesDoNotDenyIt(t *testing.T) {
	for name, slowDown := range map[string]func(l *sim.Lab, n *sim.Node){
		"slow disks": func(_ *sim.Lab, n *sim.Node) { n.SlowDisk(400 * ms) },
		"slow links": func(l *sim.Lab, n *sim.Node) { l.Net.Slow("n1", n.Name(), 400*ms, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				for _, n := range l.Nodes()[1:] {
					slowDown(l, n)
				}
				must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "counters", henge.BucketChange{Policy: new("merge")}))(t)
				expectBucketNotDenied(t, l, "counters")
			})
		})
	}
}

// expectBucketNotDenied updates documents through all nodes at once. The keys differ in the replicas that a read prefers.
func expectBucketNotDenied(t *testing.T, l *sim.Lab, bucket string) {
	t.Helper()
	var merges sync.WaitGroup
	for i := range 30 {
		n := l.Nodes()[i%3]
		merges.Go(func() {
			_, err := n.Process().Bucket(bucket).Merge(t.Context(), strconv.Itoa(i), henge.Inc("n", 1))
			if errors.Is(err, henge.ErrNoBucket) {
				t.Errorf("update through %s: %v", n.Name(), err)
			}
		})
	}
	merges.Wait()
}
