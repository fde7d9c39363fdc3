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
)

// A counter stays removed if a second trim runs while only the leader has its fold, and the removal is still on its way to
// the leader. The folded actors must stay until all replicas have the fold, because causal.Join needs them to drop it.
func TestTrim_RemovalInFlightDuringSecondRound(t *testing.T) {
	nearestBucket := fieldsBucket
	nearestBucket.Coordinator = ring.CoordinatorNearest

	for name, tc := range map[string]struct {
		bucket ring.Bucket
		level  int
	}{
		"first replica":  {fieldsBucket, ring.Level},
		"nearest":        {nearestBucket, ring.Level},
		"previous level": {nearestBucket, ring.MinLevel}, // whose removals leave no record of the reset
	} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, withQuorumsOfOne(tc.bucket), func(t *testing.T, c keyCluster) {
				c.HoldLevel(t, tc.level)
				options := request.WriteOptions{W: request.All, TTL: time.Hour}
				c.incrementAcrossRestarts(t, 18, time.Hour)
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
