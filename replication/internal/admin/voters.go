package admin

import (
	"context"
	"time"

	"github.com/hengedb/henge/ring"
)

// voterReplaceDelay is how long a voter may be down before another member gets its vote. It outlasts a restart, and is
// short because a cluster that loses three of its five voters within this time needs an operator.
const voterReplaceDelay = 30 * time.Second

// UpdateVoters replaces the voters that are leaving or have been down for voterReplaceDelay, and keeps the voters
// spread over the zones. Only the layout leader acts, and only while a majority of the current voters is up.
func (op *Operator) UpdateVoters(ctx context.Context) error {
	state := op.opts.Agent.ClusterState()
	health := op.opts.Health
	if state == nil || op.layoutLeader(state) != op.self || !state.HasVoterMajority(health.Up) || op.opts.Agent.Alarm() != "" {
		return nil
	}
	failed := func(id ring.NodeID) bool {
		return !health.Up(id) && op.timeSince(health.Node(id).Since) >= voterReplaceDelay
	}
	edit := func(state *ring.State) (*ring.State, error) { return state.WithVoters(health.Up, failed) }
	if next, err := edit(state); next == nil || err != nil {
		return err
	}
	return op.editLayout(ctx, "voters", edit)
}
