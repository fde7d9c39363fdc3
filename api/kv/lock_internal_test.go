//go:build long

package kv

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/api/internal/lock"
)

// A process that resumes from a pause sees that its lease has ended, even if no timer has fired yet.
func TestLease_ExpiresWithoutTimer(t *testing.T) {
	lease := &Lease{lock: lock.Lock{TTL: time.Minute}}
	lease.ctx, lease.cancel = context.WithCancelCause(t.Context())
	ctx := lease.Context()
	lease.extend(time.Now().Add(-2 * time.Minute))
	if ctx.Err() == nil || !errors.Is(context.Cause(ctx), ErrLost) {
		t.Errorf("the context has the error %v and the cause %v, want ErrLost", ctx.Err(), context.Cause(ctx))
	}
}
