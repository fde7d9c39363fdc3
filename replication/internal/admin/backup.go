package admin

import (
	"context"
	"time"

	"github.com/hengedb/henge/ring"
)

// RecordBackup stores in the cluster state when the last complete backup began.
func (op *Operator) RecordBackup(ctx context.Context, began time.Time) error {
	_, err := op.proposeEdit(ctx, func(state *ring.State) (*ring.State, error) {
		return state.WithBackup(began, op.opts.Clock.Now())
	})
	return err
}
