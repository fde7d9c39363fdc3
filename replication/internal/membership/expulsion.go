package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// metaExpelled is the metadata key that records the version of the cluster state that expelled this node. A separate
// record is needed because an expelled node cannot fetch that cluster state: its peers reject its connections.
const metaExpelled = "expelled"

// loadExpulsion makes the node reject client requests if it was expelled from the cluster before this start. The
// expulsion is ignored once the node has a newer cluster state that does not expel it, because a layout change can be
// reverted.
func (n *Node) loadExpulsion() error {
	raw, err := n.opts.Store.Meta.Read(metaExpelled)
	if err != nil {
		return err
	}
	if raw != nil {
		if err := json.Unmarshal(raw, &n.expelledBy); err != nil {
			return fmt.Errorf("decode stored expulsion record: %w", err)
		}
	}
	if state := n.Agent.ClusterState(); state != nil && state.IsExpelled(n.opts.Store.NodeID()) {
		n.expelledBy = state.Name()
	} else if state != nil && n.expelledBy.Compare(state.Name()) < 0 {
		n.expelledBy = ring.Name{}
	}
	if !n.expelledBy.IsZero() {
		n.parts.Gate.Shut(n.errExpelled())
		n.opts.Logger.Warn("node is not ready", slog.String("reason", n.errExpelled().Error()))
	}
	return nil
}

// handleExpulsion is called when a peer rejects this node's handshake because this node has been expelled. It persists
// the expulsion and stops the node, unless the peer belongs to another cluster or the expulsion predates our cluster
// state. If the peer says so, the node starts over at its next start.
func (n *Node) handleExpulsion(from rpc.Hello) {
	state := n.Agent.ClusterState()
	if state != nil && (from.Cluster != state.Cluster || from.Expelled.Compare(state.Name()) < 0) {
		return
	}
	raw, err := json.Marshal(from.Expelled)
	if err == nil {
		err = n.opts.Store.Meta.Save(n.opts.Ctx, metaExpelled, raw)
	}
	if err != nil && n.opts.Ctx.Err() == nil {
		err = fmt.Errorf("cannot persist expulsion record: %w", err)
	}

	// After a forced layout, this node may have the only copy of many writes, so an operator must decide.
	isSameEra := state == nil || state.Era == from.Expelled.Era
	if !from.Rejoin || !isSameEra || err != nil {
		n.opts.Stop(errors.Join(n.errExpelled(), err))
		return
	}
	if err := n.markRemoved(from.Cluster, from.Expelled.Version); err != nil {
		n.opts.Stop(errors.Join(n.errExpelled(), err))
		return
	}
	n.opts.Stop(fmt.Errorf("%w; the setting auto_manage does both at its next start", request.ErrExpelled))
}

func (n *Node) errExpelled() error {
	return fmt.Errorf("%w (id %s); keep the old directory until you are sure that you do not need its data", request.ErrExpelled, n.opts.Store.NodeID())
}
