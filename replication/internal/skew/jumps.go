package skew

import (
	"sync"
	"time"
)

// jumpWindow is the least time for which a jump of the cluster time is remembered. It covers the history of a
// linearizable key, and sampleTTL, within which all nodes follow the jump.
const jumpWindow = time.Minute

// minStepBack is the smallest backward jump that counts as a step of the clocks. A sample errs by at most half of
// probeTimeout, so two samples of a steady clock differ by less.
const minStepBack = probeTimeout

// jumpTracker compares the cluster time with the local monotonic clock. It keeps the lowest offset between the two in
// the current and in the previous window.
type jumpTracker struct {
	started time.Time

	mu                     sync.Mutex
	windowStart            time.Duration // since started
	lowest, previousLowest time.Duration
	latest                 time.Duration
	steppedBackAt          time.Time // when the latest step back was noticed
}

// observe records the cluster time's offset from the local wall clock, and returns the result of Monitor.RecentJump.
func (t *jumpTracker) observe(now time.Time, clusterOffset time.Duration) time.Duration {
	uptime := now.Sub(t.started)
	offset := wallClockDrift(t.started, now) + clusterOffset

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.latest-offset > minStepBack {
		t.steppedBackAt = now
	}
	t.latest = offset

	if uptime-t.windowStart >= jumpWindow {
		t.windowStart = uptime
		t.previousLowest = t.lowest
		t.lowest = offset
	}
	t.lowest = min(t.lowest, offset)
	return offset - min(t.lowest, t.previousLowest)
}

// RecentJump returns how far the cluster time has jumped ahead in the last minute or two, or since this node started.
// Unlike Reading.Jumps, it includes steps of the local clock, and ignores backward ones.
func (m *Monitor) RecentJump() time.Duration {
	now := m.opts.Clock.Now()
	return m.recentJumps.observe(now, m.ClusterOffset(now))
}

// HasSteppedBackSince reports whether the cluster time has jumped back since the given reading of the local clock. A
// deadline from before such a step may be in the future again, although its sender has seen it pass.
func (m *Monitor) HasSteppedBackSince(since time.Time) bool {
	now := m.opts.Clock.Now()
	t := &m.recentJumps
	t.observe(now, m.ClusterOffset(now))

	t.mu.Lock()
	defer t.mu.Unlock()
	return t.steppedBackAt.After(since)
}

// MayPeersLagStepBack reports whether the cluster time has jumped back so recently that other nodes may not have measured
// that yet. Until they have, they consider deadlines as passed that are still ahead here.
func (m *Monitor) MayPeersLagStepBack() bool {
	const maxLag = probeTimeout + probeInterval + probeTimeout // a round of probes that is lost, and the next one
	return m.HasSteppedBackSince(m.opts.Clock.Now().Add(-maxLag))
}

// EarliestWithin returns a lower bound on the cluster time during the last period, which must be less than a minute.
// Anything with an earlier timestamp is really that old, even if all clocks have been stepped. The result is the zero
// time until the node has run for that long.
func (m *Monitor) EarliestWithin(period time.Duration) time.Time {
	if m.opts.Clock.Now().Sub(m.recentJumps.started) < period {
		return time.Time{}
	}
	return m.Now().Add(-period - m.RecentJump())
}
