package admin

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
)

// joinClockTimeout bounds reading the clocks of the nodes that a layout change adds. It is well below editTimeout.
const joinClockTimeout = 2 * time.Second

var errClockBehind = errors.New("the clock is behind this node's by more than skew_ms; synchronize the clocks")

// restartLogsIfSkewed returns next, the successor of state, with new change logs if it adds a member whose clock may be
// behind ours by more than feeds allow for.
//
// A feed estimates its position in a new member's log from the clocks of the members that its cursor lists. If those
// were too far ahead, it would skip that member's first writes and their copies. A consumer cannot detect this once the
// member has left again, so all earlier cursors must become invalid when it joins.
func (op *Operator) restartLogsIfSkewed(ctx context.Context, state, next *ring.State) (*ring.State, error) {
	if !slices.ContainsFunc(next.Buckets, func(b ring.Bucket) bool { return b.Changes != 0 }) {
		return next, nil
	}
	ctx, cancel := op.withTimeout(ctx, joinClockTimeout)
	defer cancel()

	// Positions come from the hybrid clock, which stays ahead after a wall clock has been corrected.
	earliest := op.opts.Store.Clock.Time().Add(-next.Settings.FeedSkew())
	for _, m := range next.Members {
		if state.IsMember(m.ID) {
			continue
		}
		wallMillis, err := op.opts.Peers.FetchWallTime(ctx, m.ID)
		if err == nil && wallMillis >= earliest.UnixMilli() {
			continue
		}

		cause := cmp.Or(err, errClockBehind)
		op.opts.Logger.Warn("change feeds will reset because of a new member's clock", slog.String("member", m.Name), slog.Any("error", cause))

		restarted := next.Clone()
		for i, b := range restarted.Buckets {
			if b.Changes != 0 {
				restarted.Buckets[i].Changes = next.Version
			}
		}
		return restarted.Seal()
	}
	return next, nil
}
