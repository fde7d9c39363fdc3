package gc_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// These tests write with a causal context that was read before or during a collection.

// listContext returns the key's context from a listing of only the given node, which repairs nothing.
func (c keyCluster) listContext(t *testing.T, n *nodetest.Node) request.Context {
	t.Helper()
	for entry, err := range n.Scan(t.Context(), c.key.Bucket, request.ScanOptions{Values: true, R: 1}) {
		must.Do(t, err)
		return entry.Value.Context
	}
	t.Fatal("the listing is empty")
	return ""
}

// foldOnLeader gives the key the counter n with a total of 60, which only the leader has folded, and returns the context of
// a listing there. A counter with a TTL is folded by a trim, and one without by a round that the others miss.
func (c keyCluster) foldOnLeader(t *testing.T, ttl time.Duration) request.Context {
	t.Helper()
	c.incrementAcrossRestarts(t, 6, ttl)
	if ttl == 0 {
		c.holdPurge(t).PassLaterCalls()
	} else {
		c.SetOneSecondGrace(t)
		time.Sleep(100 * time.Millisecond)
	}

	if folded, other := c.stored(t, c.leader), c.stored(t, c.second); len(folded.Siblings) != 1 || len(other.Siblings) != 6 {
		t.Fatalf("the replicas have %d and %d entries, want 1 and 6", len(folded.Siblings), len(other.Siblings))
	}
	return c.listContext(t, c.leader)
}

// A put whose client has read a fold has the same effect on a coordinator that lacks that fold.
func TestContext_PutAfterReadOfFold(t *testing.T) {
	nearestBucket := fieldsBucket
	nearestBucket.Coordinator = ring.CoordinatorNearest

	// Each of these prepares the cluster, and returns the node that receives the put.
	otherReplica := func(c keyCluster) *nodetest.Node {
		c.second.MarkTimedOut(c.leader) // so that it reads the third replica
		return c.second
	}
	afterCut := func(c keyCluster) *nodetest.Node {
		c.isolate(c.leader)
		return c.second
	}
	readingFallback := func(c keyCluster) *nodetest.Node {
		c.isolate(c.leader)
		return c.fallbacks[0]
	}
	emptyFallback := func(c keyCluster) *nodetest.Node {
		c.isolate(c.fallbacks[0])
		return c.fallbacks[0]
	}

	for name, tc := range map[string]struct {
		bucket      ring.Bucket
		coordinator func(keyCluster) *nodetest.Node
		value       string
	}{
		"nearest coordinator":      {nearestBucket, otherReplica, `{"n":60,"x":1}`},
		"leader is unreachable":    {fieldsBucket, afterCut, `{"n":60,"x":1}`},
		"another number":           {nearestBucket, otherReplica, `{"n":7}`},
		"number is omitted":        {nearestBucket, otherReplica, `{"x":1}`},
		"fallback reads replicas":  {fieldsBucket, readingFallback, `{"n":60,"x":1}`},
		"fallback without a value": {withQuorumsOfOne(fieldsBucket), emptyFallback, `{"n":60,"x":1}`},
	} {
		for _, ttl := range []time.Duration{0, time.Hour} {
			t.Run(name+"/"+ttl.String(), func(t *testing.T) {
				runWithKeyOn(t, 4, tc.bucket, func(t *testing.T, c keyCluster) {
					options := request.WriteOptions{Context: c.foldOnLeader(t, ttl), TTL: ttl}
					must.Get(tc.coordinator(c).CoordinateHere(t, c.key, tc.value, options))(t)

					c.heal(c.leader)
					c.heal(c.fallbacks[0])
					time.Sleep(time.Minute) // for the hints
					for _, n := range c.Nodes {
						n.ExpectValues(t, c.key, tc.value)
					}
				})
			})
		}
	}
}
