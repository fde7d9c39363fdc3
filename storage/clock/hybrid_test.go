package clock

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/storage/causal"
)

func unixMilli(ms int64) time.Time { return time.UnixMilli(ms) }

// newUnboundedHybrid returns a clock whose bound is too far away to matter.
func newUnboundedHybrid(h *manualClock) *Hybrid {
	c := NewHybrid(h, 0)
	c.Extend(causal.StampOf(unixMilli(1 << 40)))
	return c
}

func TestHybrid_MonotonicDespiteWallClock(t *testing.T) {
	h := &manualClock{now: unixMilli(1000)}
	c := newUnboundedHybrid(h)
	last := c.Now()
	if last != causal.StampOf(h.now) {
		t.Errorf("Now is %d, want the wall clock's %d", last, causal.StampOf(h.now))
	}
	for _, wall := range []int64{1000, 1000, 1001, 5, 5, 0, 2000} {
		h.now = unixMilli(wall)
		next := c.Next(0)
		if next <= last {
			t.Errorf("wall clock at %d: Next returned %d after %d", wall, next, last)
		}
		if last = c.Now(); last < next {
			t.Errorf("wall clock at %d: Now is %d, below the last timestamp %d", wall, last, next)
		}
	}
	if last != causal.StampOf(unixMilli(2000)) {
		t.Errorf("clock is at %d, want it to catch up with the wall clock", last)
	}
}

func TestHybrid_FloorDoesNotAdvanceClock(t *testing.T) {
	c := newUnboundedHybrid(&manualClock{now: unixMilli(1000)})
	before := c.Next(0)
	far := causal.StampOf(unixMilli(1 << 45))
	if got := c.Next(far); got != far.Next() {
		t.Errorf("Next(%d) = %d, want the floor's successor", far, got)
	}
	if got := c.Next(0); got <= before || got > before+2 {
		t.Errorf("Next after a far floor is %d, want a timestamp near %d", got, before)
	}
	if got := c.Now(); got >= far {
		t.Errorf("a far floor moved the clock to %d", got)
	}
	if near := c.Now(); c.Next(near-1) <= near {
		t.Error("a floor below the clock lowered a timestamp")
	}
}

func TestHybrid_RequestsBoundEarly(t *testing.T) {
	h := &manualClock{now: unixMilli(100_000)}
	c := NewHybrid(h, 0)
	for _, step := range []struct {
		wall         int64
		short, spent bool
	}{{100_000, true, true}, {100_500, false, false}, {101_000, false, false}, {101_001, true, false}, {102_000, true, true}, {120_000, true, true}} {
		h.now = unixMilli(step.wall)
		bound, short := c.NeedsExtension()
		if want := causal.StampOf(unixMilli(step.wall + 2_000)); bound != want || short != step.short || c.IsAtBound() != step.spent {
			t.Errorf("at %d ms: bound %d, short %v, spent %v; want %d, %v, %v", step.wall, bound, short, c.IsAtBound(), want, step.short, step.spent)
		}
		if step.wall == 100_000 {
			c.Extend(bound)
			c.Extend(1) // a lower bound is ignored
		}
	}
}

// Each process starts at the previous bound, and so ahead of the wall clock. That lead must not accumulate, or a crash
// loop would leave the clock far in the future.
func TestHybrid_CrashLoopDoesNotDrift(t *testing.T) {
	h := &manualClock{now: unixMilli(1_000_000)}
	saved := causal.Stamp(0)
	for range 60 {
		c := NewHybrid(h, saved)
		saved, _ = c.NeedsExtension()
		c.Extend(saved)
		c.Next(0)
		h.now = h.now.Add(time.Second)
	}
	if ahead := NewHybrid(h, saved).Now().Time().Sub(h.now); ahead > reserveAhead {
		t.Errorf("after 60 restarts in a minute the clock is %v ahead of the wall clock", ahead)
	}
}

// restartModel simulates a hybrid clock's owner, which persists a bound, then calls Extend, and may crash at any point.
type restartModel struct {
	wall  manualClock
	clock *Hybrid
	saved causal.Stamp
	last  causal.Stamp // highest timestamp observed
}

// The clock never goes backwards under random wall clock jumps, crashes and clean shutdowns.
func TestHybrid_MonotonicAcrossRestarts(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		d := &restartModel{wall: manualClock{now: unixMilli(1_000_000)}}
		d.clock = NewHybrid(&d.wall, 0)
		d.saved, _ = d.clock.NeedsExtension()
		d.clock.Extend(d.saved) // as a node does before it serves requests
		t.Repeat(map[string]func(*rapid.T){
			// A wall clock of 0 would let the model use a bound of 0, which stands for none. A node extends that first.
			"wall": func(t *rapid.T) { d.wall.now = unixMilli(rapid.Int64Range(1, 2_000_000).Draw(t, "wall")) },
			"now":  func(t *rapid.T) { d.observe(t, d.clock.Now(), 0) },
			"next": func(t *rapid.T) {
				strictly := causal.Stamp(1)
				if d.clock.IsAtBound() {
					strictly = 0
				}
				d.observe(t, d.clock.Next(0), strictly)
			},
			"save": func(*rapid.T) {
				bound, _ := d.clock.NeedsExtension()
				d.saved = max(d.saved, bound)
			},
			"extend": func(*rapid.T) { d.clock.Extend(d.saved) },
			"crash":  func(*rapid.T) { d.clock = NewHybrid(&d.wall, d.saved) },
			"stop": func(t *rapid.T) {
				d.saved = d.clock.Stop()
				d.wall.now = d.wall.now.Add(time.Second)
				d.observe(t, d.clock.Now(), 0)
				d.clock = NewHybrid(&d.wall, d.saved)
			},
		})
	})
}

func (d *restartModel) observe(t *rapid.T, got, more causal.Stamp) {
	if got < d.last+more {
		t.Fatalf("clock returned %d after %d", got, d.last)
	}
	d.last = got
}
