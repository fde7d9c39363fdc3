package admin

import (
	"context"

	"github.com/hengedb/henge/ring"
)

// UpdateAddresses records the addresses of the given gossip peers in the cluster state, if members among them have moved.
// Gossip forgets a member that is down, and its first address may belong to another node by then.
func (op *Operator) UpdateAddresses(ctx context.Context, seen []ring.Peer) error {
	state := op.opts.Agent.ClusterState()
	if state == nil || !op.canLeadEdit(state) {
		return nil
	}

	edit := func(state *ring.State) (*ring.State, error) { return state.WithAddresses(seen) }
	if next, err := edit(state); next == nil || err != nil {
		return err
	}
	return op.editLayout(ctx, "addresses", edit)
}
