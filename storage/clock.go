package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
	"github.com/hengedb/henge/storage/internal/disk"
)

// Clock is the store's hybrid logical clock. It persists an upper bound ahead of the timestamps that it issues and
// resumes from that bound, so timestamps never go backwards across a restart.
type Clock struct {
	engine *engine
	meta   *Meta
	hybrid *clock.Hybrid

	mu         sync.Mutex       // guards the fields below
	extending  *boundWrite      // nil if no write of the upper bound is in progress
	writeTimes [2]time.Duration // how long the last two such writes took
}

// boundWrite is an attempt to persist the clock's upper bound.
type boundWrite struct {
	began time.Time
	done  chan struct{}
}

// Now returns the current hybrid time. It is monotonic, even across restarts. The clock of an idle store stops, so the
// result can be far in the past; see Time and Await.
func (c *Clock) Now() causal.Stamp {
	now := c.hybrid.Now()
	if _, short := c.hybrid.NeedsExtension(); short && c.engine.gate.enter() {
		c.extendBound()
		c.engine.gate.leave()
	}
	return now
}

// Time returns the later of Now and the wall clock, which keeps advancing while the store is idle. It is for ages and
// for comparisons with other clocks. It must not date a write, because it can go backwards after a restart.
func (c *Clock) Time() time.Time {
	return max(c.Now(), causal.StampOf(c.engine.opts.Clock.Now())).Time()
}

// open starts the clock at the persisted upper bound and extends the bound.
func (c *Clock) open(ctx context.Context) error {
	saved, err := c.meta.getUint64(metaClock)
	if err != nil {
		return err
	}
	c.hybrid = clock.NewHybrid(c.engine.opts.Clock, causal.Stamp(saved))
	return c.saveBound(ctx, 0)
}

// Await blocks until the hybrid clock is current. A clock that has reached its persisted upper bound stops until a
// higher bound is durable, so call Await before taking a timestamp from Now.
func (c *Clock) Await(ctx context.Context) error { return c.AwaitWithin(ctx, math.MaxInt64) }

// AwaitWithin is like Await, but returns ErrStalled once the fsync of the bound has taken longer than limit, including
// the time before the call.
func (c *Clock) AwaitWithin(ctx context.Context, limit time.Duration) error {
	if !c.hybrid.IsAtBound() {
		return nil
	}
	if err := c.engine.enter(); err != nil {
		return err
	}
	defer c.engine.gate.leave()

	if c.engine.space.State().Level == disk.SpaceFull {
		limit = min(limit, fullDiskTimeout)
	}

	// Count the limit from the start of the fsync, so that callers fail at once on a disk that has long been stalled.
	began := c.extendBound().began
	wait := ctx
	if limit < math.MaxInt64 {
		var cancel context.CancelFunc
		wait, cancel = clock.WithTimeout(ctx, c.engine.opts.Clock, limit-c.engine.opts.Clock.Now().Sub(began))
		defer cancel()
	}
	err := c.ensureHeadroom(wait)
	if err == nil {
		return nil
	}

	// The bound is not durable, so find the most specific cause.
	if errors.Is(err, context.DeadlineExceeded) {
		if ctx.Err() == nil {
			err = ErrStalled
		}
		err = fmt.Errorf("%w: a WAL fsync has been running for %v", err, c.engine.opts.Clock.Now().Sub(began).Round(time.Millisecond))
	}
	if st := c.engine.space.State(); st.Level == disk.SpaceFull {
		return fmt.Errorf("%w: cannot persist hybrid clock upper bound with %d bytes free: %w", ErrFull, st.Free, err)
	}
	return err
}

// fullDiskTimeout bounds Await on a full disk, where the bound may not be written until an operator frees space.
const fullDiskTimeout = time.Second

// ensureHeadroom waits until the hybrid clock is below its persisted upper bound, so that it can issue timestamps.
// Writers call it before they take the key lock, so that nobody waits for an fsync while holding it. The bound is
// normally extended in the background well ahead of time; callers block only after the wall clock has jumped. The
// caller must have called engine.enter.
func (c *Clock) ensureHeadroom(ctx context.Context) error {
	if _, short := c.hybrid.NeedsExtension(); !short {
		return nil
	}

	for c.hybrid.IsAtBound() {
		select {
		case <-c.extendBound().done:
		case <-c.engine.fault.Done():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := c.engine.fault.Err(); err != nil {
			return err
		}
	}

	// The clock is near its bound but can still advance, so do not wait for this write.
	c.extendBound()
	return nil
}

// extendBound starts to persist a higher upper bound for the hybrid clock's timestamps, unless that is already in
// progress. The caller must have called engine.enter.
func (c *Clock) extendBound() *boundWrite {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extending != nil {
		return c.extending
	}

	w := &boundWrite{began: c.engine.opts.Clock.Now(), done: make(chan struct{})}
	c.extending = w
	lead := min(slowDiskLeadFactor*min(c.writeTimes[0], c.writeTimes[1]), maxBoundLead)
	minBound := causal.StampOf(w.began.Add(lead))

	// The write outlives the caller, so it registers as in flight by itself.
	c.engine.gate.retain()
	go func() {
		defer c.engine.gate.leave()
		if err := c.saveBound(context.Background(), minBound); err != nil {
			c.engine.log.Warn("cannot persist hybrid clock upper bound", err)
		}

		c.mu.Lock()
		defer c.mu.Unlock()
		c.extending = nil
		c.writeTimes = [2]time.Duration{c.engine.opts.Clock.Now().Sub(w.began), c.writeTimes[0]}
		close(w.done)
	}()
	return w
}

// On a disk whose fsync takes longer than the hybrid clock's usual lead, every bound would have passed by the time it
// is durable, and no write could ever proceed. The lead is therefore at least a multiple of the faster of the last two
// writes of the bound, so that a single stall does not raise it. A restart on such a disk takes longer than the lead.
const (
	slowDiskLeadFactor = 3           // a write may wait for the fsync in progress, and then for its own
	maxBoundLead       = time.Minute // the longest request timeout
)

// saveBound persists a new upper bound for the hybrid clock's timestamps, and lets the clock advance to it only after
// the fsync.
func (c *Clock) saveBound(ctx context.Context, minBound causal.Stamp) error {
	bound, _ := c.hybrid.NeedsExtension()
	bound = max(bound, minBound)
	if err := c.meta.putUint64(ctx, metaClock, uint64(bound)); err != nil {
		return err
	}
	c.hybrid.Extend(bound)
	return nil
}
