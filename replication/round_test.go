package replication

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/clock"
)

// testRound pings the replicas of a key, and needs the responses of all three.
type testRound struct {
	round
	check func(response []byte) error
}

func acceptAny([]byte) error { return nil }

func (*testRound) encodeRequest(*replicaCall) []byte { return []byte{} }

func (*testRound) serveLocal(int) {}

func (r *testRound) handleResponse(_ *replicaCall, body []byte) error { return r.check(body) }

// newTestRound returns a round in which n itself has responded.
func (n *testNode) newTestRound(ctx context.Context, t *testing.T, check func([]byte) error) *testRound {
	t.Helper()
	q := must.Get(n.reads.newReadRequest(bucketKey{"default", "k"}, request.ReadOptions{}))(t)
	r := &testRound{check: check}
	r.initRound(ctx, n.dispatcher, r, &q.requestState, &roundOptions{
		method: message.MethodPing, class: rpc.Small, acceptsLate: true,
		plan: quorum.Round{Serving: quorum.Need{Quorum: 3, Target: 3}, ReplicaTimeout: baseReplicaTimeout},
	})
	r.addCall(q.placement.memberFor(n.self), nil).State = quorum.OK
	return r
}

// After a process pause, a round finds both queued replies and an expired timer. It must not report the replicas as
// unresponsive.
func TestRound_QueuedRepliesAfterPause(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		n := p[0]
		n.mustPut(t, key, "v", request.WriteOptions{W: request.All})
		r := n.newTestRound(t.Context(), t, acceptAny)
		r.offerReplicas()
		r.sendRequests()
		time.Sleep(baseReplicaTimeout + 10*time.Millisecond) // the replies arrive immediately, but are not processed
		if err := r.runUntilQuorum(t.Context()); err != nil {
			t.Error(err)
		}
		if timeouts := n.Counters.Silent.Load(); timeouts > 0 {
			t.Errorf("%d nodes that had responded were reported as unresponsive", timeouts)
		}
	})
}

// Replies that arrived before the deadline count even if the round processes them after it.
func TestRound_RepliesProcessedAfterDeadline(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		n := p[0]
		n.mustPut(t, key, "v", request.WriteOptions{W: request.All})
		ctx, cancel := n.lifecycle.WithTimeout(t.Context(), request.DefaultTimeout)
		defer cancel()
		r := n.newTestRound(ctx, t, acceptAny)
		r.offerReplicas()
		r.sendRequests()
		time.Sleep(request.DefaultTimeout)
		if err := r.runUntilQuorum(ctx); err != nil {
			t.Error(err)
		}
	})
}

// A timer that fires late, or while replies are queued, gets a grace period. One that fires on time does not, and
// neither does a grace period that ends late.
func TestRoundTimer_GracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := roundTimer{clock: clock.System{}}
		a.reset(time.Second)
		if <-a.fired; a.extendIfPremature(0) {
			t.Error("timer was extended although it fired on time")
		}
		if !a.extendIfPremature(1) {
			t.Error("timer was not extended although a reply was queued")
		}
		a.reset(time.Second)
		time.Sleep(time.Second + timerLateThreshold)
		if <-a.fired; !a.extendIfPremature(0) {
			t.Error("timer was not extended although it fired late")
		}
		time.Sleep(timerGracePeriod + timerLateThreshold)
		if <-a.fired; a.extendIfPremature(0) {
			t.Error("late timer was extended twice")
		}
	})
}
