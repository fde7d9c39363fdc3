package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// topology is an immutable snapshot of what the client knows about the cluster: initially just the seed nodes, and
// after the first refresh all members and each partition's replicas.
type topology struct {
	nodes        []*node
	replicas     [][]*node         // each partition's replicas; nil until the layout has been fetched
	coordinators map[string]string // see request.Layout.Coordinators
	level        int               // the format level; 0 until the layout has been fetched

	partitionIndexes map[string][]string // see request.Layout.PartitionIndexes
}

// replicasOf returns a key's replicas with the coordinator first, or nil if they are unknown.
func (v *topology) replicasOf(bucket, key string) []*node {
	if v.replicas == nil || key == "" {
		return nil
	}
	replicas := v.replicas[ring.PositionOf(bucket, key).Partition(len(v.replicas))]
	if zone, ok := strings.CutPrefix(v.coordinators[bucket], ring.CoordinatorZonePrefix); ok {
		return ring.PreferZone(replicas, zone, func(n *node) string { return n.zone })
	}
	return replicas
}

// pickNode returns the best untried node, or nil if all were tried. It prefers healthy replicas, then any healthy node,
// then the node whose backoff ends first.
func (v *topology) pickNode(replicas, tried []*node, offset uint32, now time.Duration) *node {
	// Nodes that the layout reports as down are left to the second pass.
	for _, candidates := range [][]*node{replicas, v.nodes} {
		if n := firstUsable(candidates, tried, offset, func(n *node) bool { return n.up && n.allowRequest(now) }); n != nil {
			return n
		}
	}
	for _, candidates := range [][]*node{replicas, v.nodes} {
		if n := firstUsable(candidates, tried, offset, func(n *node) bool { return n.allowRequest(now) }); n != nil {
			return n
		}
	}

	var earliest *node
	for _, n := range v.nodes {
		if !slices.Contains(tried, n) && (earliest == nil || n.backoffUntil.Load() < earliest.backoffUntil.Load()) {
			earliest = n
		}
	}
	return earliest
}

// firstUsable returns the first untried node that satisfies usable, searching round-robin from offset.
func firstUsable(candidates, tried []*node, offset uint32, usable func(*node) bool) *node {
	for i := range candidates {
		n := candidates[(int(offset%uint32(len(candidates)))+i)%len(candidates)]
		if !slices.Contains(tried, n) && usable(n) {
			return n
		}
	}
	return nil
}

const (
	// refreshInterval is the maximum age of the topology. A stale topology only costs requests an extra hop.
	refreshInterval = 30 * time.Second
	// refreshAfterFailure replaces refreshInterval after a node has failed, because its address may have changed.
	refreshAfterFailure = time.Second
	refreshTimeout      = 5 * time.Second
)

// maybeRefresh starts a background topology refresh if one is due. It is called after every response.
func (c *Client) maybeRefresh() {
	if c.pinned {
		return
	}
	now := c.now()
	last := time.Duration(c.lastRefresh.Load())
	due := now-last >= refreshInterval || c.sawFailure.Load() && now-last >= refreshAfterFailure
	if !due || !c.refreshing.CompareAndSwap(false, true) {
		return
	}
	c.lastRefresh.Store(int64(now))
	c.sawFailure.Store(false)
	if !c.goTracked(c.refreshTopology) {
		c.refreshing.Store(false)
	}
}

// refreshTopology fetches the layout and replaces the topology. On failure, the old topology remains in use.
func (c *Client) refreshTopology() {
	defer c.refreshing.Store(false)
	if !c.fetchLayout() {
		c.sawFailure.Store(true) // retry the topology refresh after the shorter interval
	}
}

func newLayoutOp() *operation {
	return &operation{name: "layout", method: http.MethodGet, path: wire.Layout, rawPath: wire.Layout, hedgeDelay: refreshTimeout / 2}
}

func (c *Client) fetchLayout() bool {
	ctx, cancel := context.WithTimeout(c.ctx, refreshTimeout)
	defer cancel()
	r, err := c.do(ctx, newLayoutOp())
	var layout request.Layout
	if err != nil || json.Unmarshal(r.body, &layout) != nil {
		return false
	}

	if layout.Cluster == "" {
		return true // keep using only the seed nodes: version 0.1 sends no cluster ID, so discovered addresses could not be verified
	}

	// A layout from another cluster would send requests to the wrong nodes.
	if expected := c.cluster.Load(); expected == nil || layout.Cluster != (*expected)[0] {
		return false
	}

	next, err := c.newTopology(&layout)
	if err != nil {
		return false
	}
	c.topo.Store(next)
	return true
}

// newTopology validates a layout and builds a topology from it, carrying over node health. Members without a usable
// HTTP address are omitted.
func (c *Client) newTopology(l *request.Layout) (*topology, error) {
	q := l.Partitions
	if q < 1 || q&(q-1) != 0 || len(l.Replicas) != q {
		return nil, fmt.Errorf("invalid layout: %d partitions, but %d replica lists", q, len(l.Replicas))
	}

	known := c.topo.Load().nodes
	v := &topology{replicas: make([][]*node, q), coordinators: l.Coordinators, level: l.Level, partitionIndexes: l.PartitionIndexes}
	members := make([]*node, len(l.Nodes))
	for i, m := range l.Nodes {
		members[i] = c.nodeFor(m, known)
		if members[i] != nil {
			members[i].isMember.Store(true)
			v.nodes = append(v.nodes, members[i])
		}
	}

	for p, row := range l.Replicas {
		for _, i := range row {
			if i < 0 || i >= len(members) {
				return nil, fmt.Errorf("invalid layout: node index %d with %d nodes", i, len(members))
			}
			if members[i] != nil {
				v.replicas[p] = append(v.replicas[p], members[i])
			}
		}
	}

	// The seeds stay usable, because the addresses that members advertise may be unreachable from this client.
	for _, seed := range c.seeds {
		if !slices.ContainsFunc(v.nodes, func(n *node) bool { return n.base.Host == seed.base.Host }) {
			v.nodes = append(v.nodes, seed)
		}
	}
	return v, nil
}

// nodeFor returns the node for a layout member, or nil if it has no usable address.
func (c *Client) nodeFor(m request.LayoutNode, known []*node) *node {
	if !isDialable(m.HTTP) {
		return nil
	}
	base := &url.URL{Scheme: c.seeds[0].base.Scheme, Host: m.HTTP}
	for _, n := range slices.Concat(known, c.seeds) {
		if n.base.Host == m.HTTP {
			return &node{id: m.ID, zone: m.Zone, base: n.base, up: m.Up, isSeed: n.isSeed, nodeHealth: n.nodeHealth}
		}
	}
	return &node{id: m.ID, zone: m.Zone, base: base, up: m.Up, nodeHealth: &nodeHealth{}}
}

// isDialable reports whether an address names a specific host rather than a wildcard.
func isDialable(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil || host == "" {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err != nil || !ip.IsUnspecified()
}

// node is a node's address and its health as observed by this client.
type node struct {
	id   ring.NodeID // 0 if only the URL is known
	zone string
	base *url.URL
	up   bool // the node was up according to the last layout fetched
	// isSeed is true for a node in Options.URLs, and false for one learned from the layout.
	isSeed bool
	*nodeHealth
}

// nodeHealth is a per-node circuit breaker. It is carried over when the topology is replaced.
type nodeHealth struct {
	failures     atomic.Int32 // consecutive failures
	lastFailure  atomic.Int64 // time of the last failure; see Client.now
	backoffUntil atomic.Int64 // end of the backoff; 0 if healthy
	roundTrip    atomic.Int64 // see recordPing; 0 until there were two measurements
	wasPinged    atomic.Bool
	lastPing     atomic.Int64 // the result of the last measurement, or the duration of a faster request since
	pingDue      atomic.Int64 // the earliest time of the next ping
	writeLatency atomic.Int64 // a moving average; 0 until the node has responded to a write
	clock        clockReading

	isMember     atomic.Bool               // the layout lists this address, which is therefore not a load balancer
	lastServed   [callClasses]atomic.Int64 // when the node last completed a call; 0 if never
	lastCheck    atomic.Int64              // see call.checkNode
	reachesPeers atomic.Bool               // the result of that check
	mayHaveConns atomic.Bool               // it has responded since its failure last caused Client.discardIdleConns

	// legacy is set if the node runs version 0.1, which rejects newer request headers (extendedHeaders). A failure
	// clears it, because the node may have been restarted for an upgrade.
	legacy atomic.Bool
}

// Backoff from a failed node starts short, because most failures are just connection resets. The maximum is low too:
// backing off for too long costs every request an extra hop, while probing too early costs one request a failover.
const (
	initialNodeBackoff = 50 * time.Millisecond
	maxNodeBackoff     = 5 * time.Second
	// probeTimeout is how long other requests keep avoiding a node while one request probes it.
	probeTimeout = time.Second
)

// allowRequest reports whether the node may be used now. When a backoff expires, only the first caller gets true, and
// its request serves as the probe.
func (h *nodeHealth) allowRequest(now time.Duration) bool {
	until := h.backoffUntil.Load()
	if until == 0 {
		return true
	}
	return until <= int64(now) && h.backoffUntil.CompareAndSwap(until, int64(now+probeTimeout))
}

// hasServedSince reports whether the node has completed a call of any class after the given time.
func (h *nodeHealth) hasServedSince(since time.Duration) bool {
	for class := range callClasses {
		if time.Duration(h.lastServed[class].Load()) > since {
			return true
		}
	}
	return false
}

func (h *nodeHealth) recordSuccess() {
	if !h.mayHaveConns.Load() {
		h.mayHaveConns.Store(true)
	}
	if h.backoffUntil.Load() != 0 || h.failures.Load() != 0 {
		h.failures.Store(0)
		h.backoffUntil.Store(0)
	}
}

// recordFailure extends the node's backoff after an attempt got no response. It ignores an attempt that started before
// the last recorded failure, so that concurrent attempts count as one failure.
func (h *nodeHealth) recordFailure(began, now time.Duration, jitter func(time.Duration) time.Duration) {
	last := h.lastFailure.Load()
	if h.failures.Load() > 0 && int64(began) < last || !h.lastFailure.CompareAndSwap(last, int64(now)) {
		return
	}
	h.legacy.Store(false)
	n := h.failures.Add(1)
	backoff := maxNodeBackoff
	if n < 8 { // avoid overflowing the shift; seven doublings already exceed maxNodeBackoff
		backoff = min(maxNodeBackoff, initialNodeBackoff<<(n-1))
	}
	h.backoffUntil.Store(int64(now + jitter(backoff)))
}

// backOffFor makes the client avoid a node for d without counting a failure, because the node did respond.
func (h *nodeHealth) backOffFor(now, d time.Duration) { h.backoffUntil.Store(int64(now + d)) }

// isSuspect reports whether the last attempt on the node failed.
func (h *nodeHealth) isSuspect() bool { return h.failures.Load() > 0 }
