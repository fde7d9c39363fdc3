//go:build long

package gc_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// storeCountersWithoutRuns is like incrementAcrossRestarts, but leaves the counters as format level 10 has stored them.
func (c keyCluster) storeCountersWithoutRuns(t *testing.T, actors int, ttl time.Duration) {
	t.Helper()
	bucket := must.Get(c.leader.Bucket(c.key.Bucket))(t)
	update := must.Get(document.ParseUpdate([]byte(`{"inc":{"n":10}}`)))(t)

	var o *causal.Object
	for i := range actors {
		time.Sleep(time.Millisecond)
		now := time.Now()
		dot := causal.Dot{Actor: causal.Actor(i + 1), Counter: 1}
		w := &document.Writer{
			Op: causal.NewOpID("", dot.ID(), "", nil), Now: now.UnixMilli(), Expiry: now.Add(ttl).UnixMilli(),
			Mint: func() (causal.Dot, causal.Stamp, error) { return dot, causal.StampOf(now), nil },
		}
		version := causal.Write{Op: w.Op, Policy: causal.Merge, Generation: bucket.Generation}
		o = must.Get(document.Edit(o, version, w, func(d *document.Document) error { return d.Apply(update, w) }))(t)
	}

	for i := range o.Siblings {
		o.Siblings[i].Meta = nil
	}
	for _, n := range c.Nodes {
		must.Get(n.Replica.JoinLocal(t.Context(), c.key, o, storage.KindJoin))(t)
	}
}

// A counter stays removed if a second trim runs while only the leader has its fold, and the removal is still on its way to
// the leader. The folded actors must stay until all replicas have the fold, because causal.Join needs them to drop it.
func TestTrim_RemovalInFlightDuringSecondRound(t *testing.T) {
	nearestBucket := fieldsBucket
	nearestBucket.Coordinator = ring.CoordinatorNearest

	for name, tc := range map[string]struct {
		bucket    ring.Bucket
		lacksRuns bool
	}{
		"first replica":   {fieldsBucket, false},
		"nearest":         {nearestBucket, false},
		"format level 10": {nearestBucket, true}, // no reset applies to the fold of such counters
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, withQuorumsOfOne(tc.bucket), func(t *testing.T, c keyCluster) {
				options := request.WriteOptions{W: request.All, TTL: time.Hour}
				if tc.lacksRuns {
					c.storeCountersWithoutRuns(t, 18, time.Hour)
				} else {
					c.incrementAcrossRestarts(t, 18, time.Hour)
				}
				for range 8 { // evict the increments from the recent operations
					c.update(t, c.leader, `{"set":{"x":1}}`, options)
				}
				time.Sleep(2 * time.Second)

				c.SetOneSecondGrace(t)
				time.Sleep(100 * time.Millisecond)
				if folded, other := c.stored(t, c.leader), c.stored(t, c.second); len(folded.Siblings) != 2 || len(other.Siblings) != 19 {
					t.Fatalf("the replicas have %d and %d entries, want 2 and 19", len(folded.Siblings), len(other.Siblings))
				}

				// The key stays in use, but not through the leader, whose write would spread the fold.
				must.Get(c.second.CoordinateOp(t.Context(), datapath.OpMerge, c.key, `{"set":{"x":1}}`, request.WriteOptions{W: 1, TTL: time.Hour}))(t)
				time.Sleep(10 * time.Millisecond)

				// The second replica removes the counter. Its message to the leader is slow.
				hold := c.second.Machine.Hold(message.MethodJoin)
				must.Get(c.second.CoordinateHere(t, c.key, `{"x":1}`, request.WriteOptions{W: 1, TTL: time.Hour}))(t)
				hold.Await()
				must.Get(c.third.Replica.JoinLocal(t.Context(), c.key, c.stored(t, c.second), storage.KindJoin))(t)

				// A change of the grace period starts a scan.
				c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = 1001 }, c.Nodes...)
				time.Sleep(100 * time.Millisecond)
				hold.Release()

				time.Sleep(time.Minute)
				for _, n := range c.Nodes {
					n.ExpectValues(t, c.key, `{"x":1}`)
				}
			})
		})
	}
}
