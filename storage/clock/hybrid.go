package clock

import (
	"sync"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// Hybrid is a hybrid logical clock that never goes backwards, even across restarts. Its owner persists an upper bound
// ahead of use. The clock never advances past that bound, and the next process starts from it. If the clock reaches the
// bound, it stops until the owner calls Extend. Hybrid is safe for concurrent use and never blocks.
type Hybrid struct {
	clock Clock
	mu    sync.Mutex
	last  causal.Stamp // the latest hybrid time; callers never see it above the persisted upper bound
	bound causal.Stamp // the persisted upper bound
}

// The clock persists an upper bound on its timestamps, from which it resumes after a restart. The bound is set
// reserveAhead past the wall clock, and is extended when less than minReserve remains. A shorter lead would need more
// fsyncs. A longer one would delay the start after a crash, when a node waits for its wall clock to reach the bound.
const (
	reserveAhead = 2 * time.Second
	minReserve   = time.Second
	// reserveWhenAhead is the lead of the persisted upper bound on timestamps over the hybrid clock, when that clock is
	// ahead of the wall clock. A small lead suffices, because the clock then advances only 1 ms per 65,536 writes. It
	// must be shorter than a restart: each restart makes the clock jump to the bound, so a crash loop would otherwise
	// push it ever further ahead.
	reserveWhenAhead = 100 * time.Millisecond
)

// NewHybrid returns a clock that starts at the given time: the upper bound on timestamps that the previous process
// persisted, or 0 on the first start.
func NewHybrid(c Clock, bound causal.Stamp) *Hybrid {
	return &Hybrid{clock: c, last: bound, bound: bound}
}

// Now returns the current timestamp, which is never below an earlier reading of the clock.
func (h *Hybrid) Now() causal.Stamp {
	wall := causal.StampOf(h.clock.Now())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = max(h.last, wall)
	return min(h.last, h.bound)
}

// IsAtBound reports whether the clock has reached its persisted upper bound. Next then repeats the same timestamp until
// Extend is called.
func (h *Hybrid) IsAtBound() bool {
	wall := causal.StampOf(h.clock.Now())
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(h.last, wall) >= h.bound
}

// Next returns a timestamp for a new write. It is above the given minimum and, until the clock reaches its persisted
// upper bound, above every earlier reading of the clock. The minimum does not advance the clock, so a timestamp from a
// skewed node cannot spread to other keys.
func (h *Hybrid) Next(floor causal.Stamp) causal.Stamp {
	wall := causal.StampOf(h.clock.Now())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = max(h.last.Next(), wall)
	return max(min(h.last, h.bound), floor.Next())
}

// NeedsExtension returns the next upper bound on timestamps, which the caller should persist and pass to Extend. It
// also reports whether that is due, because the clock is close to its current bound. Call it before timestamping a
// write.
func (h *Hybrid) NeedsExtension() (bound causal.Stamp, short bool) {
	wall := h.clock.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	ahead := func(d, whenAhead time.Duration) causal.Stamp {
		return max(causal.StampOf(wall.Add(d)), h.last+causal.StampOf(time.UnixMilli(whenAhead.Milliseconds())))
	}
	return ahead(reserveAhead, reserveWhenAhead), h.bound < ahead(minReserve, reserveWhenAhead/2)
}

// Stop lowers the upper bound to the current timestamp, and returns it. The owner may persist it in place of the earlier
// bound, so that the next process does not start ahead of the wall clock. It must not call Extend afterwards.
func (h *Hybrid) Stop() causal.Stamp {
	wall := causal.StampOf(h.clock.Now())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bound = min(max(h.last, wall), h.bound)
	return h.bound
}

// Extend raises the upper bound on the clock's timestamps. A lower one is ignored. The caller must not rely on a
// timestamp above the old bound until it has persisted the new one.
func (h *Hybrid) Extend(bound causal.Stamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bound = max(h.bound, bound)
}
