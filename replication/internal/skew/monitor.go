package skew

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is the view of the cluster that a Monitor needs.
type Cluster interface {
	background.Node
	// FetchWallTime returns another node's wall clock time, in Unix milliseconds.
	FetchWallTime(ctx context.Context, id ring.NodeID) (int64, error)
}

// Options configure a Monitor. All fields are required.
type Options struct {
	Self    ring.NodeID
	Cluster Cluster
	Clock   clock.Clock
	Logger  *slog.Logger
}

const (
	// probeInterval is the time between two rounds of clock probes.
	probeInterval = 5 * time.Second
	// sampleTTL is how long a measurement of a peer's clock stays valid. It spans several probe rounds, so that one
	// lost probe has no effect.
	sampleTTL = 4 * probeInterval
	// probeTimeout bounds reading one peer's clock. It is short because a probe round that waits for an unresponsive
	// node delays probing a node that has just come up. A starting node must learn its peers' clocks quickly: until
	// then it sets request deadlines by its own clock, and peers may reject them as already expired.
	probeTimeout = 500 * time.Millisecond
	// maxProbesPerRound limits how many members' clocks are probed per round. Larger clusters are covered in rotation.
	maxProbesPerRound = 16
)

// Monitor measures the offsets between this node's wall clock and those of its peers.
type Monitor struct {
	*background.Worker
	opts         Options
	nextMember   int           // where in the rotation the next probe round starts
	lastRound    time.Time     // when the last probe round started
	loggedSkewed []ring.NodeID // the nodes whose clocks were last logged as skewed

	cluster atomic.Pointer[clusterOffset] // offset of the members' median clock from ours; never nil

	recentJumps jumpTracker

	updateMu sync.Mutex // serializes updates of the field cluster

	mu      sync.Mutex // guards samples
	samples map[ring.NodeID]clockSample
}

// clockSample is how far a peer's wall clock was ahead of ours at a given time.
type clockSample struct {
	at     time.Time
	offset time.Duration
	slept  time.Duration // this machine's total suspend time when the sample was taken, if known
}

// clusterOffset is how far the median wall clock was ahead of ours at a given time.
type clusterOffset struct {
	offset time.Duration
	at     time.Time     // zero if no peer's clock is known
	slept  time.Duration // this machine's total suspend time when the offset was computed, if known
	jumps  time.Duration // Reading.Jumps, which must change atomically with the offset
}

// Reading is a reading of the cluster time, the median of the members' wall clocks.
type Reading struct {
	Time time.Time

	// Jumps is the net amount by which Time has jumped because peers' clocks were measured again. Such a jump is not
	// elapsed time, so callers shift a pending deadline by the change in this value.
	Jumps time.Duration
}

// NewMonitor returns a Monitor. Call Start to begin probing.
func NewMonitor(opts Options) *Monitor {
	m := &Monitor{opts: opts, samples: make(map[ring.NodeID]clockSample), recentJumps: jumpTracker{started: opts.Clock.Now()}}
	m.cluster.Store(&clusterOffset{})
	m.Worker = background.NewWorker(background.WorkerOptions{
		Name: "clocks", Clock: opts.Clock, Logger: opts.Logger, WakeOn: background.NodeUp | background.StateChanged,
		Work: func(background.Event) (time.Duration, error) {
			// A cluster that needs several rounds keeps to its schedule, because a round for each event would cost more
			// than the event itself, and would probably miss the node concerned.
			wait := m.lastRound.Add(probeInterval).Sub(opts.Clock.Now())
			if wait > 0 && len(opts.Cluster.ClusterState().Members) > maxProbesPerRound {
				return wait, nil
			}
			m.probePeers()
			return probeInterval, nil
		},
	})
	return m
}

// probePeers reads some peers' clocks concurrently, and logs any change in the set of skewed clocks.
func (m *Monitor) probePeers() {
	state := m.opts.Cluster.ClusterState()
	if state == nil {
		return
	}

	// The last samples of former members would miss a later step of all clocks, and could outvote it on this node alone.
	m.mu.Lock()
	maps.DeleteFunc(m.samples, func(id ring.NodeID, _ clockSample) bool { return !state.IsMember(id) })
	m.mu.Unlock()

	m.lastRound = m.opts.Clock.Now()
	var wg sync.WaitGroup
	for _, id := range m.nextMembers(state) {
		wg.Go(func() { m.probePeer(id) })
	}
	wg.Wait()
	m.updateClusterTime()

	// Log only when the set of skewed clocks changes.
	skewed, _ := m.skewedClocks()
	ids := slices.Sorted(maps.Keys(skewed))
	if slices.Equal(ids, m.loggedSkewed) || m.IsClosed() {
		return
	}
	m.loggedSkewed = ids
	if len(ids) == 0 {
		m.opts.Logger.Info("all clocks are within the skew limit again")
	}
	for _, id := range ids {
		m.opts.Logger.Warn("clock skew exceeds the limit", slog.String("node", m.nodeName(id)), slog.Duration("ahead", skewed[id]), slog.Duration("bound", m.Bound()))
	}
}

// nextMembers returns the live peers to probe in this round, and advances the rotation.
func (m *Monitor) nextMembers(state *ring.State) []ring.NodeID {
	var ids []ring.NodeID
	start := m.nextMember
	if len(state.Members) > maxProbesPerRound {
		// Count from this node, or all members of a new cluster would connect to the same few at once.
		start += slices.IndexFunc(state.Members, func(member ring.Member) bool { return member.ID == m.opts.Self }) + 1
	}
	for i := range min(len(state.Members), maxProbesPerRound) {
		id := state.Members[(start+i)%len(state.Members)].ID
		if id != m.opts.Self && m.opts.Cluster.Up(id) {
			ids = append(ids, id)
		}
	}
	m.nextMember = (m.nextMember + maxProbesPerRound) % max(len(state.Members), 1)
	return ids
}

func (m *Monitor) probePeer(id ring.NodeID) {
	ctx, cancel := clock.WithTimeout(m.Context(), m.opts.Clock, probeTimeout)
	defer cancel()
	before := m.opts.Clock.Now()
	wall, err := m.opts.Cluster.FetchWallTime(ctx, id)
	now := m.opts.Clock.Now()
	if err != nil {
		return
	}
	// A slow round trip, or a step of the local clock during it, would distort the sample.
	if now.Sub(before) > probeTimeout || wallClockDrift(before, now).Abs() > maxSlew {
		return
	}

	m.mu.Lock()
	slept, _ := clock.Slept(m.opts.Clock)
	m.samples[id] = clockSample{at: now, offset: estimateOffset(wall, now, now.Sub(before)), slept: slept}
	m.mu.Unlock()
	m.updateClusterTime() // update the median clock now, because the probes of other peers may be slow
}

// updateClusterTime recomputes how far the median of the members' clocks is from ours, and adds the change to
// Reading.Jumps.
func (m *Monitor) updateClusterTime() {
	m.updateMu.Lock()
	defer m.updateMu.Unlock()

	now := m.opts.Clock.Now()
	previous, next := m.cluster.Load(), m.medianOffset(now)
	before, _ := m.offsetAt(previous, now)
	next.jumps = previous.jumps + next.offset - before

	m.cluster.Store(next)
	m.recentJumps.observe(now, next.offset)
}

// estimateOffset returns how far a peer's clock is ahead of ours, given a reading of the peer's clock and the duration
// and end of the round trip that fetched it. An offset within the measurement error counts as 0, because
// NTP-synchronized clocks agree more closely than a round trip can measure.
func estimateOffset(peerMillis int64, now time.Time, rtt time.Duration) time.Duration {
	half := rtt.Milliseconds() / 2
	ahead := peerMillis + half - now.UnixMilli()
	if max(ahead, -ahead) <= half+1 {
		return 0
	}
	return time.Duration(ahead) * time.Millisecond
}

// Bound returns how far a node's clock may be from the median of the members' clocks before the node stops coordinating
// writes.
func (m *Monitor) Bound() time.Duration {
	if state := m.opts.Cluster.ClusterState(); state != nil && state.Settings.SkewMillis > 0 {
		return time.Duration(state.Settings.SkewMillis) * time.Millisecond
	}
	return ring.DefaultMaxSkew
}

// Ahead returns how far this node's clock is ahead of the median of the members' clocks. It is negative if the clock is
// behind.
func (m *Monitor) Ahead() time.Duration {
	var buf [8]time.Duration // a stack buffer for the clock offsets avoids an allocation on every write
	offsets := buf[:0]
	m.forEachOffset(func(_ ring.NodeID, ahead time.Duration) { offsets = append(offsets, ahead) })
	return -median(offsets)
}

// ClusterOffset returns the duration to add to the given reading of the local wall clock to obtain cluster time, the
// median of the members' wall clocks. With an even number of clocks, every node picks the earlier of the two middle
// ones, so that even two nodes agree.
//
// Cluster time is deliberately not monotonic. If a fast clock made a value expire early, the value reappears once that
// clock is corrected or outvoted. A hybrid logical clock would stay ahead, even across restarts.
func (m *Monitor) ClusterOffset(now time.Time) time.Duration { return m.readAt(now).Time.Sub(now) }

// Read returns the current cluster time. A deadline must be compared with a single Reading, because the time can jump
// between two.
func (m *Monitor) Read() Reading { return m.readAt(m.opts.Clock.Now()) }

// readAt converts a reading of the local clock. If that clock has stepped, it triggers a measurement of the peers' clocks.
func (m *Monitor) readAt(now time.Time) Reading {
	c := m.cluster.Load()
	offset, outdated := m.offsetAt(c, now)
	if outdated {
		m.Kick()
	}
	return Reading{Time: now.Add(offset), Jumps: c.jumps}
}

// offsetAt returns how far the median of the members' clocks is ahead of ours according to c. The second result is true
// if the local wall clock has stepped since c was computed.
func (m *Monitor) offsetAt(c *clusterOffset, now time.Time) (offset time.Duration, outdated bool) {
	if c.at.IsZero() {
		return 0, false // no peer's clock has been measured yet, so use the local clock as is
	}
	drift := wallClockDrift(c.at, now)
	step, certain := m.stepIn(drift, c.slept)
	if !certain {
		// A forward jump of our wall clock is ambiguous here: it may be a clock step, which must be subtracted from the
		// cached offset to cluster time, or a machine suspend, which must not, because that time really passed. We
		// therefore subtract only backward steps. If the jump did correct a slow clock, our cluster time runs ahead
		// until the peers' clocks are measured again, which starts immediately.
		step = min(step, 0)
	}
	return c.offset - step, drift.Abs() > maxSlew
}

// Now returns the current cluster time, the median of the members' wall clocks.
func (m *Monitor) Now() time.Time { return m.Read().Time }

// IsClusterTimeConfirmed reports whether Now rests on more than one clock, and most of the measured clocks agree with it.
// Until then, as just after a start, one wrong clock can determine it. The clock of a cluster's only member needs no confirmation.
func (m *Monitor) IsClusterTimeConfirmed() bool {
	if state := m.opts.Cluster.ClusterState(); state != nil && len(state.Members) == 1 {
		return true
	}

	_, hasMajority := m.skewedClocks()
	return hasMajority && !m.cluster.Load().at.IsZero()
}

// wallClockDrift returns how much further the wall clock advanced between two readings than the monotonic clock did.
func wallClockDrift(from, to time.Time) time.Duration {
	return time.Duration(to.UnixNano()-from.UnixNano()) - to.Sub(from)
}

// stepSince returns how far the local wall clock has been stepped between the readings at and now, which is negative
// for a backward step. slept is the machine's total suspend time at the first reading. certain is true only if the
// clock jumped forward and the OS reports suspend time, which is then excluded from the step.
func (m *Monitor) stepSince(at time.Time, slept time.Duration, now time.Time) (step time.Duration, certain bool) {
	return m.stepIn(wallClockDrift(at, now), slept)
}

// stepIn is stepSince for the result of wallClockDrift.
func (m *Monitor) stepIn(drift, slept time.Duration) (step time.Duration, certain bool) {
	if drift <= maxSlew {
		return drift, false // fast path: the wall clock has not jumped forward, so the machine's suspend time need not be read
	}
	total, certain := clock.Slept(m.opts.Clock)
	return drift - (total - slept), certain
}

// maxSlew is how far the wall clock may drift from the monotonic clock before we consider it to have been stepped. Time
// daemons slew a clock by less than this within sampleTTL.
const maxSlew = 100 * time.Millisecond

// medianOffset computes how far the median of the members' wall clocks is ahead of ours, or returns the zero value if no
// peer's clock is known. Measurements taken before a step of the local clock are corrected for the step, or ignored if
// it may have been a suspend.
func (m *Monitor) medianOffset(now time.Time) *clusterOffset {
	m.mu.Lock()
	defer m.mu.Unlock()

	// The first offset is that of the local clock.
	offsets := []time.Duration{0}
	for _, sample := range m.samples {
		if now.Sub(sample.at) > sampleTTL {
			continue
		}
		switch step, certain := m.stepSince(sample.at, sample.slept, now); {
		case step.Abs() <= maxSlew:
			offsets = append(offsets, sample.offset)
		case certain, step < 0:
			offsets = append(offsets, sample.offset-step)
		}
	}
	if len(offsets) == 1 {
		return &clusterOffset{}
	}

	slices.Sort(offsets)
	slept, _ := clock.Slept(m.opts.Clock)
	return &clusterOffset{offset: offsets[(len(offsets)-1)/2], at: now, slept: slept}
}

// ErrSkewed is returned when a node's clock is too skewed for it to coordinate writes.
var ErrSkewed = errors.New("clock skew exceeds the limit")

// skewedClocks returns the nodes whose clocks differ from the median by more than Bound, with their offsets.
// hasMajority reports whether a majority of the clocks is within that limit. If not, as in an even split, each group of
// nodes considers the other skewed.
func (m *Monitor) skewedClocks() (skewed map[ring.NodeID]time.Duration, hasMajority bool) {
	offsets := make(map[ring.NodeID]time.Duration)
	bound := m.Bound()
	m.forEachOffset(func(id ring.NodeID, ahead time.Duration) { offsets[id] = ahead })
	all := len(offsets)
	middle := median(slices.Collect(maps.Values(offsets)))
	maps.DeleteFunc(offsets, func(_ ring.NodeID, ahead time.Duration) bool { return (ahead - middle).Abs() <= bound })
	for id := range offsets {
		offsets[id] -= middle
	}
	return offsets, 2*len(offsets) < all
}

const rejectsWritesSuffix = "; it rejects writes until the clock is corrected"

// Err returns an error wrapping ErrSkewed if this node's clock is skewed by more than Bound, and otherwise nil.
func (m *Monitor) Err() error {
	ahead := m.Ahead()
	if ahead.Abs() <= m.Bound() {
		return nil
	}
	return fmt.Errorf("%w: %s%s", ErrSkewed, m.describeSkew(m.opts.Self, ahead), rejectsWritesSuffix)
}

// Alarms returns one message for each clock that is skewed by more than Bound.
func (m *Monitor) Alarms() (alarms []string) {
	skewed, hasMajority := m.skewedClocks()
	for _, id := range slices.Sorted(maps.Keys(skewed)) {
		text := m.describeSkew(id, skewed[id])
		if hasMajority {
			text += rejectsWritesSuffix
		} else {
			text += ", and no majority of nodes agrees on the time; correct the wrong clock"
		}
		alarms = append(alarms, text)
	}
	return alarms
}

// forEachOffset calls visit for this node and for each peer whose clock was measured within sampleTTL, passing how far
// that clock is ahead of ours. It also evicts older measurements.
func (m *Monitor) forEachOffset(visit func(id ring.NodeID, ahead time.Duration)) {
	now := m.opts.Clock.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	visit(m.opts.Self, 0)
	for id, sample := range m.samples {
		if now.Sub(sample.at) > sampleTTL {
			delete(m.samples, id)
			continue
		}
		step, _ := m.stepSince(sample.at, sample.slept, now)
		visit(id, sample.offset-step)
	}
}

// median sorts the clock offsets, which must not be empty, and returns the middle one. Of two middle values it returns
// the one closer to 0, the local clock's offset, because it takes a majority of the nodes to show that the local clock
// is wrong.
func median(offsets []time.Duration) time.Duration {
	slices.Sort(offsets)
	n := len(offsets)
	low := offsets[(n-1)/2]
	high := offsets[n/2]
	if cmp.Compare(low.Abs(), high.Abs()) <= 0 {
		return low
	}
	return high
}

func (m *Monitor) nodeName(id ring.NodeID) string {
	if state := m.opts.Cluster.ClusterState(); state != nil {
		return state.NameOf(id)
	}
	return id.String()
}

// roundForDisplay rounds the measurement noise out of a clock offset, so that alarms from different nodes have the same
// text and can be deduplicated.
func roundForDisplay(d time.Duration) time.Duration {
	if d >= 10*time.Second {
		return d.Round(time.Second)
	}
	return d.Round(time.Millisecond)
}

// describeSkew formats a node's clock offset for alarms and errors.
func (m *Monitor) describeSkew(id ring.NodeID, ahead time.Duration) string {
	direction := "ahead of"
	if ahead < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("the clock of node %s is %s %s the others' (the limit is %s)",
		m.nodeName(id), roundForDisplay(ahead.Abs()), direction, m.Bound())
}
