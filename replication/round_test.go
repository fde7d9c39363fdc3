package replication

import (
	"context"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
)

// testRound pings the replicas of a key, and needs the responses of all three.
type testRound struct {
	fanout.Round
	check func(response []byte) error
}

func acceptAny([]byte) error { return nil }

func (*testRound) EncodeRequest(*fanout.Call) []byte { return []byte{} }

func (*testRound) ServeLocal(int) {}

func (r *testRound) HandleResponse(_ *fanout.Call, body []byte) error { return r.check(body) }

// newTestRound returns a round in which n itself has responded.
func (n *testNode) newTestRound(ctx context.Context, t *testing.T, check func([]byte) error) *testRound {
	t.Helper()
	q := must.Get(n.reads.NewRequest(storage.Key{Bucket: "default", Key: "k"}, request.ReadOptions{}))(t)
	r := &testRound{check: check}
	r.Init(ctx, n.dispatcher, r, &q.Route, &fanout.Options{
		Method: message.MethodPing, Class: rpc.Small, AcceptsLate: true,
		Plan: quorum.Round{Serving: quorum.Need{Quorum: 3, Target: 3}, ReplicaTimeout: baseReplicaTimeout},
	})
	r.AddCall(q.Placement.MemberFor(n.self), nil).State = quorum.OK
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
		r.OfferReplicas()
		r.SendRequests()
		time.Sleep(baseReplicaTimeout + 10*time.Millisecond) // the replies arrive immediately, but are not processed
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
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		n := p[0]
		n.mustPut(t, key, "v", request.WriteOptions{W: request.All})
		ctx, cancel := n.lifecycle.WithTimeout(t.Context(), request.DefaultTimeout)
		defer cancel()
		r := n.newTestRound(ctx, t, acceptAny)
		r.OfferReplicas()
		r.SendRequests()
		time.Sleep(request.DefaultTimeout)
		if err := r.RunUntilQuorum(ctx); err != nil {
			t.Error(err)
		}
	})
}
