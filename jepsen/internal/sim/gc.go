package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/storage/causal"
)

// GCOptions sets the pace of garbage collection and anti-entropy. The zero value uses the production defaults, under which
// tombstones are kept for a day.
type GCOptions struct {
	Grace               time.Duration // minimum age of a tombstone before it is collected
	Interval            time.Duration
	AntiEntropyInterval time.Duration
	// Silent, if not 0, lets a node that restarts with an empty disk, and so a new ID, replace its old ID in the layout
	// automatically once the old ID has been down for this long (the settings auto_join and silent_ms). If it is 0,
	// all layout changes are left to the operator.
	Silent time.Duration
}

// FastGC returns settings with which tombstone GC runs continuously, including during faults. The grace period is
// still longer than a put's timeout, so that a late retry cannot resurrect a deleted value.
func FastGC() GCOptions {
	return GCOptions{Grace: 2 * time.Second, Interval: time.Second, AntiEntropyInterval: 10 * time.Second}
}

// enableAutoReplace changes the cluster settings, as an operator would, so that a node that lost its disk rejoins
// automatically after GCOptions.Silent.
func (l *Lab) enableAutoReplace(ctx context.Context) error {
	f := l.opts.GC
	if f.Silent == 0 {
		return nil
	}
	_, err := l.nodes[0].Process().SetSettings(ctx, func(s henge.Settings) (henge.Settings, error) {
		s.SilentMillis, s.AutoJoin = f.Silent.Milliseconds(), true
		return s, nil
	})
	return err
}

// DrawDiskLosses generates a fault plan of length d for testing garbage collection. One of the crashed nodes may restart
// with an empty disk or with an older copy of its disk. At most one does, because one of the two replicas that
// acknowledged a write must survive.
func DrawDiskLosses(seed uint64, nodes []string, d time.Duration) Plan {
	plan := Draw(seed, nodes, d, append(AllFaults(), FaultKill, FaultPower))
	r := rand.New(rand.NewPCG(seed, hashString("disks")))
	var crashes []Step
	for _, s := range plan {
		if s.Do == FaultKill || s.Do == FaultPower {
			crashes = append(crashes, s)
		}
	}
	choice := r.IntN(3)
	if len(crashes) == 0 || choice == 0 {
		return plan
	}
	crash := crashes[r.IntN(len(crashes))]
	lost := Step{At: crash.At + time.Millisecond, Do: FaultWipe, Node: crash.Node}
	if choice == 2 {
		lost.Do = FaultRestore
		copied := time.Duration(r.Int64N(int64(crash.At))) // snapshot the disk at any time before the crash, even while the node is down
		plan = plan.With(Plan{{At: copied, Do: FaultCopy, Node: crash.Node}})
	}
	return plan.With(Plan{lost})
}

// An idle cluster must become quiescent within quiesceTimeout, and is then observed for quiescentPeriod. Both are in
// virtual time.
const (
	quiesceTimeout  = 10 * time.Minute
	quiescentPeriod = 10 * time.Minute
)

// backgroundWorkMetrics are the counters that must not increase in a quiescent cluster. Merkle root comparisons are
// omitted, because they never stop.
var backgroundWorkMetrics = []string{
	"henge_read_repairs_total", "henge_read_repairs_failed_total", "henge_hints_delivered_total", "henge_hints_failed_total",
	"henge_exchange_pulled_total", "henge_exchange_pushed_total", "henge_exchange_segments_total", "henge_transfer_pushed_total",
	"henge_reap_rounds_total", "henge_reap_rounds_ended_total", "henge_reaped_keys_total", "henge_narrowed_contexts_total",
	"henge_expired_values_reclaimed_total", "henge_fenced_total", "henge_actor_alarms_total", "henge_exchange_wrong_leaves_total",
}

// AwaitQuiescence waits up to ten minutes for all members to finish their background work, and returns the work that
// remains. A key that has had a retried write cannot be pruned for 16 minutes, so if only pruning remains, it waits that
// much longer. It sends only status requests.
func (l *Lab) AwaitQuiescence(ctx context.Context) []checker.Work {
	for began := time.Now(); ; {
		left, done := l.pendingWork(ctx)
		timeout := quiesceTimeout
		interval := time.Second
		if !done && !slices.ContainsFunc(left, hasWorkBesidesPruning) {
			timeout += causal.PinHorizon
			interval = max(interval, time.Since(began)/20) // a poll costs more than a second of an idle cluster
		}

		if (done && l.isLayoutStable()) || time.Since(began) > timeout || !sleep(ctx, interval) {
			return left
		}
	}
}

func hasWorkBesidesPruning(w checker.Work) bool {
	w.Wide = 0
	return !w.Done()
}

func (l *Lab) pendingWork(ctx context.Context) (left []checker.Work, done bool) {
	done = true
	for _, n := range l.Members() {
		p := n.Process()
		if p == nil {
			done = false
			continue
		}
		s := p.Status(ctx)
		w := checker.Work{Node: n.name, Hints: s.Hints.Count, Dirty: s.Dirty.Segments, Fenced: int(l.gatherMetrics(n)["henge_fenced_partitions"])}
		if d := s.Deletes; d != nil {
			w.Deleted, w.Wide, w.Why = d.Keys, d.Wide, d.Waiting
		}
		left, done = append(left, w), done && w.Done()
		l.recordHints(n.name, w.Hints)
	}
	return left, done
}

// WorkCounters returns each member's counters of background work: read repair, hinted handoff, anti-entropy, rebalancing and
// garbage collection.
func (l *Lab) WorkCounters() (done []checker.WorkCounters) {
	for _, n := range l.Members() {
		e := checker.WorkCounters{Node: n.name, Count: map[string]float64{}}
		for name, value := range l.gatherMetrics(n) {
			if slices.Contains(backgroundWorkMetrics, name) {
				e.Count[name] = value
			}
		}
		done = append(done, e)
	}
	return done
}

// gatherMetrics returns the unlabeled counters and gauges of n.
func (l *Lab) gatherMetrics(n *Node) map[string]float64 {
	p := n.Process()
	if p == nil {
		return nil
	}
	families, err := p.Metrics().Gather()
	if err != nil {
		l.recordAsyncError(err)
		return nil
	}
	values := make(map[string]float64, len(families))
	for _, f := range families {
		if m := f.GetMetric(); len(m) == 1 && len(m[0].GetLabel()) == 0 {
			values[f.GetName()] = m[0].GetCounter().GetValue() + m[0].GetGauge().GetValue()
		}
	}
	return values
}

// countGCEvents records how much tombstone GC and quarantining of partitions has happened so far. It is called before
// the faults are healed, so that only activity during faults counts.
func (l *Lab) countGCEvents() {
	for _, n := range l.Members() {
		m := l.gatherMetrics(n)
		l.Sometimes.add("keys garbage-collected during faults", int(m["henge_reaped_keys_total"]))
		l.Sometimes.add("expired values reclaimed during faults", int(m["henge_expired_values_reclaimed_total"]))
		l.Sometimes.add("contexts pruned during faults", int(m["henge_narrowed_contexts_total"]))
		l.Sometimes.add("GC rounds aborted", int(m["henge_reap_rounds_ended_total"]))
		l.Sometimes.add("partitions quarantined", int(m["henge_fenced_total"]))
	}
}

// CheckQuiescence checks that the replicas converge without client traffic (law 2), and that the cluster then stays
// idle. It sends the final reads of the workload, and requires a grace period as short as that of FastGC.
func (l *Lab) CheckQuiescence(ctx context.Context, w Workload) (checker.Report, []checker.Dump) {
	left := l.AwaitQuiescence(ctx)
	sleep(ctx, readRepairDelay) // let the metrics catch up: a tombstone GC round is counted only after all nodes have responded
	before := l.WorkCounters()
	sleep(ctx, quiescentPeriod)
	dumps := l.Dump(ctx, w)
	l.ReadAll(ctx, w, history.Final)
	sleep(ctx, readRepairDelay)
	pending := make([]checker.HintBacklog, len(left))
	for i, n := range left {
		pending[i] = checker.HintBacklog{Node: n.Node, Hints: n.Hints}
	}
	return checker.Report{checker.Quiescent(left, before, l.WorkCounters()), checker.Converged(dumps, pending), checker.Pruned(dumps)}, dumps
}
