package admin

import (
	"context"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Operator is importable as replication.Operator, so it keeps the methods of earlier releases.

// Deprecated: Use ManageMembers.
func (op *Operator) AutoJoin(ctx context.Context, seen []ring.Peer) error {
	return op.ManageMembers(ctx, seen)
}

// Deprecated: Use ManageMembers.
func (op *Operator) AutoRemove(ctx context.Context, seen []ring.Peer) error {
	return op.ManageMembers(ctx, seen)
}

// Deprecated: Use DecommissionWith.
func (op *Operator) Decommission(ctx context.Context) error {
	return op.DecommissionWith(ctx, request.LeaveOptions{})
}
