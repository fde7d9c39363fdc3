package placement

import (
	"context"
	"errors"
	"fmt"

	"github.com/hengedb/henge/internal/embedded"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// This file interrupts the attempts that are in progress when this node steps aside (see peers.DiskMonitor). They may be
// waiting for its disk, or for a lock whose holder is, and would otherwise do so for as long as their timeout allows.

// ErrSteppedAside makes an interrupted attempt fail over.
var ErrSteppedAside = fmt.Errorf("%w: %w or full, so another replica must coordinate", request.ErrNotReady, storage.ErrStalled)

// UntilStepAside returns the context for a local attempt. Unless no other replica is up, it ends if this node steps aside,
// or has done so since the route was computed.
func (loc *Locator) UntilStepAside(ctx context.Context, t *Route) (context.Context, context.CancelFunc) {
	// The compiler inlines this, so that the cancel function is not allocated.
	ctx, timeout := loc.newAttemptContext(ctx, t)
	return ctx, timeout.Cancel
}

func (loc *Locator) newAttemptContext(ctx context.Context, t *Route) (context.Context, *clock.Timeout) {
	if len(t.Placement.Up) < 2 {
		return ctx, nil
	}
	timeout := clock.NewInterruptible(t.WithReadInterrupt(ctx), t.Placement.Disks.SteppedAside, loc.Clock, t.Params.Timeout)
	return timeout, timeout
}

// WithReadInterrupt returns a context under which an embedded call stops waiting for a read of the disk when this node steps
// aside. Any other request has a sender that fails over by itself, and so need not pay for a goroutine switch per read.
func (t *Route) WithReadInterrupt(ctx context.Context) context.Context {
	if len(t.Placement.Up) < 2 || !embedded.IsCall(ctx) {
		return ctx
	}
	return storage.WithReadInterrupt(ctx, t.Placement.Disks.SteppedAside)
}

// WasInterrupted reports whether an attempt has failed with err because its context, which UntilStepAside has derived from
// ctx, was canceled. A verdict, such as a failed condition, stands.
func WasInterrupted(ctx, attemptCtx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || !errors.Is(attemptCtx.Err(), context.Canceled) {
		return false
	}
	return errors.Is(err, context.Canceled) || request.Retryable(err)
}
