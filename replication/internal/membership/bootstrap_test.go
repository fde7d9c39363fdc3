package membership

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/ring"
)

func TestBootstrap_SkipsInvalidPeers(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		n.maybeBootstrap([]ring.Peer{
			{ID: n.opts.Store.NodeID(), Name: "n1", RPC: "n1:1"},
			{ID: 2, Name: strings.Repeat("long", 1000)},
			{ID: 3, Name: "\xff"},
			{ID: 0, Name: "nobody"},
			{ID: n.opts.Store.NodeID(), Name: "twin"},
		})
		state := n.Agent.ClusterState()
		if state == nil || len(state.Members) != 1 || state.Members[0].Name != "n1" {
			t.Errorf("bootstrapped with %+v", state)
		}
	})
}

func TestBootstrap_ReportsNodesFound(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		var log bytes.Buffer
		n.opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
		n.opts.Expect = 3
		peers := []ring.Peer{{ID: n.opts.Store.NodeID(), Name: "n1", RPC: "n1:1"}, {ID: 2, Name: "n2", RPC: "n2:1"}, {ID: 3, Name: "n3", RPC: "n3:1"}}
		step := func(found, lines int, want string) {
			t.Helper()
			n.maybeBootstrap(peers[:found])
			if got := n.WaitReason(); got != want {
				t.Errorf("with %d nodes the wait reason is %q, want %q", found, got, want)
			}
			if got := strings.Count(log.String(), `reason="`+want+`"`); got != lines {
				t.Errorf("with %d nodes the log contains %q %d times, want %d:\n%s", found, want, got, lines, &log)
			}
		}
		step(1, 1, "1 of 3 nodes found")
		step(1, 1, "1 of 3 nodes found")
		time.Sleep(waitLogInterval)
		step(1, 2, "1 of 3 nodes found")
		step(2, 0, "2 of 3 nodes found")
		time.Sleep(minWaitLogInterval)
		step(2, 1, "2 of 3 nodes found")
	})
}

// The first seed recognizes itself by its advertised address, even if it listens on a wildcard address.
func TestBootstrap_FirstSeedDoesNotWait(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		const first = "10.0.0.1:7422"
		n.opts.Join, n.entry.self.Gossip = []string{first, "10.0.0.2:7422"}, first
		if waits := n.firstSeedWaitReason([]ring.Peer{n.entry.self, {ID: 2, Gossip: "10.0.0.2:7422"}}); waits != "" {
			t.Errorf("unexpected wait reason %q", waits)
		}
	})
}

func TestBootstrap_JoinerReportsWaitReason(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		n.opts.Init, n.opts.Join = false, []string{"seed:7422"}
		self := ring.Peer{ID: n.opts.Store.NodeID(), Name: "n1", RPC: "n1:1"}
		for want, peers := range map[string][]ring.Peer{
			"no other node found yet; trying seed:7422; Options.Join must list gossip addresses, not RPC or HTTP addresses":                      {self},
			"2 nodes found; waiting for the one with Options.Init to bootstrap the cluster; if there is none, set Options.Expect on all of them": {self, {ID: 2, RPC: "n2:1"}},
		} {
			if n.maybeBootstrap(peers); n.WaitReason() != want {
				t.Errorf("with %d nodes the wait reason is %q, want %q", len(peers), n.WaitReason(), want)
			}
		}
	})
}

// slowResolver is an addressResolver that runs a callback in the middle of each lookup.
type slowResolver struct {
	Members
	duringLookup func()
}

func (l slowResolver) At(string) (isSelf, other bool) {
	l.duringLookup()
	return false, false
}

func (slowResolver) CanResolve(string) bool { return true }

// emptyResolver is an addressResolver that knows no name.
type emptyResolver struct{ Members }

func (emptyResolver) At(string) (isSelf, other bool) { return false, false }
func (emptyResolver) CanResolve(string) bool         { return false }

// A first seed whose name does not resolve may be running, so the reason does not advise starting it.
func TestBootstrap_FirstSeedDoesNotResolve(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		n.opts.Init, n.opts.Expect, n.opts.Join = false, 3, []string{"first:7422"}
		n.parts.Members = emptyResolver{}

		n.maybeBootstrap([]ring.Peer{{ID: n.opts.Store.NodeID(), RPC: "n1:1"}})
		if want := "1 of 3 nodes found; first:7422, the first Options.Join address, does not resolve"; n.WaitReason() != want {
			t.Errorf("the wait reason is %q, want %q", n.WaitReason(), want)
		}
	})
}

func TestBootstrap_NoWaitReasonOnceJoined(t *testing.T) {
	withBareNode(t, nil, func(t *testing.T, n *Node) {
		n.opts.Init, n.opts.Expect, n.opts.Join = false, 3, []string{"first:7422"}
		n.parts.Members = slowResolver{duringLookup: func() {
			if err := n.Agent.Adopt(t.Context(), stateWithVersion(t, 1, 0).Raw()); err != nil {
				t.Error(err)
			}
		}}
		if n.maybeBootstrap([]ring.Peer{{ID: n.opts.Store.NodeID(), RPC: "n1:1"}}); n.WaitReason() != "" {
			t.Errorf("unexpected wait reason: %s", n.WaitReason())
		}
	})
}

// Many distant members are reserved before the first reservations expire, and a rejection releases all of them.
func TestBootstrap_ReservesManyDistantMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := make([]ring.Member, 300)
		for i := range members {
			members[i].Name = "free"
		}
		var held atomic.Int64
		send := func(m ring.Member, body string) (string, error) {
			time.Sleep(200 * time.Millisecond)
			switch {
			case m.Name == "taken":
				return "it already belongs to a cluster", nil
			case body == reserveRequest:
				held.Add(1)
			default:
				held.Add(-1)
			}
			return "", nil
		}
		start := time.Now()
		if reserved, reason := reserveMembers(members, len(members), send); len(reserved) != len(members) || time.Since(start) > reservationTTL/2 {
			t.Errorf("reserved %d members in %v: %s", len(reserved), time.Since(start), reason)
		}
		held.Store(0)
		members[100].Name = "taken"
		const want = "taken cannot join a new cluster: it already belongs to a cluster"
		if reserved, reason := reserveMembers(members, 1, send); reserved != nil || reason != want || held.Load() != 0 {
			t.Errorf("after a rejection: %d members returned, %d still reserved, reason %q", len(reserved), held.Load(), reason)
		}
	})
}
