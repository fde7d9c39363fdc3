package sim

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/ring"
)

// Table simulates the gossip membership protocol. Each process has its own view of the others, which reflects cut links
// and dead hosts after a delay. It is safe for concurrent use.
type Table struct {
	net    *Network
	seed   uint64
	detect time.Duration

	mu       sync.Mutex // guards the fields below and the state of each Member
	members  []*Member  // including dead processes, in join order
	maxLevel int        // see setMaxLevel
}

// Upper bounds on how long gossip takes to spread an update, and to rediscover a peer that has become reachable again.
const (
	maxGossipDelay      = 300 * time.Millisecond
	maxRediscoveryDelay = 2 * time.Second
)

// NewTable returns a Table that detects failures on n after a delay between detect and 2*detect. It registers itself
// with n.OnChange.
func NewTable(n *Network, seed uint64, detect time.Duration) *Table {
	t := &Table{net: n, seed: seed, detect: detect}
	n.OnChange(t.onNetworkChange)
	return t
}

// Member is the membership service of one process. It holds the process's own entry and its view of its peers.
type Member struct {
	table *Table
	host  *Host
	id    uint64 // seeds the gossip delays; derived from the run's seed and the process

	// The fields below are guarded by Table.mu.
	self        ring.Peer
	view        map[*Member]ring.Peer
	suspected   map[*Member]bool // peers for which the simulated failure detector's timer is running
	checks      uint64
	subscribers []func()
	left        bool
}

// Join adds a process. Reachable peers discover it after the gossip delay.
func (t *Table) Join(h *Host, self ring.Peer) *Member {
	m := &Member{table: t, host: h, self: self, view: make(map[*Member]ring.Peer), suspected: make(map[*Member]bool)}
	t.mu.Lock()
	m.id = hashParts(t.seed, hashString(h.name), uint64(len(t.members)))
	t.members = append(t.members, m)
	for _, other := range t.members {
		if other != m {
			other.scheduleCheckLocked(m, 0, maxGossipDelay)
			m.scheduleCheckLocked(other, 0, maxGossipDelay)
		}
	}
	t.mu.Unlock()
	return m
}

// Peers returns the processes that m considers alive, including itself.
func (m *Member) Peers() []ring.Peer {
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	peers := []ring.Peer{m.self}
	for _, peer := range m.view {
		peers = append(peers, peer)
	}
	for i := range peers {
		peers[i].Level = min(peers[i].Level, cmp.Or(m.table.maxLevel, peers[i].Level))
	}
	slices.SortFunc(peers, func(a, b ring.Peer) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Nonce, b.Nonce))
	})
	return peers
}

// Subscribe registers f to be called after each change of Peers.
func (m *Member) Subscribe(f func()) {
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	m.subscribers = append(m.subscribers, f)
}

// Announce replaces the process's own entry.
func (m *Member) Announce(self ring.Peer) {
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	m.self = self
	for _, other := range m.table.members {
		if other != m {
			other.scheduleCheckLocked(m, 0, maxGossipDelay)
		}
	}
}

// Close leaves gracefully. Reachable peers notice after the gossip delay, without waiting for failure detection.
func (m *Member) Close() error {
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	m.left = true
	m.subscribers = nil // the table keeps dead members, which must not keep their nodes in memory
	for _, other := range m.table.members {
		if other != m && m.table.areConnected(other, m) {
			other.scheduleCheckLocked(m, 0, maxGossipDelay)
		}
	}
	return nil
}

// onNetworkChange schedules a delayed update wherever a process's view of a peer no longer matches that peer's
// reachability.
func (t *Table) onNetworkChange() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.members {
		for _, other := range t.members {
			if m == other || m.left {
				continue
			}
			_, listed := m.view[other]
			switch alive := t.isReachablePeer(m, other); {
			case listed && !alive:
				m.scheduleCheckLocked(other, t.detect, t.detect)
			case !listed && alive:
				m.scheduleCheckLocked(other, 0, maxRediscoveryDelay)
			}
		}
	}
}

// isReachablePeer reports whether other belongs in m's view: it has not left, and m can reach it directly or,
// as with the indirect probes of gossip, through one other process.
func (t *Table) isReachablePeer(m, other *Member) bool {
	isRelay := func(via *Member) bool { return !via.left && t.areConnected(m, via) && t.areConnected(via, other) }
	return !other.left && (t.areConnected(m, other) || slices.ContainsFunc(t.members, isRelay))
}

// areConnected reports whether both processes are running and can reach each other.
func (t *Table) areConnected(m, other *Member) bool {
	if m.host.isDead() || other.host.isDead() {
		return false
	}
	_, ok := t.net.Good(m.host.name, other.host.name)
	return ok
}

func (h *Host) isDead() bool {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return h.dead
}

// scheduleCheckLocked schedules an update of m's view of a peer. The two durations are the minimum delay and the range
// of a random addition to it. A positive minimum simulates the failure detector's timeout, and only one such timeout
// per peer can be pending.
func (m *Member) scheduleCheckLocked(other *Member, after, spread time.Duration) {
	isFailureCheck := after > 0
	if isFailureCheck && m.suspected[other] {
		return
	}
	m.suspected[other] = m.suspected[other] || isFailureCheck
	m.checks++
	delay := after + 1 + durationBelow(hashParts(m.id, other.id, m.checks), spread)
	time.AfterFunc(delay, func() { m.checkPeer(other, isFailureCheck) })
}

// checkPeer updates m's view of the given peer from the current state of the network, and notifies subscribers of a
// change. An unreachable peer that has not left gracefully is removed only if isFailureCheck is set, which means that
// the failure detector's timeout has elapsed.
func (m *Member) checkPeer(other *Member, isFailureCheck bool) {
	t := m.table
	t.mu.Lock()
	if isFailureCheck {
		m.suspected[other] = false
	}
	before, listed := m.view[other]
	alive := t.isReachablePeer(m, other)
	leftGracefully := other.left && !m.host.isDead()
	changed := false
	switch {
	case m.left:
	case alive && (!listed || before != other.self):
		m.view[other] = other.self
		changed = true
	case listed && !alive && (isFailureCheck || leftGracefully):
		delete(m.view, other)
		changed = true
	}
	subscribers := slices.Clone(m.subscribers)
	t.mu.Unlock()
	if !changed {
		return
	}
	for _, f := range subscribers {
		f()
	}
}
