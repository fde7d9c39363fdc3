package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. Memberlist often calls them with its locks held, so they only return
// metadata, update our own state and signal other goroutines.
type delegate struct{ g *Gossip }

var (
	_ memberlist.Delegate      = delegate{}
	_ memberlist.EventDelegate = delegate{}
	_ memberlist.AliveDelegate = delegate{}
	_ memberlist.MergeDelegate = delegate{}
)

// NodeMeta returns the encoded metadata of this process.
func (d delegate) NodeMeta(limit int) []byte {
	b, err := encodeMeta(*d.g.self.Load())
	if err != nil || len(b) > limit {
		return nil // unreachable: the metadata was validated before it was stored
	}
	return b
}

// NotifyMsg does nothing, because Henge sends no user messages through gossip.
func (delegate) NotifyMsg([]byte) {}

// GetBroadcasts returns nothing, because Henge has no user broadcasts.
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nothing, because Henge adds no state to push/pull.
func (delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState does nothing, because Henge adds no state to push/pull.
func (delegate) MergeRemoteState([]byte, bool) {}

// NotifyJoin records a live process.
func (d delegate) NotifyJoin(n *memberlist.Node) { d.g.recordMember(n) }

// NotifyUpdate records a live process's new metadata.
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.g.recordMember(n) }

// NotifyLeave removes a process that left or was declared dead.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	d.g.mu.Lock()
	delete(d.g.members, n.Name)
	d.g.deadSince[n.Name] = time.Now()
	d.g.mu.Unlock()
	trySignal(d.g.changed)
}

// recordMember stores a copy of a live process's address and metadata.
func (g *Gossip) recordMember(n *memberlist.Node) {
	peer, err := decodeMeta(n.Meta)
	if err != nil {
		g.malformed.Add(1)
		g.log.Debug("cannot decode gossip metadata", slog.String("member", n.Name), slog.String("error", err.Error()))
	}

	// A process with undecodable metadata is recorded all the same, with a zero ID, because memberlist tracks it.
	m := member{addr: n.Address(), peer: peer}
	m.peer.Gossip = m.addr
	m.peer.HTTP = dialableAddr(m.peer.HTTP, n.Addr)
	m.peer.RPC = dialableAddr(m.peer.RPC, n.Addr)

	g.mu.Lock()
	m.awaitingCluster = m.peer.Cluster == "" && (g.cluster == "" || g.members[n.Name].awaitingCluster || n.Name == g.memberName())
	g.members[n.Name] = m
	delete(g.deadSince, n.Name)
	g.rememberAddrLocked(m)
	g.mu.Unlock()

	trySignal(g.changed)
}

// rememberAddrLocked records the address of a process in our cluster, so that the rejoin loop can redial it after a
// partition.
func (g *Gossip) rememberAddrLocked(m member) {
	if !g.inClusterLocked(m) {
		delete(g.seenAddrs, m.addr)
		return
	}
	if len(g.seenAddrs) >= maxSeenAddrs {
		for addr := range g.seenAddrs { // evict an arbitrary entry
			delete(g.seenAddrs, addr)
			break
		}
	}
	g.seenAddrs[m.addr] = true
}

// dialableAddr returns the address at which a peer can be reached. If the peer listens on all interfaces, the wildcard
// host is replaced by its gossip IP address.
func dialableAddr(addr string, from net.IP) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return addr
	}
	return net.JoinHostPort(from.String(), port)
}

// logAdapter forwards memberlist's log to slog at debug level. Most of its errors only say that a peer is down, and
// repeat every second.
type logAdapter struct{ log *slog.Logger }

// Write logs one line.
func (l *logAdapter) Write(b []byte) (int, error) {
	line := string(bytes.TrimSpace(b))
	l.log.Log(context.Background(), slog.LevelDebug, "gossip", slog.String("line", line))
	return len(b), nil
}
