package gossip

import (
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/ring"
)

const (
	// maxProcesses limits the processes that memberlist tracks, including recently dead ones. It allows two
	// incarnations of each of the 4,096 members that a cluster may have.
	maxProcesses = 2 * 4096
	// deadRetention is the minimum time for which memberlist remembers a dead process. It then drops the process after
	// it has probed all others, at one per second.
	deadRetention = 30 * time.Second
	// foreignRetryDelay is how long we avoid an address at which another cluster responded, because every attempt
	// transfers the full membership state of both sides.
	foreignRetryDelay = 5 * time.Minute
	// conflictRetryDelay is how long a process that has not joined a cluster yet waits before it redials an address
	// whose cluster it rejected. The delay is short because the usual cause, a seed list that spans several clusters,
	// may soon be fixed.
	conflictRetryDelay = time.Minute
	// rejectionLogInterval is the minimum time between log messages about rejected peers, so that they cannot flood the
	// log.
	rejectionLogInterval = time.Minute
)

// peerFilter holds the state for deciding which processes may enter the member list. Two memberlist pools that have
// been in contact stay merged, so the processes of another cluster have to be rejected individually. It is guarded by
// Gossip.mu.
type peerFilter struct {
	cluster string // this process's cluster ID, or the one adopted from its seeds; empty if not yet known
	// seeds are the seed addresses other than our own. A process with no seeds and no cluster ID adopts the first
	// cluster ID that it sees.
	seeds []string

	foreign   map[string]foreignAddr // addresses at which another cluster responded
	deadSince map[string]time.Time   // time of death by memberlist name, for processes that memberlist may still track
	lastPrune time.Time              // when deadSince was last pruned

	lastRejection rejection // the latest rejection of a peer that has not been logged yet
	lastLogged    time.Time
}

// foreignAddr records that another cluster responded at an address.
type foreignAddr struct {
	cluster string
	seed    bool
	at      time.Time
}

// rejection is the error for a process that was not admitted to the member list.
type rejection struct{ reason, addr, cluster string }

const (
	reasonOtherCluster = "it belongs to cluster "
	reasonTooManyNodes = "the cluster has too many nodes"
	reasonSeedConflict = "the addresses to join belong to different clusters"
)

func (r rejection) Error() string { return r.reason + r.cluster }

// clusterFromError extracts the remote cluster ID from the error of a Join that NotifyMerge rejected, and returns ""
// for other errors. It has to parse the text, because memberlist does not wrap the error and offers no other way to
// learn who responded.
func clusterFromError(err error) string {
	_, id, _ := strings.Cut(err.Error(), reasonOtherCluster)
	return id[:min(len(id), 2*clusterBytes)]
}

func withoutAddr(addrs []string, self string) []string {
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return addr == self })
}

// NotifyAlive rejects processes of other clusters, and new processes beyond maxProcesses.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	g := d.g
	if n.Name == g.memberName() {
		return nil // memberlist refutes false claims about the local process itself
	}
	peer, err := decodeMeta(n.Meta)
	if err != nil {
		peer = ring.Peer{} // a peer with undecodable metadata is treated as having no cluster; recordMember counts it
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	known, listed := g.members[n.Name]
	if _, dead := g.deadSince[n.Name]; !listed && !dead && !g.hasCapacityLocked() {
		g.lastRejection = rejection{reason: reasonTooManyNodes, addr: n.Address()}
		return g.lastRejection
	}

	if g.cluster == "" && (len(g.seeds) == 0 || listed) {
		// We have no cluster ID yet, so adopt the peer's. Either we have no seeds to learn it from, or the peer was
		// already in our member list while both of us were waiting for a cluster to be bootstrapped.
		g.cluster = peer.Cluster
	}
	if peer.Cluster == "" || peer.Cluster == g.cluster {
		return nil
	}
	if listed && known.peer.Cluster != g.cluster {
		// The peer was admitted while it had no cluster ID, and has since joined another cluster. It stays in
		// memberlist, but Gossip.Peers omits it.
		return nil
	}
	return g.rejectLocked(n.Address(), peer.Cluster)
}

// NotifyMerge rejects the member list of a memberlist push/pull exchange if it comes from another cluster, regardless
// of which side dialled. One list can contain several cluster IDs, because processes are admitted before they have one.
// We therefore attribute the list to the most common ID among its live processes, except that one of our seeds
// outweighs all others.
func (d delegate) NotifyMerge(nodes []*memberlist.Node) error {
	g := d.g
	g.mu.Lock()
	defer g.mu.Unlock()

	// Find the cluster to which the list belongs.
	votes := make(map[string]int)
	var winner, addr string
	hasNewMember := false
	for _, n := range nodes {
		peer, err := decodeMeta(n.Meta)
		if err != nil || peer.Cluster == "" || n.State != memberlist.StateAlive {
			continue
		}
		votes[peer.Cluster]++
		if slices.Contains(g.seeds, n.Address()) {
			votes[peer.Cluster] += len(nodes)
		}
		if votes[peer.Cluster] > votes[winner] {
			winner = peer.Cluster
			addr = n.Address()
		}
		_, known := g.members[n.Name]
		hasNewMember = hasNewMember || !known && peer.Cluster == g.cluster
	}

	// Accept another cluster's list all the same if it has a process of our cluster that we do not know yet.
	if g.cluster == "" && len(g.seeds) == 0 {
		g.cluster = winner
	}
	if winner == "" || winner == g.cluster || hasNewMember {
		return nil
	}
	return g.rejectLocked(addr, winner)
}

// inClusterLocked reports whether the peer m has the same cluster ID as this process, or still has none and was first
// seen before this process had one, as happens while a new cluster is bootstrapped.
func (g *Gossip) inClusterLocked(m member) bool {
	return m.peer.Cluster == g.cluster || m.awaitingCluster
}

func (g *Gossip) rejectLocked(addr, cluster string) error {
	r := rejection{reasonOtherCluster, addr, cluster}
	// Record the rejection for logging only if this process has a cluster ID. Until then, our seeds may turn out to be
	// in the rejected peer's cluster.
	if g.cluster != "" {
		g.lastRejection = r
	}
	return r
}

// hasCapacityLocked reports whether memberlist may track one more process.
func (g *Gossip) hasCapacityLocked() bool {
	full := func() bool { return len(g.members)+len(g.deadSince) >= maxProcesses }
	// Prune dead processes at most once a second, because one gossip stream can list a million nodes.
	if full() && time.Since(g.lastPrune) > time.Second {
		g.lastPrune = time.Now()
		retention := deadRetention + time.Duration(len(g.members))*time.Second
		maps.DeleteFunc(g.deadSince, func(_ string, since time.Time) bool { return time.Since(since) > retention })
	}
	return !full()
}

// joinAddr joins the process at an IP address. It rejects host names, because memberlist would resolve them again
// without a timeout, and Close would block while DNS is unresponsive.
func (g *Gossip) joinAddr(addr string, seed bool) error {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return fmt.Errorf("cannot resolve %s", addr)
	}
	_, err := g.list.Join([]string{addr})
	if err == nil {
		return nil
	}
	if cluster := clusterFromError(err); cluster != "" {
		g.mu.Lock()
		g.foreign[addr] = foreignAddr{cluster, seed, time.Now()}
		delete(g.seenAddrs, addr)
		g.mu.Unlock()
	}
	return err
}

// adoptSeedCluster adopts the seeds' cluster ID if this process has none and all seeds that responded agree on one. If
// it returns true, joining the seeds can now succeed.
func (g *Gossip) adoptSeedCluster() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cluster != "" {
		return false
	}

	named := ""
	for addr, s := range g.foreign {
		switch {
		case !s.seed || s.cluster == named:
		case named != "":
			g.lastRejection = rejection{reasonSeedConflict, addr, s.cluster}
			return false
		default:
			named = s.cluster
		}
	}

	// Addresses of the adopted cluster may be dialled again at once.
	g.cluster = named
	maps.DeleteFunc(g.foreign, func(_ string, s foreignAddr) bool { return s.cluster == named })
	return named != ""
}

// Stray returns the address and cluster ID of a seed that belongs to a different cluster than this process. Both are
// empty if there is no such seed.
func (g *Gossip) Stray() (seed, cluster string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(g.foreign)) {
		if s := g.foreign[addr]; s.seed && g.cluster != "" && s.cluster != g.cluster {
			return addr, s.cluster
		}
	}
	// A seed that was admitted before it had a cluster ID may since have joined another cluster.
	for _, m := range g.members {
		cluster := m.peer.Cluster
		isForeign := cluster != "" && g.cluster != "" && cluster != g.cluster
		if isForeign && slices.Contains(g.seeds, m.addr) {
			return m.addr, cluster
		}
	}
	return "", ""
}

// logRejection logs why the most recently rejected peer was not admitted, at most once per rejectionLogInterval.
func (g *Gossip) logRejection() {
	g.mu.Lock()
	r := g.lastRejection
	due := r != rejection{} && time.Since(g.lastLogged) >= rejectionLogInterval
	if due {
		g.lastRejection = rejection{}
		g.lastLogged = time.Now()
	}
	g.mu.Unlock()
	if due {
		g.log.Warn("rejected gossip from another process", slog.String("why", r.reason), slog.String("address", r.addr), slog.String("cluster", r.cluster))
	}
}
