package client

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/ring"
)

const (
	// nearestMargin is how much sooner than a key's coordinator another replica must respond to be preferred. Within
	// one region the coordinator is the better choice, because it can serve reads under a lease.
	nearestMargin = 5 * time.Millisecond
	// nearestRatio is how many times faster it must be as well. Pings queue behind requests, so under load the round
	// trips within one region differ by more than nearestMargin. Following those differences halved the throughput.
	nearestRatio = 4
	// pingInterval is the minimum time between two measurements of a node's round-trip time.
	pingInterval = 2 * time.Second
	// firstPingInterval replaces pingInterval until the round-trip time is known, which takes two measurements.
	firstPingInterval = pingInterval / 4
	// pingsPerMeasurement is the number of pings of which the fastest counts. The first may have to open a connection.
	pingsPerMeasurement = 5
)

// mayUseNearest reports whether any replica of the key can coordinate the operation.
func (v *topology) mayUseNearest(o *operation) bool {
	return !o.atCoordinator && (!o.write || v.coordinators[o.bucket] == ring.CoordinatorNearest && !o.isConditional())
}

// nearestFirst orders a key's replicas by round-trip time if the first one, the coordinator, is distant or slow. It
// reports whether it did, and does not modify its argument.
func nearestFirst(replicas []*node) (_ []*node, reordered bool) {
	roundTrip := func(n *node) time.Duration { return cmp.Or(time.Duration(n.roundTrip.Load()), probeTimeout) }
	isNearer := func(n *node) bool {
		return nearestRatio*roundTrip(n)+nearestMargin < time.Duration(replicas[0].roundTrip.Load())
	}
	if !slices.ContainsFunc(replicas, isNearer) {
		return replicas, false
	}
	return slices.SortedStableFunc(slices.Values(replicas), func(a, b *node) int { return cmp.Compare(roundTrip(a), roundTrip(b)) }), true
}

// measureReplicas updates the round-trip times of the key's replicas in the background, if the call was slow or has
// avoided the coordinator. A client whose calls are fast therefore sends no pings.
func (cl *call) measureReplicas(began time.Duration) {
	now := cl.c.now()
	if !cl.reordered && now-began <= nearestMargin || !cl.topo.mayUseNearest(cl.op) {
		return
	}

	c := cl.c // the pings outlive cl; see keyOperationPool
	for _, n := range cl.replicas {
		interval := pingInterval
		if !n.wasPinged.Load() {
			interval = firstPingInterval
		}
		if due := n.pingDue.Load(); due <= int64(now) && n.pingDue.CompareAndSwap(due, int64(now+interval)) {
			c.goTracked(func() { n.recordPing(c.ping(n)) })
		}
	}
}

// recordPing sets the round-trip time to the lower of the last two measurements, so that one pause does not divert
// requests from a node. The first alone does not count, because it competes with a new client's opening of connections.
func (h *nodeHealth) recordPing(roundTrip time.Duration) {
	previous := h.lastPing.Swap(int64(roundTrip))
	if h.wasPinged.Swap(true) {
		h.roundTrip.Store(min(int64(roundTrip), previous))
	}
}

// recordResponse lowers the round-trip time to the duration of a request, which is an upper bound of it. A loaded node
// can delay all pings of a measurement, but rarely all requests. Otherwise a saturating client would send gets past
// their coordinator and its lease until the next measurement.
func (h *nodeHealth) recordResponse(elapsed time.Duration) {
	bound := int64(max(elapsed, 1)) // zero would mean unknown
	if last := h.lastPing.Load(); last == 0 || bound < last {
		h.lastPing.Store(bound)
	}
	if bound < h.roundTrip.Load() {
		h.roundTrip.Store(bound)
	}
}

// ping returns a node's round-trip time, or probeTimeout if it does not respond.
func (c *Client) ping(n *node) time.Duration {
	ctx, cancel := context.WithTimeout(c.ctx, pingsPerMeasurement*probeTimeout)
	defer cancel()
	fastest := probeTimeout
	for range pingsPerMeasurement {
		began := c.now()
		if c.pingOnce(ctx, n) != nil {
			break
		}
		fastest = min(fastest, max(c.now()-began, 1)) // zero would mean unknown
	}
	return fastest
}

func (c *Client) pingOnce(ctx context.Context, n *node) error {
	op := &operation{name: "ping", method: http.MethodGet, path: wire.NodeLive, rawPath: wire.NodeLive}
	_, err := c.attempt(ctx, op, n, attemptParams{left: probeTimeout}, &attemptProgress{c: c}, nil)
	if errors.Is(err, problem.ErrNoRoute) { // a node of release 0.14 has responded
		return nil
	}
	return err
}
