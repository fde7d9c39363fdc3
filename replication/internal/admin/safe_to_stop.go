package admin

import (
	"context"

	"github.com/hengedb/henge/internal/diagnosis"
)

// CheckSafeToStop collects the status of all members, and returns nil if this node may be switched off now.
func (op *Operator) CheckSafeToStop(ctx context.Context) error {
	view, err := op.View(ctx)
	if err != nil {
		return err
	}
	return diagnosis.CheckSafeToStop(op.diagnosisFacts(op.opts.Agent.ClusterState(), view.Nodes), op.self)
}
