package membership

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// fakePeers maps each peer to the cluster state that it serves. Peers without an entry never respond.
type fakePeers map[ring.NodeID]*ring.State

func (p fakePeers) Send(ctx context.Context, to ring.NodeID, body []byte) ([]byte, error) {
	state := p[to]
	if state == nil {
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}
	m, err := consensus.DecodeMessage(body)
	if err != nil {
		return nil, err
	}
	_, resp, _ := consensus.LocalState{Self: to, Current: state}.Respond(0, m)
	return resp.Encode()
}

// withBareNode runs f on a node that has a store and a consensus agent but no network. The test fails if the node
// stops.
func withBareNode(t *testing.T, peers fakePeers, f func(t *testing.T, n *Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		store, err := storage.Open("store", storage.Options{FS: vfs.NewMem()})
		if err != nil {
			t.Fatal(err)
		}
		n := &Node{opts: Options{
			Init: true, Expect: 1, Partitions: 256, Replicas: 3,
			Store: store, Clock: clock.System{}, Rand: rand.Uint64, Logger: slog.New(slog.DiscardHandler),
			Ctx: t.Context(), Done: make(chan struct{}), Stop: func(err error) { t.Errorf("node stopped: %v", err) },
		}}
		n.Agent, err = consensus.New(consensus.Options{
			Self: store.NodeID(), Log: consensusLog{store}, Peers: peers, Rand: n.opts.Rand, Adopted: func(*ring.State) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		f(t, n)
		if err := errors.Join(n.Agent.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
}

func stateWithVersion(t *testing.T, version, timeout uint64) *ring.State {
	t.Helper()
	state, err := ring.First(ring.FirstOptions{
		Cluster: strings.Repeat("a", 32), Secret: make([]byte, 32), Partitions: 8, Replicas: 3,
		Members: []ring.Member{{ID: 1, Weight: 1, RPC: "n1:1"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	state = state.Clone()
	state.Version, state.Settings.TimeoutMillis = version, int64(timeout)
	if state, err = state.Seal(); err != nil {
		t.Fatal(err)
	}
	return state
}

func peerWithState(id ring.NodeID, state *ring.State) ring.Peer {
	return ring.Peer{ID: id, Cluster: state.Cluster, Doc: state.Name()}
}

func TestFollow_SkipsUnresponsivePeer(t *testing.T) {
	second := stateWithVersion(t, 2, 0)
	withBareNode(t, fakePeers{3: second}, func(t *testing.T, n *Node) {
		n.pullNewerState([]ring.Peer{peerWithState(2, second), peerWithState(3, second)})
		if state := n.Agent.ClusterState(); state == nil || state.Version != 2 {
			t.Errorf("got cluster state %v, want version 2", state)
		}
	})
}

// Two cluster states with the same version and different hashes raise the alarm.
func TestFollow_ConflictingStateRaisesAlarm(t *testing.T) {
	ours, theirs := stateWithVersion(t, 2, 0), stateWithVersion(t, 2, 700)
	withBareNode(t, fakePeers{3: theirs}, func(t *testing.T, n *Node) {
		if err := n.Agent.Adopt(t.Context(), ours.Raw()); err != nil {
			t.Fatal(err)
		}
		n.pullNewerState([]ring.Peer{peerWithState(2, ours)})
		if n.Agent.Alarm() != "" {
			t.Fatal("alarm raised for an identical state")
		}
		n.pullNewerState([]ring.Peer{peerWithState(3, theirs)})
		if n.Agent.Alarm() == "" {
			t.Error("no alarm")
		}
		if n.shouldPullFrom(peerWithState(3, theirs)) {
			t.Error("conflicting state would be pulled again")
		}
	})
}

func TestFollow_PullsFromSuccessorFirst(t *testing.T) {
	state := stateWithVersion(t, 1, 0)
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		self := n.opts.Store.NodeID()
		if got := n.pullCandidates([]ring.Peer{peerWithState(self-1, state), peerWithState(self+1, state)}); got[0].ID != self+1 {
			t.Errorf("node %s pulls from %s first", self, got[0].ID)
		}
	})
}
