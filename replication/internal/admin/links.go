package admin

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// A node that is starved of CPU or swapping responds late to some pings and promptly to others, whereas distance delays
// all pings equally. A smoothed round-trip time cannot tell the two apart, so each node keeps the recent pings of a few
// members.
const (
	// watchedMembers is how many members each node pings, and thus how many nodes judge each member. It is a constant,
	// so that the pings and the status of the whole cluster grow only linearly.
	watchedMembers = 3
	// The mean time between pings is linkProbeInterval, or suspectProbeInterval while a recent ping was late or a
	// member has only just begun to respond.
	linkProbeInterval    = 5 * time.Second
	suspectProbeInterval = 500 * time.Millisecond
	// slowPingTimeout separates a slow member from one that is down.
	slowPingTimeout = 3 * time.Second
	// A ping is late if it takes lateMargin more than twice the link's round trip. A member is slow if minLatePings of
	// the last pingWindow pings were late, which a single pause cannot cause.
	lateMargin   = 100 * time.Millisecond
	minLatePings = 5
	pingWindow   = 16
	// roundTripWindow is how many pings determine a link's round trip. It is below minLatePings, so that a route that
	// becomes longer does not make a member slow.
	roundTripWindow = 4
)

// linkTable holds the recent pings of the watched members.
type linkTable struct {
	mu    sync.Mutex // guards pings, which is replaced rather than modified
	pings map[ring.NodeID]pingHistory
}

func (t *linkTable) load() map[ring.NodeID]pingHistory {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pings
}

// pingHistory lists the pings since a member last failed to respond, oldest first.
type pingHistory []pingSample

type pingSample struct {
	response time.Duration // the response time at a random moment
	fastest  time.Duration // the lower of response and the response time of a second ping, sent right after it
	late     bool
}

// with returns the history after one more ping.
func (h pingHistory) with(s pingSample) pingHistory {
	h = append(slices.Clone(h[max(0, len(h)-pingWindow+1):]), s)
	h[len(h)-1].late = s.response > 2*h.roundTrip()+lateMargin
	return h
}

func (h pingHistory) roundTrip() time.Duration {
	shortest := slowPingTimeout
	for _, s := range h[max(0, len(h)-roundTripWindow):] {
		shortest = min(shortest, s.fastest)
	}
	return shortest
}

func (h pingHistory) latePings() (n int, longest time.Duration) {
	for _, s := range h {
		if s.late {
			n = n + 1
			longest = max(longest, s.response)
		}
	}
	return n, longest
}

// probeLinks pings the watched members. It is the work of Operator.LinkProber.
func (op *Operator) probeLinks(background.Event) (time.Duration, error) {
	ids := op.watchedMembers()
	before := op.links.load()
	histories := make([]pingHistory, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { histories[i] = op.probeLink(id, before[id]) })
	}
	wg.Wait()
	after := make(map[ring.NodeID]pingHistory, len(ids))
	interval := linkProbeInterval
	for i, id := range ids {
		after[id] = histories[i]
		late, longest := after[id].latePings()
		if late > 0 || len(after[id]) > 0 && len(after[id]) < roundTripWindow {
			interval = suspectProbeInterval
		}
		if lateBefore, _ := before[id].latePings(); late >= minLatePings && lateBefore < minLatePings {
			op.opts.Logger.Warn("node is slow", slog.String("peer", op.opts.Health.Node(id).Peer.Name), slog.Duration("response_time", longest))
		}
	}
	op.links.mu.Lock()
	op.links.pings = after
	op.links.mu.Unlock()
	// Randomize the interval, because a fixed one could stay in phase with a member that stalls periodically.
	return time.Duration(op.opts.Rand() % uint64(2*interval)), nil
}

// watchedMembers returns the members that follow this node in the cluster state, and the most distant member, whose
// link is the first to exceed the request timeout.
func (op *Operator) watchedMembers() (ids []ring.NodeID) {
	state := op.opts.Agent.ClusterState()
	if state == nil {
		return nil
	}
	self := slices.IndexFunc(state.Members, func(m ring.Member) bool { return m.ID == op.self })
	farthest := op.self
	longest := lateMargin
	for _, m := range slices.Concat(state.Members[self+1:], state.Members[:max(self, 0)]) {
		roundTrip, _ := op.opts.Peers.RoundTrip(m.ID)
		switch {
		case self < 0, m.Going == ring.Expelled:
		case len(ids) < watchedMembers:
			ids = append(ids, m.ID)
		case roundTrip > longest && op.opts.Health.Up(m.ID):
			farthest, longest = m.ID, roundTrip
		}
	}
	if farthest != op.self {
		ids = append(ids, farthest)
	}
	return ids
}

// probeLink returns a member's history after one more ping. A member that does not respond loses its history, so that
// an outage is not reported as slowness, neither while it lasts nor afterwards.
func (op *Operator) probeLink(id ring.NodeID, h pingHistory) pingHistory {
	response, ok := op.ping(op.LinkProber.Context(), id)
	second := response
	if ok && response > lateMargin {
		second, ok = op.ping(op.LinkProber.Context(), id) // the member has just responded, so it is probably still running
	}
	if !ok {
		return nil
	}
	return h.with(pingSample{response: response, fastest: min(response, second)})
}

// ping returns a member's response time, and whether it responded within slowPingTimeout.
func (op *Operator) ping(ctx context.Context, id ring.NodeID) (time.Duration, bool) {
	ctx, cancel := clock.WithTimeout(ctx, op.opts.Clock, slowPingTimeout)
	defer cancel()
	start := op.opts.Clock.Now()
	_, err := op.opts.Peers.Call(ctx, id, rpc.Call{Method: message.MethodPing, Class: rpc.Small})
	return op.opts.Clock.Now().Sub(start), err == nil
}

// linkStatus returns the measurements of the watched members that have responded to enough pings.
func (op *Operator) linkStatus(state *ring.State) (links []request.Link) {
	pings := op.links.load()
	for _, m := range state.Members {
		if h := pings[m.ID]; len(h) >= roundTripWindow {
			link := request.Link{Node: m.ID, RoundTrip: h.roundTrip()}
			if late, longest := h.latePings(); late >= minLatePings {
				link.Slow = longest
			}
			links = append(links, link)
		}
	}
	return links
}
