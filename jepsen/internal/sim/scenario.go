package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// workloadStart is the time at which clients and faults start in every run. By then the cluster has formed and
// membership has converged.
const workloadStart = bootstrapTimeout + settleTime

// Waiting times at the end of a run, in virtual time: the limit for hinted handoff, and the time allowed for
// asynchronous read repair.
const (
	drainTimeout    = 5 * time.Minute
	readRepairDelay = 5 * time.Second
)

// Recover ends all faults: it heals the network, restarts stopped members and waits for layout changes to complete. It
// returns when all members are serving and have had time to reconnect.
func (l *Lab) Recover(ctx context.Context) error {
	if err := l.Do(ctx, Step{Do: EndHeal}); err != nil {
		return err
	}
	for _, n := range l.Members() {
		if n.Process() == nil {
			if err := l.Do(ctx, Step{Do: EndStart, Node: n.name}); err != nil {
				return err
			}
		}
	}
	if err := l.AwaitStableLayout(ctx); err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	for _, n := range l.Members() {
		if err := n.AwaitReady(ready); err != nil {
			return fmt.Errorf("%s is not ready after all faults have ended: %w", n.name, err)
		}
	}
	sleep(ctx, settleTime)
	return context.Cause(ctx)
}

// Drain waits up to five minutes for all hints to be delivered, and returns the final hint count of each member.
func (l *Lab) Drain(ctx context.Context) []checker.HintBacklog {
	for began := time.Now(); ; {
		members := l.Members()
		pending, total := make([]checker.HintBacklog, 0, len(members)), int64(0)
		for _, n := range members {
			hints := n.Process().Status(ctx).Hints.Count
			pending, total = append(pending, checker.HintBacklog{Node: n.name, Hints: hints}), total+hints
			l.recordHints(n.name, hints)
		}
		if total == 0 || time.Since(began) > drainTimeout || !sleep(ctx, time.Second+time.Duration(len(pending))) {
			return pending
		}
		l.Sometimes.Saw("waited for hinted handoff")
	}
}

// Scenario describes one simulation run: the cluster, the client workload and the faults.
type Scenario struct {
	Options  Options
	Workload Workload
	Plan     Plan
	Length   time.Duration // duration of the workload
	// Brief marks a run that is too short for every type of operation to succeed, and that may end with all keys
	// deleted. A test with many brief runs should check that each type succeeds in some of them.
	Brief bool
	// Watched adds two consumers of the workload bucket's change feed. The token of one of them expires or is revoked
	// during the run.
	Watched bool
}

// quorumSize returns the number of nodes on a partition side with which every operation must succeed: a majority of the
// replicas, plus the nodes that a preference list of 3N nodes may exclude.
func (s Scenario) quorumSize() int {
	return s.Options.Replicas/2 + 1 + max(0, s.Options.Nodes+s.Options.Spares-3*s.Options.Replicas)
}

// Run executes a scenario. It opens a cluster, runs the workload and the fault plan concurrently, ends all faults,
// waits for the replicas to converge, reads every key from all replicas, and checks the history. It must be called
// inside a testing/synctest bubble.
//
// An error means that the run could not be completed. Anomalies are not errors; they are listed in the result's report.
func Run(ctx context.Context, s Scenario) (evidence.Run, error) {
	s.Options.EnsureDefaults()
	l, err := Open(ctx, s.Options)
	if err != nil {
		return evidence.Run{}, err
	}
	out, err := l.run(ctx, s)
	if closeErr := l.Close(); err == nil {
		err = closeErr
	}
	sleep(ctx, time.Minute) // let outstanding timers fire before the synctest bubble ends
	return out, err
}

func (l *Lab) run(ctx context.Context, s Scenario) (evidence.Run, error) {
	if err := l.enableAutoReplace(ctx); err != nil {
		return evidence.Run{}, err
	}
	sleep(ctx, workloadStart-l.Now())
	var consumers *feedMonitor
	if s.Watched {
		var err error
		if consumers, err = l.startConsumers(ctx, s.Workload.Bucket, s.Length); err != nil {
			return evidence.Run{}, err
		}
		defer consumers.stop()
	}
	stop, cancel := context.WithTimeout(ctx, s.Length)
	defer cancel()
	planErr := make(chan error, 1)
	go func() { planErr <- l.Apply(ctx, s.Plan) }()
	if err := l.Serve(ctx, stop, s.Workload); err != nil {
		return evidence.Run{}, err
	}
	if err := <-planErr; err != nil {
		return evidence.Run{}, fmt.Errorf("apply fault plan: %w", err)
	}
	l.countGCEvents()
	if err := l.Recover(ctx); err != nil {
		return evidence.Run{}, fmt.Errorf("recover: %w", err)
	}
	checkFinalState := l.checkAfterRepair
	if s.Options.GC.Grace > 0 {
		checkFinalState = l.CheckQuiescence
	}
	finalReport, dumps := checkFinalState(ctx, s.Workload)
	h := l.History.History()
	report := append(checker.Check(h, s.quorumSize()), finalReport...)
	if s.Watched {
		report = append(report, consumers.stopAndCheck(ctx, h)...)
	}
	if s.Brief {
		report = slices.DeleteFunc(report, func(r checker.Result) bool {
			return r.Checker == "progress" || r.Checker == "resurrected" && r.Valid == checker.Unknown && r.Stats["visible"] == 0
		})
	}
	l.countStrictReads(report)
	if err := h.Check(); err != nil {
		return evidence.Run{}, fmt.Errorf("recorded history is malformed: %w", err)
	}
	return l.buildEvidence(s, h, report, dumps)
}

// countStrictReads records, as test coverage, how many strict-quorum reads the linearizability checker (checker.Stale)
// verified.
func (l *Lab) countStrictReads(report checker.Report) {
	for _, r := range report {
		if r.Checker == "stale" {
			l.Sometimes.add("a strict read of a strict key was checked", r.Stats["strict reads"])
		}
	}
}

// checkAfterRepair waits for hinted handoff, triggers read repair on every key, and then checks that the replicas are
// identical.
func (l *Lab) checkAfterRepair(ctx context.Context, w Workload) (checker.Report, []checker.Dump) {
	pending := l.Drain(ctx)
	l.ReadAll(ctx, w, "repair")
	sleep(ctx, readRepairDelay)
	dumps := l.Dump(ctx, w)
	l.ReadAll(ctx, w, history.Final)
	return checker.Report{checker.Converged(dumps, pending)}, dumps
}

// buildEvidence collects the configuration, faults and verdicts of a run for its report. The caller adds what only it
// knows, such as the replay command.
func (l *Lab) buildEvidence(s Scenario, h history.History, report checker.Report, dumps []checker.Dump) (evidence.Run, error) {
	s.Workload.EnsureDefaults()
	plan, err := json.MarshalIndent(s.Plan, "", "\t")

	run := l.Evidence()
	run.Need, run.Plan = s.quorumSize(), plan
	run.History, run.Report, run.Dumps = h, report, dumps
	run.Facts = map[string]string{
		"cluster":  fmt.Sprintf("%d nodes, replication factor %d, %d spare nodes, simulated in one process under virtual time", s.Options.Nodes, s.Options.Replicas, s.Options.Spares),
		"plan":     fmt.Sprintf("times in plan.json are relative to %v into the run, when the cluster has formed", workloadStart),
		"workload": fmt.Sprintf("%d clients on %d keys for %v, issuing reads, read-modify-writes and deletes", s.Workload.Clients, s.Workload.Keys, s.Length),
	}
	return run, err
}

// Evidence returns what the lab has recorded so far: the faults, the events and the nodes' counters.
func (l *Lab) Evidence() evidence.Run {
	counters := l.countersByNode()

	l.mu.Lock()
	defer l.mu.Unlock()
	return evidence.Run{
		Seed: l.opts.Seed, Nodes: l.Names(), Faults: faultIntervals(l.steps, l.Now()), Events: l.Sometimes.Counts(),
		Counters: counters, Series: l.hintSeries,
	}
}

// executedStep is a step and the time at which it ran.
type executedStep struct {
	Step
	at time.Duration
}

// faultIntervals pairs each fault with the step that ended it. A fault that was never ended lasts until the given end
// time.
func faultIntervals(steps []executedStep, end time.Duration) []evidence.Fault {
	var list []evidence.Fault
	open := make(map[string][]int) // by node name, or "" for the network: the active faults, as indexes into the result
	finish := func(name string, at time.Duration) {
		for _, i := range open[name] {
			list[i].To = at
		}
		delete(open, name)
	}
	for _, s := range steps {
		f := evidence.Fault{Kind: string(s.Do), Text: s.String(), From: s.at, To: s.at, Nodes: s.affectedNodes(), Offset: s.Offset}
		f.Groups = s.Groups
		f.Delay = s.Delay
		f.Loss = s.Loss
		switch s.Do {
		case EndHeal:
			finish("", s.at)
			continue
		case EndStart:
			finish(s.Node, s.at)
			continue
		case FaultSplit, FaultOneWay, FaultSlow, FaultReorder, FaultKeyIsolation:
			open[""] = append(open[""], len(list))
		case FaultKill, FaultPower, ChangeSwap:
			f.Down = true
			open[s.Node] = append(open[s.Node], len(list))
		case FaultClock, FaultSlowDisk, FaultFull:
			name := f.Kind + " of " + s.Node
			finish(name, s.at)
			if s.Offset == 0 && s.Delay == 0 && s.Used == 0 {
				continue
			}
			open[name] = append(open[name], len(list))
		case FaultStall:
			f.To += s.Delay
		}
		list = append(list, f)
	}
	for name := range open {
		finish(name, end)
	}
	return list
}

// affectedNodes returns the nodes that s names, or nil if it applies to the whole cluster.
func (s Step) affectedNodes() []string {
	switch {
	case s.Do == FaultOneWay:
		return []string{s.From, s.To}
	case s.Node == "":
		return nil
	}
	return []string{s.Node}
}

// recordHints records a sample of a node's pending hint count. Callers sample only when a fault plan step runs or the
// run is already polling, because a separate sampling timer would change the run that a seed produces.
func (l *Lab) recordHints(name string, hints int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hintSeries = evidence.Owe(l.hintSeries, name, l.Now(), hints)
}

// countersByNode returns each member's counters of background work (see WorkCounters), keyed by node name.
func (l *Lab) countersByNode() map[string]evidence.Counts {
	counts := make(map[string]evidence.Counts)
	for _, e := range l.WorkCounters() {
		counts[e.Node] = e.Count
	}
	return counts
}
