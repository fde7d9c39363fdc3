package combined

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/node/inspect"
	"github.com/hengedb/henge/jepsen/internal/callers"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

// simulation is the state of one run.
type simulation struct {
	config
	model.Recorder
	ctx       context.Context // ends with the run
	recovered context.Context // ends when all faults have ended
	lab       *sim.Lab
	cluster   *labCluster
	inspector *inspector
	workload  *features.Workload

	startsAt    time.Duration // of the load
	convergedAt time.Duration
	tasks       sync.WaitGroup // the causal clients, and the trackers of layout changes
	quiescence  checker.Report
	calls       []*model.Call
	trims       trimCounter

	mu       sync.Mutex       // guards the fields below
	changes  []evidence.Fault // see model.Options
	removals []time.Duration
	resizes  []model.Resize
	layouts  []layoutSample

	expulsions []evidence.Fault // by the cluster itself

	roundTrip time.Duration // between regions
}

// simulate runs and checks one seed. It must be called in a synctest bubble. A run that cannot be completed is reported
// as an anomaly, so that its history and logs are saved like those of any other.
func simulate(ctx context.Context, c config, dir string, log *slog.Logger) (evidence.Run, error) {
	c.options.Logger = log
	c.BackupDir = dir
	opened := time.Now()
	var in inspector
	ctx = inspect.WithObserver(ctx, in.observe)
	l, err := sim.Open(ctx, c.options)
	if err != nil {
		return evidence.Run{}, err
	}

	ctx, cancel := context.WithCancel(ctx)
	s := &simulation{config: c, ctx: ctx, lab: l, inspector: &in}
	s.Opened = opened
	s.trims.counted = make(map[processMetric]int)
	s.cluster = &labCluster{Sometimes: l.Sometimes, Host: l.Net.Host(clientHost), lab: l}
	dumps, runErr := s.run(log)
	out := l.Evidence()
	in.readCopies(ctx, l, s.Operations())
	in.markDuplicates(s.Operations())

	cancel()
	s.tasks.Wait()
	if err := errors.Join(runErr, l.Close()); err != nil {
		s.AddAnomaly("recovers", nil, "%v", err)
	}
	time.Sleep(time.Minute) // let outstanding timers fire before the bubble ends

	out.Faults = s.describeFaults(out.Faults)
	out.Dumps = dumps
	out.Facts = s.describe()
	if manifest, err := os.ReadFile(filepath.Join(dir, "backup.json")); err == nil {
		log.Info("backup manifest", "node", "backups", "json", string(manifest))
	}

	m := model.New(&s.Recorder, s.modelOptions(out.Faults))
	out.History, out.Report = m.Check(l.History.History())
	out.Report = append(out.Report, m.CheckLiveness(s.calls))
	if runErr == nil {
		out.Report = append(out.Report, checker.Converged(dumps, nil))
	}
	if c.causal != nil {
		out.Report = model.MergeResults(out.Report, "causal ", append(m.CheckCausal(l.History.History()), s.quiescence...)...)
	}
	if os.Getenv(capture.EnvDir) != "" { // it takes a tenth of a run, and only a saved run shows it
		out.Excused = m.CountExcused()
	}
	out.Pairs = s.coverPairs(out.Faults)
	in.logFailingKeys(log, out.Report)

	out.Plan, err = json.MarshalIndent(c.plan, "", "\t")
	return out, errors.Join(err, out.History.Check())
}

func (s *simulation) modelOptions(faults []evidence.Fault) model.Options {
	options := model.Options{
		Nodes: s.options.Nodes, Spares: s.options.Spares, Replicas: s.options.Replicas,
		Linearizable: s.Enabled[features.WithLinearizable], MayFailOver: s.Enabled[withDistance], RoundTrip: s.roundTrip,
		Grace: s.options.GC.Grace, HasWrongClientClocks: s.Enabled[features.WithContenderClocks],
		WaitsAfterCrash: !s.Enabled[withRollouts], // see stepContext

		Faults: faults, Changes: s.changes, Removals: s.removals, Views: s.inspector.views,
		Resizes: slices.SortedFunc(slices.Values(s.resizes), func(a, b model.Resize) int { return cmp.Compare(a.From, b.From) }),
	}
	for _, step := range s.plan {
		options.MaxLeaving = max(options.MaxLeaving, len(step.Leaving))
		if step.Do == sim.FaultSlowDisk {
			options.SyncDelay = max(options.SyncDelay, step.Delay)
		}
	}
	return options
}

func (s *simulation) run(log *slog.Logger) (dumps []checker.Dump, err error) {
	s.DropAt = s.drawDropTime(draw.NewRand(s.Seed, "drop time"))
	s.CreateAt = s.drawCreationTime(draw.NewRand(s.Seed, "creation time"))
	s.Inspect = s.inspectNode
	if !s.Enabled[withCustomHTTP] {
		s.NewDefaultClient = s.newDefaultClient
	}
	s.workload, err = features.New(s.ctx, s.Config, s.cluster, &s.Recorder, log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.workload.Close()) }()

	if err := s.setUp(); err != nil {
		return nil, fmt.Errorf("set up the cluster: %w", err)
	}
	var markRecovered context.CancelFunc
	s.recovered, markRecovered = context.WithCancel(s.ctx)
	defer markRecovered()

	// Run the clients and the faults.
	s.startsAt = s.Now()
	s.tasks.Go(func() { s.inspector.sampleViews(s.recovered, s.lab) })
	s.workload.Start()
	if s.Enabled[withCallers] {
		s.tasks.Go(func() { s.runCallers(log) })
	}
	if s.Enabled[features.WithUpgrade] {
		s.tasks.Go(s.upgrade)
	}
	if s.causal != nil {
		s.tasks.Go(s.runCausalClients)
	}
	if s.Enabled[withAutoManage] {
		s.tasks.Go(s.supervise)
	}
	if err := s.applyPlan(); err != nil {
		return nil, err
	}
	s.workload.AwaitLoad()
	s.countBackgroundWork()
	if err := s.countTrims(sim.Step{Do: sim.EndHeal}); err != nil {
		return nil, err
	}

	// End the faults, and wait for the replicas to converge without any reads.
	if s.Enabled[withAutoManage] {
		if err := s.awaitSelfRepair(); err != nil {
			return nil, err
		}
	}
	if err := s.lab.Recover(s.ctx); err != nil {
		return nil, err
	}
	markRecovered()
	s.workload.Stop()
	s.tasks.Wait()
	dumps, err = s.awaitConvergence()
	if err != nil {
		return dumps, err
	}

	s.convergedAt = s.Now()
	s.countQuietPeriods()
	s.checkBinaryCalls()
	firstRaised, allRaised := s.levelTransition()
	s.lab.Sometimes.SawIf(allRaised > firstRaised+time.Second, levelsDiffered)
	s.workload.Finish()
	if s.causal != nil {
		s.readCausalKeysFinally()
	}
	return dumps, nil
}

// countQuietPeriods counts the writes that began after no write had been in progress for features.MinQuietPeriod.
func (s *simulation) countQuietPeriods() {
	var busyUntil time.Duration
	for _, o := range s.Operations() {
		if o.F != history.Get {
			s.lab.Sometimes.SawIf(busyUntil > 0 && o.Began-busyUntil > features.MinQuietPeriod, wroteAfterQuiet)
			busyUntil = max(busyUntil, o.Ended)
		}
	}
}

const wroteAfterQuiet = "a write followed a quiet period"

func (s *simulation) setUp() error {
	first := s.lab.Nodes()[0].Process()
	for began := time.Now(); first.Status(s.ctx).Level < cmp.Or(s.options.HoldLevel, ring.Level); time.Sleep(time.Second) {
		if time.Since(began) > time.Minute {
			return errors.New("the format level does not rise")
		}
	}

	_, err := first.SetSettings(s.ctx, func(settings henge.Settings) (henge.Settings, error) {
		settings.LimitFallbacks = !s.Enabled[withAllFallbacks]
		if silent := s.options.GC.Silent; silent > 0 {
			settings.AutoJoin, settings.SilentMillis = true, silent.Milliseconds()
		}
		if s.Enabled[withAutoManage] {
			settings.AutoManage, settings.RemoveAfterMillis = true, removeAfter.Milliseconds()
		}
		if s.Enabled[features.WithFeedExpiry] {
			settings.FeedKeepMillis = features.FeedRetention.Milliseconds()
		}
		return settings, nil
	})
	if s.Enabled[withCallers] {
		err = errors.Join(err, callers.CreateBuckets(s.ctx, first))
	}
	err = errors.Join(err, s.workload.CreateBuckets())

	if s.Enabled[withDistance] {
		r, names, regions := draw.NewRand(s.Seed, "distances"), s.lab.Names(), max(2, s.options.Zones)
		s.roundTrip = draw.Between(r, s.minRoundTrip, maxRoundTrip)
		for i, a := range names {
			for j, b := range names {
				if i%regions != j%regions {
					s.lab.Net.SetDistance(a, b, s.roundTrip)
				}
			}
		}
		time.Sleep(distanceDelay)
	}

	s.sampleLayout()
	return err
}

// applyPlan executes the plan, with bursts of requests.
func (s *simulation) applyPlan() error {
	r := draw.NewRand(s.Seed, "bursts")
	for _, step := range s.plan {
		victim := s.victimOf(step)

		// Requests that precede a heal must complete before it, and those that precede a fault must not.
		lead := features.BurstLead
		if step.Do == sim.EndHeal {
			lead = 400 * time.Millisecond
		} else if s.Enabled[withFlapping] {
			lead = sequenceLead
		}
		if wait := s.startsAt + step.At - lead - s.Now(); wait > 0 && s.Now()+wait < s.startsAt+runLength && !s.Enabled[withoutBursts] {
			time.Sleep(wait)
			s.sendBurst(r, step, victim)
		}

		time.Sleep(s.startsAt + step.At - s.Now())
		if isLayoutChange(step) && step.At > runLength+time.Second {
			s.awaitCollection()
		}
		if err := s.countTrims(step); err != nil {
			return err
		}
		if err := s.lab.Do(s.stepContext(step), step); err != nil {
			return fmt.Errorf("%v: %w", step, err)
		}
		if step.Do == sim.FaultReset { // the proxy does the same to HTTP requests
			s.cluster.ResetBinaryConns(step.Node)
		}
		if step.Do == sim.FaultSplit && !s.Enabled[withFlapping] && step.At <= runLength {
			// No node has noticed the partition yet, so these puts must find the live nodes within their timeout.
			s.workload.BurstPuts(r)

			// These writes may be stored only on the victim's side, and are retried on the other.
			if victim != nil && s.Now() < s.startsAt+runLength {
				s.workload.Burst(r, labNode{victim, s.cluster})
			}
		}
		if isLayoutChange(step) || step.Do == sim.FaultWipe {
			s.tasks.Go(func() { s.trackChange(step) })
		}
	}
	return nil
}

// awaitCollection waits until garbage collection has removed all tombstones. It gives up after a while, because a run
// with a wrong clock may need a long grace period.
func (s *simulation) awaitCollection() {
	hasTombstones := func(n *sim.Node) bool {
		p := n.Process()
		if p == nil {
			return false
		}
		deletes := p.Status(s.ctx).Deletes
		return deletes != nil && deletes.Keys > 0
	}

	time.Sleep(minGrace)
	for began := s.Now(); s.Now()-began < minGrace && slices.ContainsFunc(s.lab.Members(), hasTombstones); {
		time.Sleep(5 * time.Second)
	}
}

// sendBurst sends requests just before a step: to its victim, or to any node before a partition heals.
func (s *simulation) sendBurst(r *rand.Rand, step sim.Step, victim *sim.Node) {
	switch {
	case step.Do == sim.FaultKeyIsolation:
		for range keyIsolationBursts {
			s.startSequences(r, draw.Pick(r, s.lab.Members()...), keyIsolationLength)
		}
	case s.Enabled[withFlapping] && step.Do == sim.FaultReorder:
		for range 5 {
			s.startSequences(r, cmp.Or(victim, draw.Pick(r, s.lab.Members()...)), reorderLength)
		}
	case s.Enabled[withFlapping] && victim != nil:
		s.startSequences(r, victim, sequenceLead)
		s.startSequences(r, victim, draw.Pick(r, 100*time.Millisecond, 500*time.Millisecond))
	case s.Enabled[withFlapping]:
	case s.Enabled[withRollouts] && (step.Do == sim.EndStart || r.IntN(4) > 0): // such a plan has about a hundred steps
	case victim != nil && s.Enabled[features.WithSweeps] && step.Do != sim.EndStart:
		s.workload.Sweep(r, func() features.Node { return labNode{victim, s.cluster} })
	case victim != nil:
		s.workload.Burst(r, labNode{victim, s.cluster})
	case step.Do == sim.EndHeal && s.Enabled[features.WithSweeps]:
		s.workload.Sweep(r, func() features.Node { return s.workload.DrawNode(r) })
	}
}

// trackChange records how long a layout change takes, which only the cluster decides.
func (s *simulation) trackChange(step sim.Step) {
	change := evidence.Fault{Kind: kindOf(step), Text: "in progress: " + step.String(), From: s.Now()}
	if step.Do == sim.FaultWipe {
		<-s.recovered.Done()
	}
	time.Sleep(time.Millisecond) // until the lab's operator has begun

	if err := s.lab.AwaitStableLayout(s.ctx); err != nil && s.ctx.Err() == nil {
		s.AddAnomaly("recovers", nil, "%v", err)
	}
	change.To = s.Now()
	s.sampleLayout()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, change)
	if step.Replicas != 0 {
		s.resizes = append(s.resizes, model.Resize{From: change.From, To: change.To, Replicas: step.Replicas, IsApplied: s.lab.ReplicationFactor() == step.Replicas})
	}
	if step.Do != sim.ChangeMembers || len(step.Leaving) > 0 {
		s.removals = append(s.removals, change.From)
	}
}

// kindOf returns the name under which the coverage of pairs counts a step.
func kindOf(step sim.Step) string {
	switch {
	case !isLayoutChange(step):
		return string(step.Do)
	case step.Do == sim.ChangeSwap:
		return "expulsion"
	case step.Interruption != "":
		return string(step.Interruption)
	case step.Replicas != 0:
		return resizing
	case len(step.Leaving) == 0:
		return "growth"
	case len(step.Joining) == 0:
		return "shrinkage"
	case len(step.Joining) == 1:
		return "replacement"
	}
	return "replacement of many"
}

// sampleLayout records which partitions each node stores from now on.
func (s *simulation) sampleLayout() {
	for _, n := range s.lab.Members() {
		if p := n.Process(); p != nil {
			sample := layoutSample{s.Now(), p.Layout()}
			s.mu.Lock()
			s.layouts = append(s.layouts, sample)
			s.mu.Unlock()
			return
		}
	}
}

// awaitConvergence waits until no hints are pending and the replicas of every key agree, and returns their states.
func (s *simulation) awaitConvergence() (dumps []checker.Dump, err error) {
	for began := time.Now(); time.Since(began) < features.RepairTimeout; time.Sleep(5 * time.Second) {
		pending := s.lab.Drain(s.ctx)
		dumps = nil
		for _, bucket := range append(s.workload.CheckedBuckets(), model.LockBucket, model.BasketBucket) {
			dumps = append(dumps, s.lab.DumpKeys(s.ctx, bucket, s.UsedKeys(bucket))...)
		}
		if s.causal != nil {
			dumps = append(dumps, s.lab.Dump(s.ctx, *s.causal)...)
		}

		result := checker.Converged(dumps, pending)
		if result.Valid == checker.Valid {
			return dumps, nil
		}
		err = fmt.Errorf("%v after the faults have ended, %v", features.RepairTimeout, result)
	}
	return dumps, err
}

func (s *simulation) describe() map[string]string {
	var names []string
	for name, isOn := range s.Enabled {
		if isOn {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	o := s.options
	return map[string]string{
		"cluster": fmt.Sprintf("%d nodes, %d spares, %d zones, replication factor %d, failures detected after %v", o.Nodes, o.Spares, o.Zones, o.Replicas, o.Detect),
		"drawn":   strings.Join(names, ", "),
		"buckets": s.DescribeSettings(),
		"plan":    fmt.Sprintf("times in plan.json are relative to %v into the run", s.startsAt),
	}
}
