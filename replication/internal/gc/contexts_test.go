//go:build long

package gc_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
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

	for name, tc := range map[string]struct {
		bucket      ring.Bucket
		coordinator func(keyCluster) *nodetest.Node
		value       string
	}{
		"nearest coordinator":     {nearestBucket, otherReplica, `{"n":60,"x":1}`},
		"leader is unreachable":   {fieldsBucket, afterCut, `{"n":60,"x":1}`},
		"another number":          {nearestBucket, otherReplica, `{"n":7}`},
		"number is omitted":       {nearestBucket, otherReplica, `{"x":1}`},
		"fallback reads replicas": {fieldsBucket, readingFallback, `{"n":60,"x":1}`},
	} {
		for _, ttl := range []time.Duration{0, time.Hour} {
			t.Run(name+"/"+ttl.String(), func(t *testing.T) {
				runWithKeyOn(t, 4, tc.bucket, func(t *testing.T, c keyCluster) {
					options := request.WriteOptions{Context: c.foldOnLeader(t, ttl), TTL: ttl}
					must.Get(tc.coordinator(c).CoordinateHere(t, c.key, tc.value, options))(t)

					c.heal(c.leader)
					time.Sleep(time.Minute) // for the hints
					for _, n := range c.Nodes {
						n.ExpectValues(t, c.key, tc.value)
					}
				})
			})
		}
	}
}

// A fallback that has neither the fold nor its counters rejects the put, because it cannot know what the number includes.
func TestContext_PutOfFoldOnEmptyFallback(t *testing.T) {
	runWithKeyOn(t, 4, withQuorumsOfOne(fieldsBucket), func(t *testing.T, c keyCluster) {
		options := request.WriteOptions{Context: c.foldOnLeader(t, time.Hour), TTL: time.Hour}
		c.isolate(c.fallbacks[0])
		if _, err := c.fallbacks[0].CoordinateHere(t, c.key, `{"n":60,"x":1}`, options); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("the put returned %v", err)
		}
	})
}

// readCartBeforePruning gives the key a cart with the given number of lines and an actor that has no entry left, and
// returns its context from before GC drops that actor.
func (c keyCluster) readCartBeforePruning(t *testing.T, lines int) request.Context {
	t.Helper()
	all := request.WriteOptions{W: request.All}
	c.update(t, c.leader, `{"set":{"note":0}}`, all)
	c.restart(t, c.leader)
	for i := range lines {
		c.update(t, c.leader, fmt.Sprintf(`{"set":{"note":1,"lines/%d":1}}`, i), all)
	}
	context := c.listContext(t, c.leader)

	c.SetOneSecondGrace(t)
	time.Sleep(2 * nodetest.GCScanWait)
	c.expectAtMost(t, 1, lines+2)
	return context
}

// With one node down, an update accepts a context that has an actor which GC has since dropped.
func TestContext_UpdateAfterPruningWithNodeDown(t *testing.T) {
	for name, bucket := range map[string]ring.Bucket{"fields": fieldsBucket, "documents": documentsBucket} {
		for _, lines := range []int{2, 20} {
			t.Run(fmt.Sprint(name, "/", lines), func(t *testing.T) {
				runWithKey(t, bucket, func(t *testing.T, c keyCluster) {
					context := c.readCartBeforePruning(t, lines)
					c.isolate(c.third)
					c.update(t, c.leader, `{"drop":["lines"]}`, request.WriteOptions{Context: context})

					c.heal(c.third)
					c.third.ExpectValues(t, c.key, `{"note":1}`)
				})
			})
		}
	}
}

// An update is rejected if a line that its client has read is only on a node that is down, even if that line is older than
// the entries that the other nodes have. The error says that a new read helps, and it does.
func TestContext_UpdateOfEntryOnNodeThatIsDown(t *testing.T) {
	for _, newerLines := range []int{1, 20} {
		t.Run(fmt.Sprint(newerLines), func(t *testing.T) {
			runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
				c.readCartBeforePruning(t, 2)
				c.isolate(c.third)
				c.update(t, c.third, `{"set":{"lines/hidden":1}}`, request.WriteOptions{W: 1})
				for i := range newerLines {
					c.update(t, c.leader, fmt.Sprintf(`{"set":{"lines/%d":2}}`, i), request.WriteOptions{})
				}

				// The third node gets the others' writes, but they do not get its own.
				must.Get(c.third.Replica.JoinLocal(t.Context(), c.key, c.stored(t, c.leader), storage.KindJoin))(t)
				const drop = `{"drop":["lines"]}`
				err := c.leader.MergeUpdate(t, c.key, drop, request.WriteOptions{Context: c.listContext(t, c.third)})
				if !errors.Is(err, request.ErrQuorum) || !strings.Contains(err.Error(), "read the key again") {
					t.Errorf("the drop returned %v, want a quorum error with its remedy", err)
				}

				c.update(t, c.leader, drop, request.WriteOptions{Context: c.listContext(t, c.leader)})
			})
		})
	}
}

// An update that would copy a stored entry is rejected if its client has read the removal of that entry, and only a node
// that is down has the removal. The removal of a set's element copies nothing, and succeeds.
func TestContext_UpdateAfterRemovalOnNodeThatIsDown(t *testing.T) {
	for name, tc := range map[string]struct {
		start, update string
		isRejected    bool
	}{
		"counter": {`{"inc":{"f":60}}`, `{"set":{"y":2},"inc":{"f":1}}`, true},
		"array":   {`{"set":{"f":[1,2]}}`, `{"remove":{"f":[1]}}`, true},
		"set":     {`{"add":{"f":[1,2]}}`, `{"remove":{"f":[1]}}`, false},
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
				c.update(t, c.leader, `{"set":{"x":0}}`, request.WriteOptions{W: request.All})
				c.update(t, c.leader, tc.start, request.WriteOptions{W: request.All})
				c.isolate(c.third)
				must.Get(c.third.CoordinateHere(t, c.key, `{"x":0}`, request.WriteOptions{W: 1, Context: c.listContext(t, c.third)}))(t) // only removes f
				c.update(t, c.leader, `{"set":{"x":1}}`, request.WriteOptions{})
				must.Get(c.third.Replica.JoinLocal(t.Context(), c.key, c.stored(t, c.leader), storage.KindJoin))(t)

				err := c.leader.MergeUpdate(t, c.key, tc.update, request.WriteOptions{Context: c.listContext(t, c.third)})
				if errors.Is(err, request.ErrQuorum) != tc.isRejected || err != nil && !tc.isRejected {
					t.Errorf("the update returned %v", err)
				}
				c.heal(c.third)
				c.third.ExpectValues(t, c.key, `{"x":1}`)
			})
		})
	}
}
