package replication_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

func acceptAny([]byte) error { return nil }

// After a process pause, a round finds both queued replies and an expired timer. It must not report the replicas as
// unresponsive.
func TestRound_QueuedRepliesAfterPause(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		n := p[0]
		n.MustPut(t, key, "v", request.WriteOptions{W: request.All})
		r := n.NewPingRound(t.Context(), t, acceptAny)
		r.OfferReplicas()
		r.SendRequests()
		time.Sleep(nodetest.BaseReplicaTimeout + 10*time.Millisecond) // the replies arrive immediately, but are not processed
		if err := r.RunUntilQuorum(t.Context()); err != nil {
			t.Error(err)
		}
		if timeouts := n.Counters.Silent.Load(); timeouts > 0 {
			t.Errorf("%d nodes that had responded were reported as unresponsive", timeouts)
		}
	})
}

// Replies that arrived before the deadline count even if the round processes them after it.
func TestRound_RepliesProcessedAfterDeadline(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		n := p[0]
		n.MustPut(t, key, "v", request.WriteOptions{W: request.All})
		ctx, cancel := n.Lifecycle.WithTimeout(t.Context(), request.DefaultTimeout)
		defer cancel()
		r := n.NewPingRound(ctx, t, acceptAny)
		r.OfferReplicas()
		r.SendRequests()
		time.Sleep(request.DefaultTimeout)
		if err := r.RunUntilQuorum(ctx); err != nil {
			t.Error(err)
		}
	})
}
