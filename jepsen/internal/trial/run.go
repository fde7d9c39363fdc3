//go:build linux

package trial

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/internal/callers"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/storage/clock"
)

// quorumSize is R and W for the default three replicas. Every operation must succeed on a side of a network partition
// that has at least this many nodes.
const quorumSize = 2

// LevelRoseEvent is counted in a run whose upgrade was finalized under load, and not only afterwards.
const LevelRoseEvent = "the format level rose under load"

// testRun is the state of a run in progress.
type testRun struct {
	opts     Options
	host     nemesis.Findings // the host's capabilities
	testbed  *testbed
	world    *workload.World
	load     workload.Options
	features *features.Workload // nil unless Options.isCombined

	// Each of these has one writer, and is read after the run.
	calls      []*model.Call
	callLog    bytes.Buffer
	views      []*model.View
	hostStalls []evidence.Fault

	initialMetrics, finalMetrics map[string]evidence.Counts // by node

	mu         sync.Mutex // guards the fields below
	phase      string
	phaseStart time.Time
	events     map[string]int
	steps      []executedStep
	healedAt   time.Duration // when the last fault was healed
	dumps      []checker.Dump
	hintSeries []evidence.Series
}

// Run executes one test and saves its results in Options.Dir. It returns an error only if the test could not be carried
// out; anomalies are in the result's Report.
func Run(ctx context.Context, o Options) (out evidence.Run, err error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return evidence.Run{}, err
	}

	host := nemesis.Look(ctx, o.Dir)
	supported, skipped, err := host.Choose(o.Nemeses)
	if err != nil {
		return evidence.Run{}, err
	}

	plan := o.Plan
	names := nodeNames(o.Nodes + 1)
	if plan == nil {
		if plan, err = nemesis.Draw(o.Seed, supported, names[:o.Nodes], names[o.Nodes], o.Length); err != nil {
			return evidence.Run{}, err
		}
	}
	if o.Old != "" && o.Plan == nil {
		plan = plan.Upgraded(names[:o.Nodes], o.Length)
	}
	if err := plan.Check(names); err != nil {
		return evidence.Run{}, err
	}

	t := &testRun{opts: o, host: host, load: o.workloadOptions(), events: make(map[string]int)}
	t.startPhase("start")
	t.testbed, err = newTestbed(ctx, o, host, plan)
	if err != nil {
		return evidence.Run{}, err
	}
	defer func() {
		// The nodes' data is kept unless the run passed.
		err = errors.Join(err, t.testbed.close())
		if err == nil && out.Report.Valid() == checker.Valid {
			err = removeNodeDirs(o.Dir, names)
		}
	}()

	if t.load.Linearizable {
		if err := t.prepareLinearizable(ctx, plan); err != nil {
			return evidence.Run{}, err
		}
	}

	if err := callers.CreateBuckets(ctx, t.testbed.remotes[0].client); err != nil {
		return evidence.Run{}, err
	}

	t.world = t.newWorld()
	if o.isCombined() {
		if err := t.prepareFeatures(ctx); err != nil {
			return evidence.Run{}, err
		}
	}

	// The evidence is saved even if the run fails, because its logs show why.
	atEnd, err := t.run(ctx, plan)
	if t.features != nil {
		err = errors.Join(err, t.features.Close())
	}
	out, saveErr := t.buildEvidence(atEnd, plan, skipped)
	if saveErr == nil {
		saveErr = evidence.Save(o.Dir, out)
	}
	return out, errors.Join(err, saveErr)
}

func (t *testRun) newWorld() *workload.World {
	w := &workload.World{
		History: &history.Recorder{}, Began: time.Now(), Limit: clientTimeout, Logger: slog.New(slog.DiscardHandler),
		Rand: func(process int) *rand.Rand { return rand.New(rand.NewPCG(t.opts.Seed, uint64(process))) },
		Saw: func(event string, times int) {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.events[event] += times
		},
	}
	for _, r := range t.testbed.remotes {
		w.Nodes = append(w.Nodes, r)
	}
	return w
}

// run executes the workload and the fault plan concurrently, and returns the results of the checks on the final state.
func (t *testRun) run(ctx context.Context, plan nemesis.Plan) (checker.Report, error) {
	reporting, stop := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { t.reportPeriodically(reporting) })
	tasks.Go(func() { t.sampleHints(reporting) })
	tasks.Go(func() { t.detectStalls(reporting) })
	defer tasks.Wait()
	defer stop()

	var err error
	t.initialMetrics, err = t.scrapeMetrics(ctx)
	if err != nil {
		return nil, err
	}

	t.startPhase("load")
	load, cancel := context.WithTimeout(ctx, t.opts.Length)
	defer cancel()
	if t.features != nil {
		t.features.Start()
	}

	var nemesisErr error
	applied := make(chan struct{})
	tasks.Go(func() {
		defer close(applied)
		nemesisErr = t.testbed.field.Apply(ctx, load, plan, t.recordFault)
		if nemesisErr != nil {
			cancel()
		}
	})

	served := make(chan error, 1)
	tasks.Go(func() { served <- t.world.Serve(ctx, load, t.load) })
	called := make(chan error, 1)
	tasks.Go(func() { called <- t.runCallers(ctx, load) })
	var locks checker.Report
	if t.opts.Workload == "locks" {
		locks = make(checker.Report, 1)
		locks[0], err = t.runLocks(ctx, load)
	}

	// Recovery starts only when the fault in progress and the requests in flight have completed.
	<-load.Done()
	<-applied
	if err := errors.Join(err, <-served, <-called, nemesisErr, context.Cause(ctx)); err != nil {
		return nil, err
	}
	report, err := t.recoverAndCheck(ctx)
	return append(report, locks...), err
}

// recordFault adds a nemesis step to the history and reports it as progress, just before the step is applied.
func (t *testRun) recordFault(s nemesis.Step) (onDone func()) {
	// Requests are short, so a fault would otherwise rarely find one in flight.
	if t.features != nil {
		r := draw.NewRand(t.opts.Seed, fmt.Sprint("burst at ", s.At))
		for _, n := range (featureCluster{t}).Members() {
			if s.Node == "" || s.Node == n.Name() {
				t.features.Burst(r, n)
			}
		}
		time.Sleep(features.BurstLead) //nolint:forbidigo // milliseconds
	}

	t.world.History.Add(history.Op{Process: history.NoProcess, Type: history.Info, F: history.Fault, Value: s.Words, T: t.world.Now()})
	t.world.Saw("fault "+string(s.Do), 1)
	t.mu.Lock()
	index := len(t.steps)
	t.steps = append(t.steps, executedStep{Step: s, at: t.world.Now()})
	t.mu.Unlock()
	t.reportProgress(s.Words)

	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.steps[index].endedAt = t.world.Now()
	}
}

// recoverAndCheck heals all faults, waits for convergence and performs the final reads. It then checks the state of the
// replicas and processes.
func (t *testRun) recoverAndCheck(ctx context.Context) (checker.Report, error) {
	t.startPhase("recover")
	// Recover restarts the nodes that have exited, so they must be listed first.
	exits := t.unexpectedExits()
	if t.testbed.field.IsFinalized() {
		t.world.Saw(LevelRoseEvent, 1)
	}
	if err := t.testbed.field.Recover(ctx); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	t.mu.Lock()
	t.healedAt = t.world.Now()
	t.mu.Unlock()

	t.startPhase("drain")
	if t.features != nil {
		t.features.AwaitLoad()
		t.features.Stop()
	}
	pending, err := t.waitForHints(ctx)
	if err != nil {
		return nil, err
	}

	var members []workload.Node
	for _, n := range t.testbed.field.Members() {
		members = append(members, t.testbed.remotes[n.Index()])
	}
	t.startPhase("read")
	// The first pass triggers read repair, after which the replicas must be identical.
	t.world.ReadAll(ctx, t.load, "repair", members)
	if !sleep(ctx, readRepairDelay) {
		return nil, context.Cause(ctx)
	}
	t.dumps = t.world.Dump(ctx, t.load, members)
	t.world.ReadAll(ctx, t.load, history.Final, members)
	if t.features != nil {
		dumps, err := t.finishFeatures(ctx, members)
		if err != nil {
			return nil, err
		}
		t.dumps = append(t.dumps, dumps...)
	}

	alive := checker.Result{Checker: "processes", Valid: checker.Valid, Stats: map[string]int{"nodes": len(t.testbed.remotes)}}
	for _, text := range slices.Concat(exits, t.loggedPanics()) {
		alive.Valid = checker.Invalid
		alive.Anomalies = append(alive.Anomalies, checker.Anomaly{Text: text})
	}

	t.startPhase("rest")
	used, err := t.measureIdleUsage(ctx)
	if err != nil {
		return nil, err
	}

	report := checker.Report{checker.Converged(t.dumps, pending), alive, checker.Baseline(used)}
	if t.opts.Old != "" {
		report = append(report, t.checkFormatLevel(ctx))
	}
	return report, context.Cause(ctx)
}

const progressInterval = 5 * time.Second

// reportPeriodically reports progress until ctx is done.
func (t *testRun) reportPeriodically(ctx context.Context) {
	for sleep(ctx, progressInterval) {
		t.reportProgress("")
	}
}

func (t *testRun) startPhase(phase string) {
	t.mu.Lock()
	t.phase = phase
	t.phaseStart = time.Now()
	t.mu.Unlock()
	t.reportProgress("")
}

// reportProgress calls Options.Progress with one line: the current phase, its duration, the counts of completed
// operations and the given event.
func (t *testRun) reportProgress(event string) {
	ended := make(map[history.Type]int)
	if t.world != nil {
		for _, op := range t.world.History.History() {
			if op.F != history.Fault {
				ended[op.Type]++
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opts.Progress(fmt.Sprintf("%-8s %6.1fs  ok %-5d fail %-4d info %-4d %s",
		t.phase, time.Since(t.phaseStart).Seconds(), ended[history.OK], ended[history.Fail], ended[history.Info], event))
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}
