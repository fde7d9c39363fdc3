package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// datasetSize is a number of keys and their value size in bytes.
type datasetSize struct {
	Keys int `json:"keys"`
	Size int `json:"size"`
}

// parseDatasetSizes parses a list such as 10000,1000000x100, where the optional xN is the value size.
func parseDatasetSizes(list string, defaultSize int) (all []datasetSize, err error) {
	for word := range strings.SplitSeq(list, ",") {
		keys, size, sized := strings.Cut(word, "x")
		a := datasetSize{Size: defaultSize}
		a.Keys, err = strconv.Atoi(keys)
		if err == nil && sized {
			a.Size, err = strconv.Atoi(size)
		}
		if err != nil || a.Keys < 1 || a.Size < 0 {
			return nil, fmt.Errorf("%q: want a number of keys, or KEYSxBYTES", word)
		}
		all = append(all, a)
	}
	return all, nil
}

func (a datasetSize) String() string {
	return fmt.Sprintf("%s keys of %d bytes", formatThousands(a.Keys), a.Size)
}

// growthHooks are the system-specific operations that -growth needs.
type growthHooks struct {
	// fill bulk-loads the keys of l, faster than individual puts would. It may restart the cluster.
	fill func(ctx context.Context, c *cluster, l loadgen.Load, logf func(format string, args ...any)) error
	// settled returns an error while the nodes are still doing background work after a start. It is optional.
	settled func(ctx context.Context, s nodeConfig) error
	// replace starts a new node in place of the killed node, and returns once the new node has all keys. If the
	// function is nil, replacement is not measured.
	replace func(ctx context.Context, c *cluster) error
}

// bucketTarget is a target that supports additional buckets.
type bucketTarget interface {
	target
	// PutIn stores a key in the given bucket.
	PutIn(ctx context.Context, bucket, key string) error
	// List lists the given bucket and returns the number of keys.
	List(ctx context.Context, bucket string) (int, error)
}

// listedBuckets are small buckets whose listing time is measured while the main bucket grows.
var listedBuckets = []struct {
	bucket string
	keys   int
	figure string
}{
	{"one", 1, listOne},
	{"thousand", 1000, listThousand},
}

// growthResult holds the figures of one system at one dataset size.
type growthResult struct {
	System string `json:"system"`
	datasetSize
	Figures map[string]float64 `json:"figures"`
	Note    string             `json:"note,omitempty"` // why figures are missing
}

// fillTimeout bounds the bulk load of a dataset.
const fillTimeout = 4 * time.Minute

// errSkipped means that a dataset is too large for a system to load in time.
var errSkipped = errors.New("skipped")

// measureGrowth measures every system at every dataset size, and then when idle.
func (b *benchmark) measureGrowth(ctx context.Context, chosen []system) error {
	var problems []error
	for _, a := range b.datasets {
		for _, sys := range chosen {
			if sys.growth == nil {
				continue
			}

			// A failure is noted in the results, and the other systems are still measured.
			g := growthResult{System: sys.accessPaths[0].name, datasetSize: a, Figures: make(map[string]float64)}
			if err := b.measureDataset(ctx, sys, &g); err != nil {
				if !errors.Is(err, errSkipped) {
					problems = append(problems, fmt.Errorf("%s with %s: %w", g.System, a, err))
				}
				g.Note += err.Error()
				b.logf("%s with %s: %v", g.System, a, err)
			}
			b.growthResults = append(b.growthResults, g)
			if err := context.Cause(ctx); err != nil {
				return errors.Join(problems...)
			}
		}
	}

	for _, sys := range chosen {
		if sys.growth != nil && context.Cause(ctx) == nil {
			problems = append(problems, b.measureIdle(ctx, sys))
		}
	}
	return errors.Join(problems...)
}

// growthRun measures one system at one dataset size.
type growthRun struct {
	*benchmark // configured for the dataset size being measured
	c          *cluster
	t          bucketTarget // client for all measurements, opened from accessPaths[0]
	g          *growthResult
}

// measureDataset runs all growth measurements for sys at the dataset size of g, and stores the results in g.
func (b *benchmark) measureDataset(ctx context.Context, sys system, g *growthResult) (err error) {
	// A separate benchmark keeps this dataset's settings and measurements apart from the others.
	one := &benchmark{options: b.options, log: b.log}
	one.keys = g.Keys
	one.size = g.Size
	one.clients = []int{b.maxClients()}

	dir := filepath.Join(b.dir, fmt.Sprintf("%s-%d", sys.name, g.Keys))
	c, err := startCluster(ctx, sys, dir)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.stop())
		if err == nil || errors.Is(err, errSkipped) {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()

	// The steps share one cluster, so those that kill or replace a node come last.
	m := &growthRun{benchmark: one, c: c, g: g}
	for _, step := range []func(context.Context) error{m.fillKeys, m.measureRestart, m.openClient, m.measureListings, m.measureLoads, m.measureListingFailover, m.measureReplacement} {
		if err = step(ctx); err != nil {
			break
		}
	}
	if m.t != nil {
		err = errors.Join(err, m.t.Close())
	}
	return err
}

func (m *growthRun) recordFigure(figure string, value float64) {
	m.g.Figures[figure] = value
	m.logf("%s, %s: %s: %s", m.g.System, m.g.datasetSize, figure, formatFigure(value))
}

func (m *growthRun) fillKeys(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, fillTimeout, fmt.Errorf("%w: not stored within %v", errSkipped, fillTimeout))
	defer cancel()
	began := time.Now()
	err := m.c.sys.growth.fill(ctx, m.c, m.newLoad(puts, fillClients), m.logf)
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	m.logf("%s, %s: stored in %s s", m.g.System, m.g.datasetSize, formatFigure(time.Since(began).Seconds()))
	return err
}

// measureRestart restarts all nodes, and measures the time until they are ready and until they have finished their
// background work after the start.
func (m *growthRun) measureRestart(ctx context.Context) error {
	if err := m.c.stop(); err != nil {
		return err
	}
	began := time.Now()
	if err := m.c.start(ctx); err != nil {
		return err
	}
	m.recordFigure(startReady, time.Since(began).Seconds())

	if m.c.sys.growth.settled == nil {
		return nil
	}

	// A cluster that does not settle can still be measured, so this is only a note.
	if err := m.c.waitSettled(ctx); err != nil {
		m.g.Note = fmt.Sprintf("after the restart: %v. ", err)
		return context.Cause(ctx)
	}
	m.recordFigure(startSettled, time.Since(began).Seconds())
	return nil
}

// waitSettled waits until the nodes have finished their background work after a start.
func (c *cluster) waitSettled(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	return poll(ctx, func() error { return c.sys.growth.settled(ctx, c.config) })
}

// poll calls try until it succeeds. If ctx is done first, the error includes the last failure.
func poll(ctx context.Context, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// openClient opens the system's primary client, accessPaths[0], and fills the small buckets whose listing time is
// measured.
func (m *growthRun) openClient(ctx context.Context) error {
	t, err := m.c.sys.accessPaths[0].open(ctx, m.c.config)
	if err != nil {
		return err
	}
	var ok bool
	m.t, ok = t.(bucketTarget)
	if !ok {
		return errors.Join(fmt.Errorf("%s does not support multiple buckets", m.g.System), t.Close())
	}
	for _, l := range listedBuckets {
		for i := range l.keys {
			if err := m.t.PutIn(ctx, l.bucket, loadgen.Key(i)); err != nil {
				return fmt.Errorf("bucket %s: %w", l.bucket, err)
			}
		}
	}
	return nil
}

// Limits on how often and for how long a bucket is listed repeatedly to measure its median listing time.
const (
	listings    = 5
	slowListing = 3 * time.Second
)

func (m *growthRun) measureListings(ctx context.Context) error {
	for _, l := range listedBuckets {
		var took []float64
		for began := time.Now(); len(took) < listings && time.Since(began) < slowListing; {
			began := time.Now()
			n, err := m.t.List(ctx, l.bucket)
			if err == nil && n != l.keys {
				err = fmt.Errorf("%d keys, want %d", n, l.keys)
			}
			if err != nil {
				return fmt.Errorf("list bucket %s: %w", l.bucket, err)
			}
			took = append(took, millisSince(began))
		}
		m.recordFigure(l.figure, median(took))
	}
	return nil
}

// lowPutRate, in puts per second, leaves the nodes idle most of the time.
const lowPutRate = 600

// measureLoads runs the standard workloads, and then puts at lowPutRate.
func (m *growthRun) measureLoads(ctx context.Context) error {
	if err := m.measureAccessPath(ctx, m.c, m.c.sys.accessPaths[0], m.t, 0); err != nil {
		return err
	}

	memory := int64(0)
	for _, p := range m.points {
		for figure, value := range pointFigures(p) {
			m.recordFigure(figure, value)
		}
		memory = max(memory, p.Memory)
	}
	m.recordFigure(memoryOfNode, float64(memory)/nodes/(1<<20))

	l := m.newLoad(puts, spareClients*m.maxClients())
	l.Rate = lowPutRate
	l.Processes = m.c.processes()
	r, err := loadgen.Run(ctx, m.t, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}
	m.recordFigure(cpuLowRate, newMeasurement(r).CPUNodes)
	return nil
}

// measureListingFailover runs measureFailover while another client repeatedly lists a bucket.
func (m *growthRun) measureListingFailover(ctx context.Context) error {
	stopped := make(chan struct{})
	longest := 0.0
	var failed error
	var listing sync.WaitGroup
	listing.Go(func() {
		for {
			select {
			case <-stopped:
				return
			case <-time.After(pollInterval): // pace the listings so that they add little load
			}
			began := time.Now()
			if _, err := m.t.List(ctx, listedBuckets[len(listedBuckets)-1].bucket); err != nil {
				failed = err
			}
			longest = max(longest, millisSince(began))
		}
	})

	err := m.measureFailover(ctx, m.c, nodeKilled, 0)
	close(stopped)
	listing.Wait()
	if err != nil || len(m.failovers) == 0 {
		return err
	}

	d := m.failovers[0]
	m.recordFigure(failoverSlowest, d.Slowest/1e3)
	m.recordFigure(failoverErrors, float64(d.Failed))
	m.recordFigure(failoverListing, longest)
	if failed != nil {
		m.g.Note += fmt.Sprintf("a listing failed while a node was killed: %v. ", failed)
	}
	return nil
}

// replaceTimeout bounds the replacement of a dead node, which takes over five minutes with ten million keys.
const replaceTimeout = 20 * time.Minute

// measureReplacement measures how long a new node takes to replace the killed one.
func (m *growthRun) measureReplacement(ctx context.Context) error {
	dead := slices.IndexFunc(m.c.nodes, func(p *nodeProcess) bool { return p.killed })
	if dead < 0 || m.c.sys.growth.replace == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, replaceTimeout, fmt.Errorf("the dead node was not replaced within %v", replaceTimeout))
	defer cancel()
	m.c.config.Dead = dead
	began := time.Now()
	err := m.c.sys.growth.replace(ctx, m.c)
	if err == nil {
		m.recordFigure(replaceTime, time.Since(began).Seconds())
	}
	return err
}

func millisSince(began time.Time) float64 { return time.Since(began).Seconds() * 1e3 }

// idleResult is the CPU use of a nearly idle node.
type idleResult struct {
	Name    string  `json:"name"`
	Percent float64 `json:"percent_of_a_core"`
}

// manyPartitions is a partition count suitable for a cluster of hundreds of nodes.
const manyPartitions = 4096

// measureIdle measures the idle CPU use of sys. Henge is also measured with manyPartitions.
func (b *benchmark) measureIdle(ctx context.Context, sys system) error {
	err := b.measureIdleCluster(ctx, sys, sys.accessPaths[0].name)
	if err == nil && sys.name == hengeCommand {
		err = b.measureIdleCluster(ctx, sys, fmt.Sprintf("%s, %s partitions", sys.accessPaths[0].name, formatThousands(manyPartitions)), "--partitions", fmt.Sprint(manyPartitions))
	}
	return err
}

const (
	idleWarmUp   = 10 * time.Second
	idleDuration = 15 * time.Second
)

// measureIdleCluster starts a new cluster and records its idle CPU use under name.
func (b *benchmark) measureIdleCluster(ctx context.Context, sys system, name string, flags ...string) (err error) {
	dir := filepath.Join(b.dir, sys.name+"-idle")
	c, err := startCluster(ctx, sys, dir, flags...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop(), os.RemoveAll(dir)) }()
	t, err := sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return err
	}
	// loadgen measures CPU use only while it sends requests, so send one get per second for the key that checkReady
	// wrote.
	l := loadgen.Load{
		Workload: loadgen.Mix("idle", 100), Keys: 1, Size: 1, Clients: 1, Rate: 1, Seed: b.seed, Kind: error.Error,
		WarmUp: idleWarmUp, Duration: idleDuration, Processes: c.processes(),
	}
	r, err := loadgen.Run(ctx, t, l)
	if err := errors.Join(err, context.Cause(ctx), t.Close()); err != nil {
		return err
	}

	cores := 0.0
	for _, u := range r.Use {
		if u.Error != "" {
			return errors.New(u.Error)
		}
		if u.Name != loadName {
			cores += u.Cores / nodes
		}
	}
	b.idleResults = append(b.idleResults, idleResult{name, 100 * cores})
	b.logf("%s, idle: %s %% of a core for each node", name, formatFigure(100*cores))
	return nil
}
