package health

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// newHealth returns the Health of node 1, and closes it when the test ends.
func newHealth(t *testing.T, o Options) *Health {
	t.Helper()
	o.Self, o.Clock, o.OnUp, o.OnOutage = 1, clock.System{}, func(ring.NodeID) {}, func(Node) {}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	h := New(o)
	t.Cleanup(h.Close)
	return h
}

// emptyGossip lists no nodes.
type emptyGossip struct{}

func (emptyGossip) Peers() []ring.Peer { return nil }
func (emptyGossip) Subscribe(func())   {}

// staticGossip lists the nodes that the test sets.
type staticGossip struct {
	emptyGossip
	peers []ring.Peer
}

func (p *staticGossip) Peers() []ring.Peer { return p.peers }

// unreachableNetwork blocks calls until the channel is closed, and then fails them.
type unreachableNetwork chan struct{}

func (r unreachableNetwork) Call(context.Context, rpc.Target, rpc.Call) ([]byte, error) {
	<-r
	return nil, rpc.ErrUnreachable
}

// A member that gossip has not reported yet counts as up until a probe fails, so that a node can serve as soon as it
// has the cluster state.
func TestMember_UpUntilProbeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := make(unreachableNetwork)
		h := newHealth(t, Options{Members: emptyGossip{}, Dial: network})
		h.SyncMembers(&ring.State{Members: []ring.Member{{ID: 2, RPC: "n2:1"}}})
		if !h.Up(2) {
			t.Error("the member is down before its first probe has failed")
		}
		close(network)
		synctest.Wait()
		if h.Up(2) || h.Node(2).Reason != reasonProbe {
			t.Errorf("after a failed probe: up %v, reason %q", h.Up(2), h.Node(2).Reason)
		}
	})
}

// A member that gossip has never reported is probed at the address in the latest cluster state.
func TestMember_FollowsRecordedAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := make(unreachableNetwork)
		close(network)
		h := newHealth(t, Options{Members: emptyGossip{}, Dial: network})
		for _, addr := range []string{"first:1", "second:1"} {
			h.SyncMembers(&ring.State{Members: []ring.Member{{ID: 2, RPC: addr}}})
			if got := h.Target(2).Addr; got != addr {
				t.Errorf("the address is %s, want %s", got, addr)
			}
		}
	})
}

// A probe that starts before its node's record is published must still find the node's address, or it would mark the
// node down without contacting it.
func TestProbe_UsesUnpublishedAddress(t *testing.T) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		network := make(unreachableNetwork)
		h := newHealth(t, Options{Members: emptyGossip{}, Dial: network})
		defer close(network)
		d := &ring.State{}
		for id := ring.NodeID(2); id < 2000; id++ {
			d.Members = append(d.Members, ring.Member{ID: id, RPC: "n:1"})
		}
		h.SyncMembers(d)
		synctest.Wait()
		for _, m := range d.Members {
			if !h.Up(m.ID) {
				t.Fatalf("%s is down (%q) although no probe has completed", m.ID, h.Node(m.ID).Reason)
			}
		}
	})
}

// A node is forgotten, and no longer probed, once it is neither a member nor listed by gossip, in either order. A
// member is never forgotten.
func TestMember_ForgottenAfterRemoval(t *testing.T) {
	one := ring.Peer{ID: 2, Nonce: 1, RPC: "n2:1"}
	with, without := &ring.State{Members: []ring.Member{{ID: 2, RPC: "n2:1"}}}, &ring.State{}
	for name, removed := range map[string]func(h *Health, gossip *staticGossip){
		"gossip drops it first": func(h *Health, gossip *staticGossip) {
			gossip.peers = nil
			h.syncWithGossip()
			time.Sleep(time.Minute)
			if h.Node(2).Reason == "" {
				t.Error("a member was forgotten because gossip dropped it")
			}
			h.SyncMembers(without)
		},
		"removed from the cluster first": func(h *Health, gossip *staticGossip) {
			h.SyncMembers(without)
			time.Sleep(time.Minute)
			gossip.peers = nil
			h.syncWithGossip()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := make(unreachableNetwork)
				close(network)
				gossip := &staticGossip{peers: []ring.Peer{one}}
				h := newHealth(t, Options{Members: gossip, Dial: network})
				h.Start()
				h.SyncMembers(with)
				h.MarkDown(2, "test failure")
				removed(h, gossip)
				time.Sleep(2 * maxProbeInterval)
				h.probes.Wait() // blocks if a probe loop is still running
				if h.Node(2) != (Node{}) {
					t.Errorf("%+v", h.Node(2))
				}
			})
		})
	}
}

// A node that restarts at another address after its clock went back has a lower nonce. Its new address is used only
// once gossip has dropped the old process, because until then it could be a clone with the same ID.
func TestGossip_RestartWithLowerNonce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := make(unreachableNetwork)
		close(network)
		former, now := ring.Peer{ID: 2, Nonce: 20, RPC: "former:1"}, ring.Peer{ID: 2, Nonce: 10, RPC: "now:1"}
		leaving := former // the gossip entry of a process can change
		leaving.Leaving = true
		gossip := &staticGossip{}
		h := newHealth(t, Options{Members: gossip, Dial: network})
		for _, step := range []struct {
			peers []ring.Peer
			want  string
		}{{[]ring.Peer{former}, "former:1"}, {[]ring.Peer{now, leaving}, "former:1"}, {[]ring.Peer{now}, "now:1"}} {
			gossip.peers = step.peers
			h.syncWithGossip()
			if at := h.Target(2).Addr; at != step.want {
				t.Errorf("with gossip %+v the target is %s", step.peers, at)
			}
		}
	})
}

// recoveringNetwork fails calls until the given time.
type recoveringNetwork struct{ at time.Time }

func (r *recoveringNetwork) Call(context.Context, rpc.Target, rpc.Call) ([]byte, error) {
	if time.Now().Before(r.at) {
		return nil, rpc.ErrUnreachable
	}
	return nil, nil
}

// A restarted node pings its peers, which must probe it right away instead of after the backoff: in a rolling restart,
// the next node is stopped as soon as this one is ready.
func TestProbe_ExpeditedBySignOfLife(t *testing.T) {
	for name, announce := range map[string]func(h *Health, gossip *staticGossip){
		"by a ping": func(h *Health, _ *staticGossip) { h.ObservePing(rpc.Peer{ID: 2, Nonce: 1}) },
		"by gossip": func(h *Health, gossip *staticGossip) {
			gossip.peers = []ring.Peer{{ID: 2, Nonce: 2, RPC: "n2:1"}}
			h.syncWithGossip()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gossip, back := &staticGossip{peers: []ring.Peer{{ID: 2, Nonce: 1, RPC: "n2:1"}}}, time.Now().Add(time.Minute+10*time.Millisecond)
				h := newHealth(t, Options{Members: gossip, Dial: &recoveringNetwork{at: back}})
				h.Start()
				h.MarkDown(2, "test failure")
				time.Sleep(time.Until(back))
				synctest.Wait()
				if h.Up(2) {
					t.Fatal("the node is up before it was probed again")
				}
				announce(h, gossip)
				synctest.Wait()
				if !h.Up(2) {
					t.Error("the node is still down")
				}
			})
		})
	}
}

// pairedNetwork delivers each call to the other of two nodes as a ping.
type pairedNetwork struct {
	other *Health
	self  ring.NodeID
	calls *atomic.Int64
	err   error
}

func (m *pairedNetwork) Call(context.Context, rpc.Target, rpc.Call) ([]byte, error) {
	m.calls.Add(1)
	time.Sleep(200 * time.Microsecond)
	m.other.ObservePing(rpc.Peer{ID: m.self, Nonce: 1})
	return nil, m.err
}

// Two nodes that consider each other down, because both are leaving or both disks have failed, expedite each other's
// probes. The probe rate must stay bounded.
func TestProbe_MutualProbesRateLimited(t *testing.T) {
	for name, tc := range map[string]struct {
		leaving bool
		err     error
	}{"both leave": {leaving: true}, "both have failed": {err: &rpc.RemoteError{Code: CodeStoreFailed}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int64
				networks := []*pairedNetwork{{self: 1, calls: &calls, err: tc.err}, {self: 2, calls: &calls, err: tc.err}}
				nodes := make([]*Health, 2)
				for i := range nodes {
					other := ring.NodeID(2 - i)
					nodes[i] = New(Options{
						Self: ring.NodeID(i + 1), Members: &staticGossip{peers: []ring.Peer{{ID: other, Nonce: 1, RPC: "n:1", Leaving: tc.leaving}}},
						Dial: networks[i], Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), OnUp: func(ring.NodeID) {}, OnOutage: func(Node) {},
					})
					defer nodes[i].Close()
				}
				networks[0].other, networks[1].other = nodes[1], nodes[0]
				for i, h := range nodes {
					h.Start()
					h.MarkDown(ring.NodeID(2-i), "test failure")
				}
				time.Sleep(10 * time.Second)
				if n := calls.Load(); n > 1000 || n < 20 {
					t.Errorf("%d probes in 10 s", n)
				}
			})
		})
	}
}

// After a restart, gossip keeps reporting the old process as leaving for a while. A ping from the new process marks the
// node up, but a ping from the old one does not.
func TestPinged_DetectsRestartBeforeGossip(t *testing.T) {
	for name, tc := range map[string]struct {
		pinged uint64
		want   bool
	}{"ping from the new process": {8, true}, "ping from the leaving process": {7, false}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gossip := &staticGossip{peers: []ring.Peer{{ID: 2, Nonce: 7, RPC: "n2:1", Leaving: true}}}
				h := newHealth(t, Options{Members: gossip, Dial: &recoveringNetwork{}})
				h.Start()
				time.Sleep(time.Minute)
				if h.Up(2) {
					t.Fatal("a leaving node is up")
				}
				h.ObservePing(rpc.Peer{ID: 2, Nonce: tc.pinged})
				time.Sleep(2 * minProbeInterval)
				h.syncWithGossip() // gossip repeats the stale entry
				if h.Up(2) != tc.want {
					t.Errorf("up: %v, want %v", h.Up(2), tc.want)
				}
			})
		})
	}
}

// blockingHandler is a log handler that blocks, as on a stalled disk, until unblock is closed.
type blockingHandler struct {
	slog.Handler
	unblock chan struct{}
}

func (s blockingHandler) Enabled(context.Context, slog.Level) bool { return true }

func (s blockingHandler) Handle(context.Context, slog.Record) error {
	<-s.unblock
	return nil
}

// Pings are handled on the connections' reader goroutines, so a blocked log must not hold the lock that they need.
func TestLog_NotUnderLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := blockingHandler{unblock: make(chan struct{})}
		gossip := &staticGossip{peers: []ring.Peer{{ID: 2, Nonce: 1, RPC: "n2:1"}}}
		h := newHealth(t, Options{Members: gossip, Dial: &recoveringNetwork{at: time.Now().Add(time.Hour)}, Logger: slog.New(log)})
		defer close(log.unblock)
		h.Start()
		go h.MarkDown(2, "test failure")
		synctest.Wait()
		if h.Up(2) {
			t.Error("the node was not marked down before the failure was logged")
		}
		time.Sleep(3 * logDelay) // by now the log call is blocked
		if !h.mu.TryLock() {
			t.Fatal("the lock is held while logging")
		}
		h.mu.Unlock()
	})
}

// recordingHandler is a log handler that records the messages of level Info and above.
type recordingHandler struct {
	slog.Handler
	mu    sync.Mutex
	lines []string // guarded by mu
}

func (k *recordingHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (k *recordingHandler) Handle(_ context.Context, r slog.Record) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lines = append(k.lines, r.Message)
	return nil
}

// On a busy machine, healthy nodes occasionally miss a deadline. They are marked down immediately, but logged only if
// they stay down.
func TestLog_IgnoresBriefOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		outage time.Duration
		want   []string
	}{"slow": {300 * time.Millisecond, nil}, "dead": {10 * time.Second, []string{"node is down", "node is up"}}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := &recordingHandler{}
				gossip := &staticGossip{peers: []ring.Peer{{ID: 2, Nonce: 1, RPC: "n2:1"}}}
				h := newHealth(t, Options{Members: gossip, Dial: &recoveringNetwork{at: time.Now().Add(tc.outage)}, Logger: slog.New(log)})
				h.Start()
				if h.MarkDown(2, ReasonUnresponsive); h.Up(2) {
					t.Error("an unresponsive node is still up")
				}
				time.Sleep(time.Minute)
				log.mu.Lock()
				defer log.mu.Unlock()
				if !h.Up(2) || !slices.Equal(log.lines, tc.want) {
					t.Errorf("up: %v, logged %q, want %q", h.Up(2), log.lines, tc.want)
				}
			})
		})
	}
}

func (unreachableNetwork) RoundTrip(ring.NodeID) (smoothed, deviation time.Duration) { return 0, 0 }
func (*recoveringNetwork) RoundTrip(ring.NodeID) (smoothed, deviation time.Duration) { return 0, 0 }
func (*pairedNetwork) RoundTrip(ring.NodeID) (smoothed, deviation time.Duration)     { return 0, 0 }
