package health

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Ping is the RPC method of a probe. Its number is part of the wire format.
const Ping rpc.Method = 1

// CodeStoreFailed is the RPC error code of a node whose disk has failed. Such a node serves nothing until it is
// restarted, so it counts as down.
const CodeStoreFailed uint16 = 5

// Health is this node's view of which other nodes are up. It is safe for concurrent use, and queries take no lock.
type Health struct {
	opts    Options
	created time.Time
	view    atomic.Pointer[map[ring.NodeID]Node]

	mu          sync.Mutex // guards the fields below
	nodes       map[ring.NodeID]*nodeRecord
	closed      bool
	pendingLogs []Node // nodes to log as down once mu is released

	ctx    context.Context
	cancel context.CancelFunc
	probes sync.WaitGroup
}

// Node is a snapshot of what this node knows about another.
type Node struct {
	Peer      ring.Peer // the node's identity and address, from gossip or else from the cluster state
	Up        bool
	InGossip  bool          // gossip currently lists the node
	Reason    string        // why the node was marked down, if it is down
	Cause     request.Cause // how the last probe of a down node failed; empty until a probe has failed
	Detail    string        // the error message, if the node rejected the last probe
	Since     time.Time     // when the node went down, if it is down
	ChangedAt time.Time     // when the node last started, went down or came up
	// ReturnedAt is when the node last came up after it had been down, or zero.
	ReturnedAt time.Time
	// HasFailedStore is set from a probe that returns CodeStoreFailed until the node restarts.
	HasFailedStore bool

	activity *activityLog // shared by all snapshots
}

// nodeRecord is the mutable state behind a Node. It is guarded by Health.mu.
type nodeRecord struct {
	Node
	probing   bool
	probeSoon bool   // a ping or gossip suggests that the down node is back, so its next probe skips the backoff
	wake      func() // interrupts the wait between two probes of the node; nil if no such wait is in progress
	nonMember bool   // the latest cluster state does not list the node
	logged    bool   // the node has been logged as down
	pingNonce uint64 // the highest nonce in pings from the node while it was down; each restart picks a higher nonce
}

// isLeaving reports whether the node is shutting down. After a restart, gossip may still report the old process as
// leaving, so the flag is ignored once a newer process, which has a higher nonce, has pinged us.
func (r *nodeRecord) isLeaving() bool { return r.Peer.Leaving && r.pingNonce <= r.Peer.Nonce }

// Reasons for marking a node down.
const (
	reasonGossip  = "missing from gossip"
	reasonLeaving = "shutting down"
	reasonProbe   = "not responding"
	// reasonStandalone is the permanent reason for all other members if Options.IsStandalone is set.
	reasonStandalone = "this node runs standalone and contacts no other"
	// ReasonUnresponsive is the reason for a node that exceeded the per-replica timeout of a request.
	ReasonUnresponsive = "stopped responding"
)

// Options configure a Health. All fields are required.
type Options struct {
	Self    ring.NodeID
	Members interface { // the source of membership: gossip, or a static list in simulations
		Peers() []ring.Peer
		Subscribe(f func())
	}
	Dial interface {
		Call(ctx context.Context, to rpc.Target, call rpc.Call) ([]byte, error)
		RoundTrip(id ring.NodeID) (smoothed, deviation time.Duration)
	}
	Clock    clock.Clock
	Logger   *slog.Logger
	OnUp     func(ring.NodeID) // called when a node that was down is up again; must not block
	OnOutage func(Node)        // called at the start and at the end of each outage that is long enough to be logged; must not block

	IsStandalone bool // this node has no RPC address
}

// New returns a Health that knows no nodes until it is started or given a cluster state.
func New(opts Options) *Health {
	h := &Health{opts: opts, created: opts.Clock.Now(), nodes: make(map[ring.NodeID]*nodeRecord)}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.publishLocked()
	return h
}

// Start loads the current gossip membership and subscribes to its changes.
func (h *Health) Start() {
	h.opts.Members.Subscribe(h.syncWithGossip)
	h.syncWithGossip()
}

// Close stops all probes and waits for them.
func (h *Health) Close() {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.cancel()
	h.probes.Wait()
}

// Node returns the state of a node. An unknown node is down.
func (h *Health) Node(id ring.NodeID) Node {
	return (*h.view.Load())[id]
}

// Up reports whether a node is considered up. This node always is.
func (h *Health) Up(id ring.NodeID) bool {
	return id == h.opts.Self || (*h.view.Load())[id].Up
}

// State returns request.HealthUp, HealthLeaving or HealthDown for a node.
func (h *Health) State(id ring.NodeID) string {
	switch {
	case h.Up(id):
		return request.HealthUp
	case h.Node(id).Peer.Leaving:
		return request.HealthLeaving
	}
	return request.HealthDown
}

// IsOnlyUnresponsive reports whether a node is down only for not responding, while gossip still lists it. It may just
// be overloaded, so requests use it as a last resort.
func (h *Health) IsOnlyUnresponsive(id ring.NodeID) bool {
	n := h.Node(id)
	return !n.Up && n.InGossip && (n.Reason == ReasonUnresponsive || n.Reason == reasonProbe)
}

// IsBrieflyUnresponsive is IsOnlyUnresponsive for a node that went down so recently that no regular probe can have
// timed out yet.
func (h *Health) IsBrieflyUnresponsive(id ring.NodeID) bool {
	return h.IsOnlyUnresponsive(id) && h.opts.Clock.Now().Sub(h.Node(id).Since) <= ProbeTimeout
}

// Target returns the RPC address of a node.
func (h *Health) Target(id ring.NodeID) rpc.Target {
	return rpc.Target{ID: id, Addr: h.Node(id).Peer.RPC}
}

// SyncMembers adds the members of a cluster state that gossip has not reported yet. They are assumed to be up, and are
// probed, because a starting node would fail its first requests if it waited for gossip. Former members are removed
// once gossip no longer lists them either.
func (h *Health) SyncMembers(state *ring.State) {
	h.mu.Lock()
	members := make(map[ring.NodeID]bool, len(state.Members))
	for _, m := range state.Members {
		members[m.ID] = true
		peer := ring.Peer{ID: m.ID, Name: m.Name, Zone: m.Zone, HTTP: m.HTTP, RPC: m.RPC, Gossip: m.Gossip}
		switch record := h.nodes[m.ID]; {
		case m.ID == h.opts.Self:
		case h.opts.IsStandalone:
			h.nodes[m.ID] = &nodeRecord{Peer: peer, Reason: reasonStandalone, Since: h.created, activity: new(activityLog)}
		case record == nil:
			record = &nodeRecord{Peer: peer, Up: true, ChangedAt: h.opts.Clock.Now(), activity: new(activityLog)}
			h.nodes[m.ID] = record
			h.startProbingLocked(record, ProbeTimeout)
		case !record.InGossip && record.Peer.Nonce == 0:
			record.Peer = peer // its addresses came from an older cluster state, and the member may have moved since
		}
	}
	for id, record := range h.nodes {
		record.nonMember = !members[id]
		h.removeIfGoneLocked(record)
	}
	h.publishLocked()
	h.unlockAndLog()
}

// MarkDown marks a node down after a call to it failed or timed out. It stays down until a probe succeeds.
func (h *Health) MarkDown(id ring.NodeID, reason string) {
	if id == h.opts.Self || !h.Up(id) {
		return
	}
	h.mu.Lock()
	defer h.unlockAndLog()
	record := h.nodes[id]
	if record == nil || !record.Up {
		return
	}
	h.markDownLocked(record, reason)
	h.publishLocked()
}

// ObserveResult inspects the result of a call, and marks the node down if it reports that its disk has failed.
func (h *Health) ObserveResult(id ring.NodeID, err error) {
	if remote, ok := errors.AsType[*rpc.RemoteError](err); ok && remote.Code == CodeStoreFailed {
		h.MarkDown(id, remote.Error())
	}
}

// Suspect probes a node with a short timeout. It is for slow calls that do not prove a failure, such as a forwarded
// request, whose coordinator may be waiting for other nodes.
func (h *Health) Suspect(id ring.NodeID) {
	if id == h.opts.Self || !h.Up(id) {
		return
	}
	h.mu.Lock()
	defer h.unlockAndLog()
	if record := h.nodes[id]; record != nil && record.Up {
		h.startProbingLocked(record, MinTimeout)
	}
}

// ObservePing records a ping from another node, and probes that node right away if it is down. The next regular probe
// could be a second away, and by then a rolling restart may have stopped the next node.
func (h *Health) ObservePing(from rpc.Peer) {
	if from.ID == h.opts.Self || h.Up(from.ID) {
		return
	}
	h.mu.Lock()
	defer h.unlockAndLog()
	if record := h.nodes[from.ID]; record != nil {
		record.pingNonce = max(record.pingNonce, from.Nonce)
		record.expediteProbeLocked()
	}
}

// expediteProbeLocked cuts short the backoff of a node that is being probed.
func (r *nodeRecord) expediteProbeLocked() {
	r.probeSoon = r.probing
	if r.wake != nil {
		r.wake()
	}
}

// syncWithGossip updates the records from the current gossip membership.
func (h *Health) syncWithGossip() {
	peers := h.opts.Members.Peers()
	h.mu.Lock()
	defer h.unlockAndLog()

	listed := make(map[ring.NodeID]bool, len(peers))
	for _, p := range peers {
		if p.ID == h.opts.Self {
			continue
		}
		listed[p.ID] = true
		h.observePeerLocked(p, peers)
	}

	// Mark the nodes that have left gossip as down. Sorting keeps simulations deterministic.
	for _, id := range slices.Sorted(maps.Keys(h.nodes)) {
		record := h.nodes[id]
		if listed[id] || !record.InGossip {
			continue // the node is still in gossip, or its disappearance has already been handled
		}
		record.InGossip = false
		if !h.removeIfGoneLocked(record) && record.Up {
			h.markDownLocked(record, reasonGossip)
		}
	}

	h.publishLocked()
}

// observePeerLocked applies one gossip entry. A node that is seen for the first time is assumed to be up, because the
// first call will show whether it is.
func (h *Health) observePeerLocked(p ring.Peer, peers []ring.Peer) {
	record := h.nodes[p.ID]
	if record == nil {
		record = &nodeRecord{Up: true, activity: new(activityLog)}
		h.nodes[p.ID] = record
	}
	if record.Peer.Nonce != p.Nonce {
		record.ChangedAt = h.opts.Clock.Now()
		record.HasFailedStore = false
	}

	restarted := record.Peer.Nonce != p.Nonce || !record.InGossip
	former := func(q ring.Peer) bool { return q.ID == p.ID && q.Nonce == record.Peer.Nonce }
	// If two live processes claim the same node ID, keep the one that started later, which has the higher nonce.
	if p.Nonce < record.Peer.Nonce && record.Peer.RPC != p.RPC && slices.ContainsFunc(peers, former) {
		return
	}

	record.Peer = p
	record.InGossip = true
	switch {
	case record.isLeaving() && record.Up:
		h.markDownLocked(record, reasonLeaving)
	case !record.isLeaving() && !record.Up && restarted:
		record.expediteProbeLocked()
		h.startProbingLocked(record, ProbeTimeout)
	}
}

// removeIfGoneLocked removes a node that neither the cluster state nor gossip lists, and reports whether it did. The
// node's probe loop ends after its next probe.
func (h *Health) removeIfGoneLocked(record *nodeRecord) bool {
	if !record.nonMember || record.InGossip {
		return false
	}
	delete(h.nodes, record.Peer.ID)
	return true
}

func (h *Health) markDownLocked(record *nodeRecord, reason string) {
	now := h.opts.Clock.Now()
	record.Up = false
	record.Reason = reason
	record.Since = now
	record.ChangedAt = now
	record.logged = false
	record.Cause = ""
	record.Detail = ""
	if reason == reasonLeaving {
		h.queueDownLogLocked(record)
	}
	h.startProbingLocked(record, ProbeTimeout)
}

// logDelay is how long a node must be down before that is logged, because on a busy machine healthy nodes are often
// unresponsive for a few milliseconds. Requests avoid the node from the start.
const logDelay = time.Second

// queueDownLogLocked schedules the log message for a node that is down, unless it has been logged already.
func (h *Health) queueDownLogLocked(record *nodeRecord) {
	if !record.logged {
		record.logged = true
		h.pendingLogs = append(h.pendingLogs, record.Node)
	}
}

// unlockAndLog releases mu and then writes the queued log messages. Logging can block, and the ping handler needs mu.
func (h *Health) unlockAndLog() {
	down := h.pendingLogs
	h.pendingLogs = nil
	h.mu.Unlock()
	for _, n := range down {
		h.opts.Logger.Warn("node is down", slog.String("peer", n.Peer.Name), slog.String("peer_id", n.Peer.ID.String()), slog.String("reason", n.DownReason()), slog.Time("since", n.Since))
		h.opts.OnOutage(n)
	}
}

// publishLocked publishes a new snapshot of all nodes' health, which queries read without a lock.
func (h *Health) publishLocked() {
	view := make(map[ring.NodeID]Node, len(h.nodes))
	for id, record := range h.nodes {
		view[id] = record.Node
	}
	h.view.Store(&view)
}
