package membership

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/hengedb/henge/ring"
)

// gossipEntry holds what this node advertises by gossip, and the peer addresses that it has learned.
type gossipEntry struct {
	mu      sync.Mutex // guards the fields below
	self    ring.Peer
	isLarge bool     // the cluster state that self.Doc names has more members than may vote
	known   []string // gossip addresses of the peers seen so far; persisted under metaPeers
}

// metaPeers is the metadata key of the known peers' gossip addresses. They let a restarted node find its cluster when
// no seed responds.
const metaPeers = "peers"

const maxKnownPeers = 1000

// GossipEntry records the node's HTTP and RPC addresses and returns its gossip entry.
func (n *Node) GossipEntry(http, rpc string) ring.Peer {
	n.entry.mu.Lock()
	defer n.entry.mu.Unlock()
	n.entry.self.HTTP = http
	n.entry.self.RPC = rpc
	n.refreshEntryLocked()
	return n.entry.self
}

// refreshEntryLocked copies the cluster ID and state version into the gossip entry. The caller holds n.entry.mu.
func (n *Node) refreshEntryLocked() {
	if state := n.Agent.ClusterState(); state != nil {
		n.entry.self.Cluster = state.Cluster
		n.entry.self.Doc = state.Name()
		n.entry.isLarge = state.LimitsVoters()
	}
}

// shouldAnnounce reports whether a new cluster state must be gossiped. If every member announced every version, the
// traffic would grow with the square of the cluster's size, so large clusters rely on pollState instead. They announce
// only the first state that tells peers to poll, and each forced layout.
func (n *Node) shouldAnnounce(state *ring.State) bool {
	n.entry.mu.Lock()
	defer n.entry.mu.Unlock()
	return !state.LimitsVoters() || !n.entry.isLarge || state.Era != n.entry.self.Doc.Era
}

// Announce gossips this node's current cluster state version and whether it is shutting down.
func (n *Node) Announce() {
	n.entry.mu.Lock()
	n.refreshEntryLocked()
	n.entry.self.Leaving = n.parts.Gate.Leaving()
	self := n.entry.self
	n.entry.mu.Unlock()
	n.parts.Members.Announce(self)
}

// KnownPeers returns the gossip addresses of the peers that this node has seen, including before its last restart.
func (n *Node) KnownPeers() []string {
	n.entry.mu.Lock()
	defer n.entry.mu.Unlock()
	return n.entry.known
}

func (n *Node) loadKnownPeers() error {
	raw, err := n.opts.Store.Meta.Read(metaPeers)
	if err != nil || raw == nil {
		return err
	}
	if err := json.Unmarshal(raw, &n.entry.known); err != nil {
		return fmt.Errorf("decode stored peer list: %w", err)
	}
	return nil
}

// saveKnownPeers persists the peers' gossip addresses if they have changed. Once this node has a cluster state it adds
// only peers of that cluster, because a peer that has no cluster yet may still join a different one.
func (n *Node) saveKnownPeers(peers []ring.Peer) {
	state := n.Agent.ClusterState()
	var listed []string
	for _, p := range peers {
		if ours := state == nil || p.Cluster == state.Cluster; ours && p.ID != n.opts.Store.NodeID() && p.Gossip != "" {
			listed = append(listed, p.Gossip)
		}
	}
	n.addKnownPeers(listed)
}

// addKnownPeers adds gossip addresses to those that KnownPeers returns, and persists them if they have changed.
func (n *Node) addKnownPeers(listed []string) {
	n.entry.mu.Lock()
	known := mergeKnownPeers(n.entry.known, listed)
	same := slices.Equal(known, n.entry.known)
	n.entry.known = known
	n.entry.mu.Unlock()
	if same {
		return
	}
	raw, err := json.Marshal(known)
	if err == nil {
		err = n.opts.Store.Meta.Save(n.opts.Ctx, metaPeers, raw)
	}
	if err != nil && n.opts.Ctx.Err() == nil {
		n.opts.Logger.Warn("cannot persist peer list", slog.String("error", err.Error()))
	}
}

// mergeKnownPeers returns known plus the addresses that gossip currently lists. At maxKnownPeers, a new address evicts
// one that is no longer listed, or is dropped if there is none.
func mergeKnownPeers(known, listed []string) []string {
	next := slices.Clone(known)
	stored := make(map[string]bool, len(known))
	live := make(map[string]bool, len(listed))
	for _, addr := range known {
		stored[addr] = true
	}
	for _, addr := range listed {
		live[addr] = true
	}
	for _, addr := range listed {
		if stored[addr] {
			continue
		}
		if len(next) >= maxKnownPeers {
			gone := slices.IndexFunc(next, func(old string) bool { return !live[old] })
			if gone < 0 {
				break
			}
			next = slices.Delete(next, gone, gone+1)
		}
		next = append(next, addr)
		stored[addr] = true
	}
	return next
}
