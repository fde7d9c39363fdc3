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
// resumes from that bound after a restart. A clean shutdown lowers the bound to the time at which the clock has stopped.
//
// The bound has no fsync of its own. It is written to the WAL ahead of the write that needs it, and that write's fsync
// makes both durable. A crash therefore never leaves a write in this store without its bound. A timestamp that the
// durable bound covers is called durable: the clock never returns below it.
type Clock struct {
	engine  *engine
	commits *Committer
	meta    *Meta
	hybrid  *clock.Hybrid // advances up to the written bound, which may not be durable yet

	mu        sync.Mutex
	extending *boundWrite // nil if no write of the upper bound is in progress
}

// boundWrite is an attempt to write the clock's upper bound to the WAL.
type boundWrite struct {
	began time.Time
	done  chan struct{}
	err   error // valid once done is closed
}

// NoStallLimit makes a method of Clock wait for the disk until its context ends.
const NoStallLimit time.Duration = math.MaxInt64

// open starts the clock at the persisted upper bound and extends the bound.
func (c *Clock) open(ctx context.Context) error {
	saved, err := c.meta.getUint64(metaClock)
	if err != nil {
		return err
	}
	c.hybrid = clock.NewHybrid(c.engine.opts.Clock, causal.Stamp(saved))
	c.engine.stopClock = c.hybrid.Stop

	bound, _ := c.hybrid.NeedsExtension()
	if err := c.writeBound(bound); err != nil {
		return err
	}
	return c.commits.waitForSync(ctx, c.commits.joinBoundSync(bound))
}

// Now returns the latest durable timestamp, so it is monotonic even across restarts. The clock of an idle store stops,
// so the result can be far in the past; see Time, Await and Reserve.
func (c *Clock) Now() causal.Stamp { return min(c.hybrid.Now(), c.commits.durableBound()) }

// Time returns the later of the hybrid clock and the wall clock, which keeps advancing while the store is idle. It is
// for ages and for comparisons with other clocks. It must not date a write, because it can go backwards after a restart.
func (c *Clock) Time() time.Time {
	return max(c.hybrid.Now(), causal.StampOf(c.engine.opts.Clock.Now())).Time()
}

// IsDurable reports whether a crash can no longer take the clock below stamp.
func (c *Clock) IsDurable(stamp causal.Stamp) bool { return stamp <= c.commits.durableBound() }

// isCurrent reports whether Now is the current time.
func (c *Clock) isCurrent() bool { return c.hybrid.Now() < c.commits.durableBound() }

// IsStalled reports whether Now has stopped, and the fsync in progress has taken longer than limit.
func (c *Clock) IsStalled(limit time.Duration) bool {
	return !c.isCurrent() && c.commits.syncs.runningTime() > limit
}

// Reserve returns the current time without waiting for an fsync. The result is durable once a write that begins after
// the call is. A node must not acknowledge a write with that timestamp any earlier; see AwaitDurable. Reserve returns
// ErrStalled if the WAL has not accepted the bound within limit.
func (c *Clock) Reserve(ctx context.Context, limit time.Duration) (causal.Stamp, error) {
	if c.hybrid.IsAtBound() {
		if err := c.engine.enter(); err != nil {
			return 0, err
		}
		defer c.engine.gate.leave()

		if err := c.ensureHeadroom(ctx, limit); err != nil {
			return 0, err
		}
	}
	return c.hybrid.Now(), nil
}

// Await blocks until Now is past the time of the call, which takes an fsync if the store has been idle.
func (c *Clock) Await(ctx context.Context) error { return c.AwaitWithin(ctx, NoStallLimit) }

// AwaitWithin is like Await, but returns ErrStalled once an fsync has taken longer than limit. That includes the time
// before the call, so that callers fail at once on a disk that has long been stalled.
func (c *Clock) AwaitWithin(ctx context.Context, limit time.Duration) error {
	if c.isCurrent() {
		return nil
	}
	now, err := c.Reserve(ctx, limit)
	if err != nil {
		return err
	}
	return c.awaitSync(ctx, now.Next(), c.commits.syncs.runningTime(), limit)
}

// AwaitDurable blocks until a timestamp from Reserve or Tx.Now is durable. It returns ErrStalled after limit.
func (c *Clock) AwaitDurable(ctx context.Context, stamp causal.Stamp, limit time.Duration) error {
	if c.IsDurable(stamp) {
		return nil
	}
	return c.awaitSync(ctx, stamp, 0, limit)
}

// awaitSync waits for the first fsync that makes stamp durable. elapsed counts towards limit.
func (c *Clock) awaitSync(ctx context.Context, stamp causal.Stamp, elapsed, limit time.Duration) error {
	if err := c.engine.enter(); err != nil {
		return err
	}
	defer c.engine.gate.leave()

	group := c.commits.joinBoundSync(stamp)
	if err := c.awaitDisk(ctx, group.done, elapsed, limit); err != nil {
		return err
	}
	return group.err
}

// fullDiskTimeout bounds the waits on a full disk, where the bound may not be written until an operator frees space.
const fullDiskTimeout = time.Second

// awaitDisk waits for the end of a WAL operation, which has already taken the time elapsed.
func (c *Clock) awaitDisk(ctx context.Context, done <-chan struct{}, elapsed, limit time.Duration) error {
	if c.engine.space.State().Level == disk.SpaceFull {
		limit = min(limit, fullDiskTimeout)
	}
	var expired <-chan struct{}
	if limit != NoStallLimit {
		var stop func() bool
		expired, stop = c.engine.newTimer(limit - elapsed)
		defer stop()
	}

	began := time.Now().Add(-elapsed)
	err := ErrStalled
	select {
	case <-done:
		return nil
	case <-c.engine.fault.Done():
		return c.engine.fault.Err()
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-expired:
	}

	// The bound is not durable, so find the most specific cause.
	if errors.Is(err, ErrStalled) || errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: a WAL fsync has been running for %v", err, time.Since(began).Round(time.Millisecond))
	}
	if st := c.engine.space.State(); st.Level == disk.SpaceFull {
		return fmt.Errorf("%w: cannot persist hybrid clock upper bound with %d bytes free: %w", ErrFull, st.Free, err)
	}
	return err
}

// ensureHeadroom writes a higher upper bound to the WAL if the hybrid clock is near the last one. Writers call it before
// they take the key lock, so that their own fsync covers the bound. The caller must have called engine.enter.
func (c *Clock) ensureHeadroom(ctx context.Context, limit time.Duration) error {
	for {
		bound, short := c.hybrid.NeedsExtension()
		if !short {
			return nil
		}

		w := c.extendBound(bound)
		if err := c.awaitDisk(ctx, w.done, time.Since(w.began), limit); err != nil {
			return err
		}
		if w.err != nil || !c.hybrid.IsAtBound() {
			return w.err
		}
	}
}

// extendBound starts to write a higher upper bound, unless that is already in progress. It uses another goroutine,
// because Pebble's Apply cannot be cancelled. The caller must have called engine.enter.
func (c *Clock) extendBound(bound causal.Stamp) *boundWrite {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.extending != nil {
		return c.extending
	}

	w := &boundWrite{began: time.Now(), done: make(chan struct{})}
	c.extending = w
	lead := min(slowDiskLeadFactor*c.commits.syncs.recentDuration(), maxBoundLead)
	bound = max(bound, causal.StampOf(c.engine.opts.Clock.Now().Add(lead)))

	// The write outlives the caller, so it registers as in flight by itself.
	c.engine.gate.retain()
	go func() {
		defer c.engine.gate.leave()
		w.err = c.writeBound(bound)

		c.mu.Lock()
		defer c.mu.Unlock()
		c.extending = nil
		close(w.done)
	}()
	return w
}

// On a disk whose fsync takes longer than the hybrid clock's usual lead, every bound would have passed by the time it
// is durable, and every write that the node coordinates would wait for that disk. The lead is therefore at least a
// multiple of the duration of an fsync. A restart on such a disk takes longer than the lead.
const (
	slowDiskLeadFactor = 3           // a write may wait for the fsync in progress, and then for its own
	maxBoundLead       = time.Minute // the longest request timeout
)

// writeBound writes a new upper bound to the WAL, and then lets the clock advance to it, so that the bound precedes
// every write that it covers. Calls must not overlap.
func (c *Clock) writeBound(bound causal.Stamp) error {
	if uint64(bound) <= c.commits.writtenBound.Load() { // another writer has got ahead of the caller
		return nil
	}
	if err := c.meta.putUnsynced(metaClock, uint64(bound)); err != nil {
		return fmt.Errorf("persist hybrid clock upper bound: %w", err)
	}
	c.commits.writtenBound.Store(uint64(bound))
	c.hybrid.Extend(bound)
	return nil
}
