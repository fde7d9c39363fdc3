package membership

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/automanage"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// With the setting auto_manage, a node that was expelled or has left starts over: its next start sets its store aside,
// and it joins the same cluster with a new ID. Its old data is never merged back, because garbage collection has
// continued without it, so that it could resurrect deleted keys (protocol rule R5).

// rejoinNote is what a node carries over from its old store, until it is a member again.
type rejoinNote struct {
	OldID   ring.NodeID `json:"old_id"`
	Cluster string      `json:"cluster"` // the only cluster that the node may join; empty unless it is starting over
	Name    string      `json:"name"`
	Zone    string      `json:"zone,omitempty"`
	Peers   []string    `json:"peers,omitempty"` // see metaPeers
}

// rejoinMarkers tracks the marker files in the data directory.
type rejoinMarkers struct {
	// mu is held while the files change, so that a node that becomes a member cannot keep a marker that was written at the
	// same moment.
	mu      sync.Mutex
	exist   bool
	version uint64 // of the cluster state that removed this node, if this process has marked its store; otherwise 0
}

// readRejoinNote returns the zero note unless the node is starting over.
func readRejoinNote(store *storage.Store) (note rejoinNote, err error) {
	raw, err := store.Directory.RejoinNote()
	if err == nil && raw != nil {
		err = json.Unmarshal(raw, &note)
	}
	if err != nil {
		return note, fmt.Errorf("read the record of this node's former cluster: %w", err)
	}
	return note, nil
}

// loadRejoinNote restricts a node that is starting over to its former cluster, and lets it find that cluster's members.
func (n *Node) loadRejoinNote() (err error) {
	n.rejoin, err = readRejoinNote(n.opts.Store)
	if err != nil || n.rejoin.Cluster == "" {
		return err
	}
	n.markers.exist = true
	n.entry.self.Cluster = n.rejoin.Cluster
	n.opts.Logger.Warn("node was removed from the cluster, and joins it again as a new node", slog.String("old_id", n.rejoin.OldID.String()),
		slog.String("old_data", "in the subdirectory removed, if there was enough disk space"))

	n.addKnownPeers(n.rejoin.Peers)
	return nil
}

// markRemoved makes the node start over at its next start. version is that of a cluster state without this node.
func (n *Node) markRemoved(cluster string, version uint64) error {
	n.markers.mu.Lock()
	defer n.markers.mu.Unlock()

	self := n.opts.Store.NodeID()
	state := n.Agent.ClusterState()
	if isAddedAgain := state != nil && state.Version > version && state.IsMember(self); isAddedAgain {
		return nil
	}

	note := rejoinNote{OldID: self, Cluster: cluster, Name: n.opts.Name, Zone: n.opts.Zone, Peers: n.KnownPeers()}
	if note.Name == self.String() {
		note.Name = "" // the name was only the default
	}
	raw, err := json.Marshal(note)
	if err != nil {
		return err
	}

	n.markers.exist = true // even a failed write may leave the file
	if err := n.opts.Store.Directory.MarkRemoved(raw); err != nil {
		return fmt.Errorf("mark the data directory as removed: %w", err)
	}
	n.markers.version = version
	return nil
}

// clearMarkersIfMember deletes the marker files once the node is a member: either it has started over, or an operator
// has added it again after it left. It must precede the node's first write as a replica.
func (n *Node) clearMarkersIfMember(state *ring.State) error {
	n.markers.mu.Lock()
	defer n.markers.mu.Unlock()
	if !n.markers.exist || state.Version <= n.markers.version || !state.IsMember(n.opts.Store.NodeID()) {
		return nil
	}

	if err := n.opts.Store.Directory.ClearMarkers(); err != nil {
		return fmt.Errorf("delete the record of this node's removal: %w", err)
	}
	n.markers.exist = false
	n.markers.version = 0
	return nil
}

func (n *Node) isMarkedRemoved() bool {
	n.markers.mu.Lock()
	defer n.markers.mu.Unlock()
	return n.markers.version != 0
}

// MarkIfLeft makes the node start over at its next start, if it has left a cluster that has the setting auto_manage and
// the members have confirmed that. It also stops a node that should start over now. Any other keeps forwarding requests
// until it is shut down.
func (n *Node) MarkIfLeft() {
	state := n.Agent.ClusterState()
	if state == nil || !state.Settings.AutoManage || !slices.Contains(state.Left, n.opts.Store.NodeID()) || n.isMarkedRemoved() {
		return
	}

	action := admin.DecideAfterLeave(n.opts.Ctx, n.parts.Operator, automanage.Self{
		State: state, LeavesOnShutdown: n.opts.LeaveOnShutdown, WasLeavingAtStart: n.wasLeavingAtStart.Load(),
	})
	if action == automanage.KeepWaiting {
		return
	}

	if err := n.markRemoved(state.Cluster, state.Version); err != nil {
		n.opts.Logger.Warn("cannot prepare to rejoin the cluster; will retry", slog.String("error", err.Error()))
	}
	if action == automanage.StartOver && n.isMarkedRemoved() {
		n.opts.Stop(fmt.Errorf("%w; at its next start, it joins as a new node", request.ErrLeft))
	}
}

// trackLeave records whether an earlier process began this node's leave. That process may have been killed between
// proposing the leave and storing the decision, which is then the version after the stored one.
func (n *Node) trackLeave(state *ring.State) {
	if self, isMember := state.Member(n.opts.Store.NodeID()); isMember {
		n.wasLeavingAtStart.Store(self.Going == ring.Leaves && state.Change.Applied <= n.versionAtStart+1)
	}
}
