package combined

import (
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
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// simulation is the state of one run.
type simulation struct {
	config
	recorder
	ctx       context.Context // ends with the run
	load      context.Context // ends when clients stop sending requests
	recovered context.Context // ends when all faults have ended
	lab       *lab.Lab
	clients   *lab.Host // the network endpoint of Redis and HTTP clients, which no fault affects
	goClient  *client.Client
	log       *slog.Logger
	dir       string // for backups

	features []feature
	startsAt time.Duration // of the load
	lastID   atomic.Int64
	actions  sync.WaitGroup // the clients' actions in flight
	tasks    sync.WaitGroup // the long-running clients

	// The state of single features.
	consumers     []*consumer
	restorePoints []restorePoint
	quiescence    checker.Report
	nearCaches    sync.Map    // *henge.Near by nearCacheKey
	hasNewQuorums atomic.Bool // the defaults in config.quorums no longer apply to the shared buckets
}

const (
	// actionInterval is the average time between two client actions, or between two races.
	actionInterval = 120 * time.Millisecond
	// burstLead is how long before a fault its victim receives a burst of requests. They are then in different phases
	// when the fault strikes, which would otherwise be rare, because a request takes about as long as this.
	burstLead = 6 * time.Millisecond
	// repairTimeout limits the time that the cluster may take to converge, or a client to finish, without faults.
	repairTimeout = 6 * time.Minute
)

// simulate runs and checks one seed. It must be called in a synctest bubble. A run that cannot be completed is reported
// as an anomaly, so that its history and logs are saved like those of any other.
func simulate(ctx context.Context, c config, dir string, log *slog.Logger) (evidence.Run, error) {
	c.options.Logger = log
	opened := time.Now()
	l, err := lab.Open(ctx, c.options)
	if err != nil {
		return evidence.Run{}, err
	}

	ctx, cancel := context.WithCancel(ctx)
	s := &simulation{config: c, ctx: ctx, lab: l, clients: l.Net.Host("clients"), log: log, dir: dir}
	s.opened = opened
	s.features = slices.DeleteFunc(features(), func(f feature) bool { return !c.enabled[f.name] })
	if c.causal != nil {
		s.features = append(s.features, causalClients)
	}
	dumps, runErr := s.run()
	out := l.Evidence()

	cancel()
	s.tasks.Wait()
	if err := errors.Join(runErr, l.Close()); err != nil {
		s.addAnomaly("recovers", nil, "%v", err)
	}
	time.Sleep(time.Minute) // let outstanding timers fire before the bubble ends

	out.Faults = append(out.Faults, s.changes...)
	m := newModel(&s.config, &s.recorder, out.Faults)
	out.History = s.buildHistory(l.History.History())
	out.Dumps = dumps
	out.Facts = s.describe()
	if manifest, err := os.ReadFile(filepath.Join(dir, "backup.json")); err == nil {
		log.Info("backup manifest", "node", "backups", "json", string(manifest))
	}

	out.Report = append(m.check(s.features), m.checkLinearizable(out.History))
	if runErr == nil {
		out.Report = append(out.Report, checker.Converged(dumps, nil))
	}
	if c.causal != nil {
		out.Report = mergeResults(out.Report, append(m.checkCausal(l.History.History()), s.quiescence...)...)
	}
	out.Pairs = m.coverPairs()

	out.Plan, err = json.MarshalIndent(c.plan, "", "\t")
	return out, errors.Join(err, out.History.Check())
}

func (s *simulation) run() ([]checker.Dump, error) {
	if err := s.setUp(); err != nil {
		return nil, fmt.Errorf("set up the cluster: %w", err)
	}
	closeClient, err := s.connectGoClient()
	if err != nil {
		return nil, err
	}
	defer closeClient()

	var stopLoad, markRecovered context.CancelFunc
	s.startsAt = s.now()
	s.load, stopLoad = context.WithTimeout(s.ctx, runLength)
	defer stopLoad()
	s.recovered, markRecovered = context.WithCancel(s.ctx)
	defer markRecovered()

	// Run the clients and the faults.
	for _, f := range s.features {
		if f.run != nil {
			s.tasks.Go(func() { f.run(s, newRand(s.seed, "run "+f.name)) })
		}
	}
	s.actions.Go(s.generateLoad)
	err = s.applyPlan()
	<-s.load.Done()
	s.actions.Wait()
	if err != nil {
		return nil, err
	}

	// End the faults, and wait for the replicas to converge without any reads.
	if err := s.lab.Recover(s.ctx); err != nil {
		return nil, err
	}
	markRecovered()
	s.tasks.Wait()
	dumps, err := s.awaitConvergence()
	if err != nil {
		return dumps, err
	}

	r := newRand(s.seed, "finish")
	for _, bucket := range s.checkedBuckets() {
		s.readFinally(r, bucket, bucket, func(*operation) {})
	}
	for _, f := range s.features {
		if f.finish != nil {
			f.finish(s, r)
		}
	}
	return dumps, nil
}

func (s *simulation) setUp() error {
	first := s.lab.Nodes()[0].Process()
	for began := time.Now(); first.Status(s.ctx).Level < ring.Level; time.Sleep(time.Second) {
		if time.Since(began) > time.Minute {
			return errors.New("the format level does not rise")
		}
	}

	_, err := first.SetSettings(s.ctx, func(settings henge.Settings) (henge.Settings, error) {
		settings.AutoBuckets = false // a put would recreate a dropped bucket with another policy
		settings.LimitFallbacks = !s.enabled[withAllFallbacks]
		if silent := s.options.Forget.Silent; silent > 0 {
			settings.AutoJoin, settings.SilentMillis = true, silent.Milliseconds()
		}
		if s.enabled[withFeedExpiry] {
			settings.FeedKeepMillis = feedRetention.Milliseconds()
		}
		return settings, nil
	})
	for _, name := range []string{siblingsBucket, lwwBucket, documentBucket, counterBucket, lockBucket, quotaBucket} {
		if settings, isUsed := s.bucketSettings(name); isUsed && err == nil {
			_, err = first.CreateBucket(s.ctx, name, settings)
		}
	}

	if s.enabled[withDistance] {
		r, names, regions := newRand(s.seed, "distances"), s.lab.Names(), max(2, s.options.Zones)
		roundTrip := between(r, 5*time.Millisecond, 80*time.Millisecond)
		for i, a := range names {
			for j, b := range names {
				if i%regions != j%regions {
					s.lab.Net.SetDistance(a, b, roundTrip)
				}
			}
		}
	}

	time.Sleep(3 * time.Second) // until every node has the buckets
	s.sampleLayout()
	return err
}

// generateLoad starts client actions until the load ends. Every fourth time, several clients race for one key.
func (s *simulation) generateLoad() {
	r := newRand(s.seed, "load")
	for sleep(s.load, between(r, 0, 2*actionInterval)) {
		bucket, key, clients := s.drawBucket(r), s.drawKey(r), 1
		if r.IntN(4) == 0 {
			clients = 2 + r.IntN(3)
		}
		for range clients {
			s.startAction(r, s.drawFeature(r), s.drawNode(r), bucket, key)
		}
	}
}

// sweep runs an action on all keys at once. Each key has the same feature and bucket throughout a run, so that its
// requests before and after a fault compete.
func (s *simulation) sweep(r *rand.Rand, node func() *lab.Node) {
	var weighted []feature
	for _, f := range s.features {
		weighted = append(weighted, slices.Repeat([]feature{f}, f.sweeps)...)
	}

	choice := newRand(s.seed, "sweeping features")
	for i := range s.keys {
		f, bucket := pick(choice, weighted...), pick(choice, siblingsBucket, lwwBucket, lwwBucket, lwwBucket)

		// Most actions begin two round trips before the fault, when it finds a conditional write on only some replicas.
		delay := between(r, time.Millisecond, 3*time.Millisecond)
		if r.IntN(4) == 0 {
			delay = between(r, 0, burstLead)
		}
		s.startActionAfter(delay, r, f, node(), bucket, keyName(i))
	}
}

func (s *simulation) drawFeature(r *rand.Rand) feature {
	for {
		if f := pick(r, s.features...); f.act != nil {
			return f
		}
	}
}

// startAction starts the action of a feature within burstLead.
func (s *simulation) startAction(r *rand.Rand, f feature, node *lab.Node, bucket, key string) {
	s.startActionAfter(between(r, 0, burstLead), r, f, node, bucket, key)
}

func (s *simulation) startActionAfter(delay time.Duration, r *rand.Rand, f feature, node *lab.Node, bucket, key string) {
	c := s.newSession(rand.New(rand.NewPCG(r.Uint64(), 0)), f.name, node, bucket, key)
	c.quorums = s.drawRequestQuorums(r)
	c.usesHTTP = s.enabled[withHTTP] && r.IntN(2) == 0
	s.actions.Go(func() {
		time.Sleep(delay)
		f.act(c)
	})
}

func (s *simulation) drawBucket(r *rand.Rand) string {
	return pick(r, siblingsBucket, lwwBucket, lwwBucket)
}

// drawKey returns a key from a window that moves over all keys during the run, or now and then an earlier one.
func (s *simulation) drawKey(r *rand.Rand) string {
	const window = 3
	first := int(time.Duration(s.keys-window+1) * (s.now() - s.startsAt) / (runLength + time.Second))
	if r.IntN(16) == 0 {
		return keyName(r.IntN(first + 1))
	}
	return keyName(first + r.IntN(window))
}

func keyName(i int) string { return fmt.Sprintf("k%02d", i) }

// drawNode returns a random node that a client might use. The node is down only if all are.
func (s *simulation) drawNode(r *rand.Rand) *lab.Node {
	nodes := slices.DeleteFunc(slices.Clone(s.lab.Nodes()), func(n *lab.Node) bool { return !n.Serving() })
	if len(nodes) == 0 {
		nodes = s.lab.Members()
	}
	return nodes[r.Uint64()%uint64(len(nodes))]
}

// applyPlan executes the plan, with bursts of requests.
func (s *simulation) applyPlan() error {
	r := newRand(s.seed, "bursts")
	for _, step := range s.plan {
		victim := s.lab.Node(step.Node + step.From)
		if step.Do == lab.FaultSplit && len(step.Groups[0]) > 0 {
			victim = s.lab.Node(step.Groups[0][0])
		}

		// Requests that precede a heal must complete before it, and those that precede a fault must not.
		lead := burstLead
		if step.Do == lab.EndHeal {
			lead = 400 * time.Millisecond
		}
		if wait := s.startsAt + step.At - lead - s.now(); wait > 0 && s.now()+wait < s.startsAt+runLength {
			time.Sleep(wait)
			s.sendBurst(r, step, victim)
		}

		time.Sleep(s.startsAt + step.At - s.now())
		if isLayoutChange(step) && step.At > runLength+time.Second {
			s.awaitCollection()
		}
		if err := s.lab.Do(s.ctx, step); err != nil {
			return fmt.Errorf("%v: %w", step, err)
		}
		if step.Do == lab.FaultSplit {
			// No node has noticed the partition yet, so these puts must find the live nodes within their timeout.
			for range 8 {
				s.startAction(r, feature{name: "puts", act: putBlindly}, s.drawNode(r), s.drawBucket(r), s.drawKey(r))
			}
		}
		if isLayoutChange(step) || step.Do == lab.FaultWipe {
			s.tasks.Go(func() { s.trackChange(step) })
		}
	}
	return nil
}

// awaitCollection waits until garbage collection has removed all tombstones. It gives up after a while, because a run
// with a wrong clock may need a long grace period.
func (s *simulation) awaitCollection() {
	hasTombstones := func(n *lab.Node) bool {
		p := n.Process()
		if p == nil {
			return false
		}
		deletes := p.Status(s.ctx).Deletes
		return deletes != nil && deletes.Keys > 0
	}

	time.Sleep(minGrace)
	for began := s.now(); s.now()-began < minGrace && slices.ContainsFunc(s.lab.Members(), hasTombstones); {
		time.Sleep(5 * time.Second)
	}
}

// sendBurst sends requests just before a step: to its victim, or to any node before a partition heals.
func (s *simulation) sendBurst(r *rand.Rand, step lab.Step, victim *lab.Node) {
	switch {
	case victim != nil && s.enabled[withSweeps] && step.Do != lab.EndStart:
		s.sweep(r, func() *lab.Node { return victim })
	case victim != nil:
		for range 8 {
			s.startAction(r, s.drawFeature(r), victim, s.drawBucket(r), s.drawKey(r))
		}
	case step.Do == lab.EndHeal && s.enabled[withSweeps]:
		s.sweep(r, func() *lab.Node { return s.drawNode(r) })
	}
}

// trackChange records how long a layout change takes, which only the cluster decides.
func (s *simulation) trackChange(step lab.Step) {
	change := evidence.Fault{Kind: kindOf(step), Text: "in progress: " + step.String(), From: s.now()}
	if step.Do == lab.FaultWipe {
		<-s.recovered.Done()
	}
	time.Sleep(time.Millisecond) // until the lab's operator has begun

	if err := s.lab.AwaitStableLayout(s.ctx); err != nil && s.ctx.Err() == nil {
		s.addAnomaly("recovers", nil, "%v", err)
	}
	change.To = s.now()
	s.sampleLayout()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, change)
	if step.Do != lab.ChangeMembers || len(step.Leaving) > 0 {
		s.removals = append(s.removals, change.From)
	}
}

// kindOf returns the name under which the coverage of pairs counts a step.
func kindOf(step lab.Step) string {
	switch {
	case !isLayoutChange(step):
		return string(step.Do)
	case step.Do == lab.ChangeSwap:
		return "expulsion"
	case step.Twist != "":
		return string(step.Twist)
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
			sample := layoutSample{s.now(), p.Layout()}
			s.mu.Lock()
			s.layouts = append(s.layouts, sample)
			s.mu.Unlock()
			return
		}
	}
}

// checkedBuckets returns the buckets whose final state the model checks.
func (s *simulation) checkedBuckets() []string {
	buckets := slices.Clone(sharedBuckets)
	if s.enabled["documents"] {
		buckets = append(buckets, documentBucket)
	}
	if s.enabled["counters"] {
		buckets = append(buckets, counterBucket)
	}
	return buckets
}

// awaitConvergence waits until no hints are pending and the replicas of every key agree, and returns their states.
func (s *simulation) awaitConvergence() (dumps []checker.Dump, err error) {
	for began := time.Now(); time.Since(began) < repairTimeout; time.Sleep(5 * time.Second) {
		pending := s.lab.Drain(s.ctx)
		dumps = nil
		for _, bucket := range s.checkedBuckets() {
			dumps = append(dumps, s.lab.DumpKeys(s.ctx, bucket, s.usedKeys(bucket))...)
		}
		if s.causal != nil {
			dumps = append(dumps, s.lab.Dump(s.ctx, *s.causal)...)
		}

		result := checker.Converged(dumps, pending)
		if result.Valid == checker.Valid {
			return dumps, nil
		}
		err = fmt.Errorf("%v after the faults have ended, %v", repairTimeout, result)
	}
	return dumps, err
}

// readFinally reads every key of the bucket original from all replicas of the bucket source. It passes each operation
// to adjust.
func (s *simulation) readFinally(r *rand.Rand, source, original string, adjust func(*operation)) {
	for _, key := range s.usedKeys(original) {
		c := s.newSession(r, finalRead, s.drawNode(r), source, key)
		c.quorums = quorums{r: henge.All, strict: henge.On}
		if _, err := c.Get(s.ctx, key, henge.ReadOptions{Timeout: 10 * time.Second}); err != nil && !errors.Is(err, henge.ErrNotFound) {
			s.addAnomaly("recovers", c.last, "the final read failed: %v", err)
		}

		c.last.bucket, c.last.isFinal = original, true
		adjust(c.last)
	}
}

// finalRead is the feature of the reads that establish the final state.
const finalRead = "final read"

func (s *simulation) describe() map[string]string {
	var names []string
	for name, isOn := range s.enabled {
		if isOn {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	o := s.options
	return map[string]string{
		"cluster": fmt.Sprintf("%d nodes, %d spares, %d zones, replication factor %d, failures detected after %v", o.Nodes, o.Spares, o.Zones, o.Replicas, o.Detect),
		"drawn":   strings.Join(names, ", "),
		"buckets": fmt.Sprintf("%d keys, values of %v bytes, default TTL %v, quorums %v", s.keys, s.valueSizes, s.defaultTTL, s.quorums),
		"plan":    fmt.Sprintf("times in plan.json are relative to %v into the run", s.startsAt),
	}
}

// sleep waits for d of virtual time. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}
