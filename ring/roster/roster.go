// Package roster (not needed by applications) implements membership for nodes that run in one process. It replaces
// gossip when the network is in memory too: all nodes share one list, and see every change immediately.
package roster

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hengedb/henge/ring"
)

// Roster is the list of running nodes. The zero value is an empty roster. It is safe for concurrent use.
type Roster struct {
	mu      sync.Mutex // guards members, and each Member's self and subscribers
	members []*Member
}

// Member is one node's membership in a Roster, from Join until Close.
type Member struct {
	roster      *Roster
	self        ring.Peer
	subscribers []func()

	notifyMu      sync.Mutex     // serializes this node's notifications
	notifications sync.WaitGroup // notifications in flight to this node
}

// Join adds a node to the roster.
func (r *Roster) Join(self ring.Peer) *Member {
	m := &Member{roster: r}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.members = append(r.members, m)
	m.announceLocked(self)
	return m
}

// notifyLocked calls every node's subscribers asynchronously, so that they can call Peers.
func (r *Roster) notifyLocked() {
	for _, m := range r.members {
		subscribers := slices.Clone(m.subscribers)
		m.notifications.Go(func() {
			m.notifyMu.Lock()
			defer m.notifyMu.Unlock()
			for _, f := range subscribers {
				f()
			}
		})
	}
}

// Peers returns all nodes, including this one, sorted by ID and nonce.
func (m *Member) Peers() []ring.Peer {
	m.roster.mu.Lock()
	defer m.roster.mu.Unlock()
	peers := make([]ring.Peer, len(m.roster.members))
	for i, other := range m.roster.members {
		peers[i] = other.self
	}
	slices.SortFunc(peers, func(a, b ring.Peer) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Nonce, b.Nonce))
	})
	return peers
}

// Subscribe registers f to be called after Peers changes. f must return quickly and must not call Close.
func (m *Member) Subscribe(f func()) {
	m.roster.mu.Lock()
	defer m.roster.mu.Unlock()
	m.subscribers = append(m.subscribers, f)
}

// Announce replaces this node's metadata.
func (m *Member) Announce(self ring.Peer) {
	m.roster.mu.Lock()
	defer m.roster.mu.Unlock()
	m.announceLocked(self)
}

func (m *Member) announceLocked(self ring.Peer) {
	m.self = self
	m.roster.notifyLocked()
}

// Close removes the node from the roster and waits for its subscribers to return.
func (m *Member) Close() error {
	m.roster.mu.Lock()
	m.roster.members = slices.DeleteFunc(m.roster.members, func(other *Member) bool { return other == m })
	m.roster.notifyLocked()
	m.roster.mu.Unlock()
	m.notifications.Wait()
	return nil
}
