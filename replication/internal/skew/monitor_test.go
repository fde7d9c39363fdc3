package skew

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/walltime"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

func TestMedian_NeedsMajorityToOverrule(t *testing.T) {
	for name, tc := range map[string]struct {
		others []time.Duration
		want   time.Duration
	}{
		"no peers":                       {nil, 0},
		"one peer disagrees":             {[]time.Duration{time.Hour}, 0},
		"two peers disagree":             {[]time.Duration{time.Hour, time.Hour + time.Second}, time.Hour},
		"two peers on opposite sides":    {[]time.Duration{time.Hour, -time.Hour}, 0},
		"one of two peers agrees":        {[]time.Duration{time.Hour, time.Second}, time.Second},
		"half of the nodes disagree":     {[]time.Duration{time.Hour, time.Hour, time.Second}, time.Second},
		"three of four peers are behind": {[]time.Duration{-time.Hour, -time.Hour, -2 * time.Hour, 0}, -time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			if got := median(append(tc.others, 0)); got != tc.want {
				t.Errorf("median of %v and the local clock = %v, want %v", tc.others, got, tc.want)
			}
		})
	}
}

// All nodes compute the same cluster time, although the first node's clock is five seconds ahead.
func TestClusterTime_SameOnAllNodes(t *testing.T) {
	for name, walls := range map[string][]time.Duration{
		"two":   {5 * time.Second, 0},
		"three": {5 * time.Second, 0, 0},
		"four":  {5 * time.Second, 0, 0, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			for i, local := range walls {
				m := &Monitor{opts: Options{Clock: clock.System{}}, samples: make(map[ring.NodeID]clockSample)}
				for j, other := range walls {
					if i != j {
						m.samples[ring.NodeID(j+1)] = clockSample{at: time.Now(), offset: other - local}
					}
				}
				if got := local + m.medianOffset(time.Now()).offset; got != 0 {
					t.Errorf("cluster time on node %d is off by %v", i, got)
				}
			}
		})
	}
}

func TestClusterTime_StableAcrossClockStep(t *testing.T) {
	for name, tc := range map[string]struct{ offset, step, slept, want, wantCertain int64 }{
		"no step":                       {5, 0, 0, 5, 5},
		"slow clock corrected":          {5, 5, 0, 5, 0}, // indistinguishable from a suspend unless suspend time is known
		"fast clock corrected":          {-5, -5, 0, 0, 0},
		"correct clock stepped back":    {0, -5, 0, 5, 5},
		"correct clock stepped forward": {0, 3600, 0, 0, -3600}, // likewise
		"suspended for an hour":         {0, 3600, 3600, 0, 0},
		"fast clock, suspended":         {-5, 3600, 3600, -5, -5},
		"slow clock, suspended":         {5, 4, 4, 5, 5},
		"suspended and stepped forward": {0, 3605, 3600, 0, -5},
	} {
		t.Run(name, func(t *testing.T) {
			now, seconds := time.Now(), func(n int64) time.Duration { return time.Duration(n) * time.Second }
			for c, want := range map[clock.Clock]int64{nil: tc.want, newSuspendAwareClock(seconds(tc.slept)): tc.wantCertain} {
				m := &Monitor{opts: Options{Clock: c}, Worker: background.NewWorker(background.WorkerOptions{Clock: clock.System{}})}
				m.cluster.Store(&clusterOffset{offset: seconds(tc.offset), at: now})
				if got := m.ClusterOffset(walltime.Set(now.Add(time.Second), seconds(tc.step))); got != seconds(want) {
					t.Errorf("cluster offset = %v, want %v (suspend time known: %v)", got, seconds(want), c != nil)
				}
			}
		})
	}
}

// A wrong clock step is outvoted immediately, even though only one peer has been sampled since.
func TestClusterTime_BadStepOutvotedImmediately(t *testing.T) {
	for _, by := range []time.Duration{-7 * time.Second, 7 * time.Second} {
		before := time.Now()
		now := walltime.Set(before.Add(time.Second), by)
		m := &Monitor{opts: Options{Clock: newSuspendAwareClock(0)}, samples: map[ring.NodeID]clockSample{1: {at: now, offset: -by}, 2: {at: before}, 3: {at: before}, 4: {at: before}}}
		if got := m.medianOffset(now).offset; got != -by {
			t.Errorf("after a step of %v, cluster offset = %v, want %v", by, got, -by)
		}
	}
}

// In a large cluster most samples come from earlier rounds, so they must be corrected for a local clock step.
func TestClusterTime_OldSamplesAdjustedForStep(t *testing.T) {
	now := time.Now()
	m := &Monitor{samples: make(map[ring.NodeID]clockSample)}
	for i := range 50 {
		m.samples[ring.NodeID(i+1)] = clockSample{at: now, offset: -5 * time.Second}
	}
	now = walltime.Set(now.Add(time.Second), -5*time.Second)
	for i := range maxProbesPerRound {
		m.samples[ring.NodeID(i+1)] = clockSample{at: now}
	}
	if got := m.medianOffset(now).offset; got != 0 {
		t.Errorf("cluster offset after the clock was corrected = %v, want 0", got)
	}
}

// Synchronized clocks get an offset of 0 at any network latency, so that replicas expire a value at the same moment.
func TestEstimateOffset_IgnoresRoundTrip(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	for name, tc := range map[string]struct{ peerMillis, rtt, want int64 }{
		"slow request":           {0, 0, 0},
		"slow response":          {-1, 200, 0},
		"peer ahead":             {-200, 200, 0},
		"peer behind":            {4900, 200, 5000},
		"a clock that is behind": {-5100, 200, -5000},
	} {
		got := estimateOffset(now.UnixMilli()+tc.peerMillis, now, time.Duration(tc.rtt)*time.Millisecond)
		if want := time.Duration(tc.want) * time.Millisecond; got != want {
			t.Errorf("%s: offset = %v, want %v", name, got, want)
		}
	}
}

// fakeCluster has three peers whose clocks are five seconds ahead. The first never responds.
type fakeCluster struct{ background.Node }

func (fakeCluster) Up(ring.NodeID) bool { return true }
func (fakeCluster) ClusterState() *ring.State {
	return &ring.State{Members: []ring.Member{{ID: 1}, {ID: 2}, {ID: 3}}}
}

func (fakeCluster) FetchWallTime(ctx context.Context, id ring.NodeID) (int64, error) {
	if id == 1 {
		<-ctx.Done()
		return 0, context.Cause(ctx)
	}
	return time.Now().Add(5 * time.Second).UnixMilli(), nil
}

// A starting node adopts cluster time as soon as some peers respond, without waiting for the whole round.
func TestMonitor_UnresponsivePeerDoesNotDelayClusterTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(Options{Self: 9, Cluster: fakeCluster{}, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)})
		m.Start()
		defer m.Close()
		synctest.Wait() // virtual time does not advance
		if got := m.ClusterOffset(time.Now()); got != 5*time.Second {
			t.Errorf("cluster offset = %v, want 5s", got)
		}
	})
}

// In a large cluster, the first rounds of all members together probe each member equally often.
func TestMonitor_ProbesAreSpread(t *testing.T) {
	state, probes := &ring.State{}, make(map[ring.NodeID]int)
	for id := range ring.NodeID(50) {
		state.Members = append(state.Members, ring.Member{ID: id + 1})
	}
	for _, self := range state.Members {
		m := &Monitor{opts: Options{Self: self.ID, Cluster: fakeCluster{}}}
		for _, id := range m.nextMembers(state) {
			probes[id]++
		}
	}
	for _, m := range state.Members {
		if probes[m.ID] != maxProbesPerRound {
			t.Errorf("member %s is probed %d times, want %d", m.ID, probes[m.ID], maxProbesPerRound)
		}
	}
}

// The clocks of former members do not count, although their samples have not expired.
func TestMonitor_ForgetsFormerMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(Options{Self: 1, Cluster: fakeCluster{}, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler)})
		m.samples[4] = clockSample{at: time.Now()}
		m.Start()
		defer m.Close()

		synctest.Wait()
		if got := m.ClusterOffset(time.Now()); got != 5*time.Second {
			t.Errorf("cluster offset = %v, want 5s", got)
		}
	})
}

// One wrong clock never determines a confirmed cluster time, whether it is this node's or a peer's.
func TestMonitor_ConfirmsClusterTime(t *testing.T) {
	for name, tc := range map[string]struct {
		peers []time.Duration
		want  bool
	}{
		"no peer is measured": {nil, false},
		"one peer agrees":     {[]time.Duration{time.Second}, true},
		"one peer is ahead":   {[]time.Duration{48 * time.Hour}, false},
		"one peer is behind":  {[]time.Duration{-48 * time.Hour}, false},
		"two peers overrule":  {[]time.Duration{48 * time.Hour, 48 * time.Hour}, true},
	} {
		m := NewMonitor(Options{Self: 9, Cluster: fakeCluster{}, Clock: clock.System{}})
		for i, offset := range tc.peers {
			m.samples[ring.NodeID(i+1)] = clockSample{at: time.Now(), offset: offset}
		}
		m.updateClusterTime()

		if got := m.IsClusterTimeConfirmed(); got != tc.want {
			t.Errorf("%s: confirmed is %v, want %v", name, got, tc.want)
		}
	}
}

// A reading never has a jump in its time but not in its Jumps, or the reverse. A write would otherwise miss its deadline
// at once, or outlive it.
func TestMonitor_ReadDuringJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(Options{Clock: clock.System{}})
		now := time.Now() // virtual time does not advance

		// The peers' clocks alternate between an hour ahead and correct, and end up ahead.
		var isDone atomic.Bool
		go func() {
			defer isDone.Store(true)
			for i := range 100_000 {
				sample := clockSample{at: now, offset: time.Duration(i%2) * time.Hour}
				m.samples[1], m.samples[2] = sample, sample
				m.updateClusterTime()
			}
		}()

		mismatches := 0
		for !isDone.Load() {
			if r := m.Read(); r.Time.Sub(now) != r.Jumps {
				mismatches++
			}
		}
		if jumps := m.Read().Jumps; mismatches > 0 || jumps != time.Hour {
			t.Errorf("%d readings were inconsistent, and the net jump is %v; want 0 and 1h", mismatches, jumps)
		}
	})
}
