package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// catalogueDefaults replace the defaults of other flags when -catalogue is set. With -keys 0, -multiple decides the number
// of keys.
var catalogueDefaults = []string{"-systems", hengeCommand, "-keys", "0", "-size", "10240", "-seconds", "240", "-warm-up", "20"}

const (
	catalogueMemoryMiB = 192 // the least that "henge serve" accepts
	// minCatalogueProcs is what Go gives a container, whatever its CPU limit.
	minCatalogueProcs = 2
	// capacityShare is the duration of a closed loop, as a fraction of that of an open loop. The default of 72 s is long
	// enough for the compaction backlog to become level. A shorter loop defers its compactions, and so overstates the capacity.
	capacityShare = 0.3

	// A node's first garbage collection scan is due after the grace period divided by firstScanGraceDivisor, but after
	// ten minutes at the latest. maxCatalogueSeconds keeps that limit from moving the scan, and the closed loops before it.
	firstScanGraceDivisor = 20
	maxCatalogueSeconds   = 900
	minGrace              = time.Minute
)

// The names in -loads.
const (
	searchGroup = "search"
	ttlGroup    = "ttl" // it comes last, because the keys keep their TTL
)

var catalogueMixes = loadgen.Workloads{reads, mixed}

// validateCatalogue rejects the options that -catalogue cannot follow.
func (o options) validateCatalogue() error {
	for _, group := range o.loadGroups {
		if group != searchGroup && group != ttlGroup {
			return fmt.Errorf("unknown load %q: want search or ttl", group)
		}
	}

	switch {
	case !slices.Equal(o.systems, []string{hengeCommand}):
		return errors.New("-catalogue measures only Henge: leave out -systems, and choose its binary with -henge")
	case o.searchSteps < 1:
		return fmt.Errorf("-steps %d: want at least 1", o.searchSteps)
	case o.seconds+2*o.warmUp > maxCatalogueSeconds:
		return fmt.Errorf("-seconds and twice -warm-up exceed %d together, so the nodes would scan before the middle of a load", maxCatalogueSeconds)
	}
	return nil
}

// figure is one result of -catalogue, other than a latency.
type figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

// catalogueRun measures a Henge cluster whose data exceeds its memory.
type catalogueRun struct {
	*benchmark
	cluster   *cluster
	floor     *cluster
	probe     diskProbe
	capacity  map[string]float64 // by the name of the workload
	figures   []figure
	searches  []*rateSearch
	sustained []sustainedLoad
}

// catalogueProcs is what "henge dev" gives a node.
func catalogueProcs() int { return max(minCatalogueProcs, (runtime.NumCPU()+nodes-1)/nodes) }

// measureCatalogue stores every key, and measures the capacity and the latency. It writes the results that it has even
// after a failure.
func (b *benchmark) measureCatalogue(ctx context.Context, sys system) (err error) {
	m := &catalogueRun{
		benchmark: b,
		cluster:   &cluster{sys: sys, dir: b.dir, subdir: "catalogue-" + sys.name, procs: catalogueProcs()},
		floor:     &cluster{sys: floorSystem(), dir: b.dir, subdir: "catalogue-" + floorName},
		capacity:  map[string]float64{},
	}
	defer func() { err = m.finish(err) }()

	if err := m.floor.startOnFreePorts(ctx); err != nil {
		return err
	}
	m.probe.file, err = createFloorFile(m.probePath())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.probe.file.Close()) }()

	if err := m.measureCapacity(ctx); err != nil {
		return err
	}
	if slices.Contains(m.loadGroups, searchGroup) {
		if err := m.searchRates(ctx); err != nil {
			return err
		}
	}
	if slices.Contains(m.loadGroups, ttlGroup) {
		return m.measureWithTTL(ctx)
	}
	return nil
}

func (m *catalogueRun) probePath() string { return filepath.Join(m.floor.nodeDir(0), probeFile) }

// measureCapacity fills the new cluster, runs the closed loops, and leaves the cluster stopped.
func (m *catalogueRun) measureCapacity(ctx context.Context) error {
	if err := m.cluster.startOnFreePorts(ctx, "--memory-mib", strconv.Itoa(catalogueMemoryMiB)); err != nil {
		return err
	}
	if err := errors.Join(m.putEveryKey(ctx, "new keys"), m.cluster.stop()); err != nil {
		return err
	}

	// The puts of these loads follow a restart, so they leave obsolete actors for garbage collection to consider.
	return m.runRestarted(ctx, func(ctx context.Context) error {
		for _, w := range catalogueMixes {
			l := m.newLoad(w, m.clients)
			l.WarmUp = 0
			l.Duration = time.Duration(capacityShare * float64(l.Duration))
			result := sustainedLoad{Load: w.Name + ", closed loop"}
			if err := m.sustain(ctx, l, &result); err != nil {
				return err
			}
			m.capacity[w.Name] = result.Rate
		}
		return m.scheduleScan(ctx)
	})
}

// searchRates finds the highest rate of each mix that meets the latency target. The mixes alternate, so that an interrupted
// run has a result for both.
func (m *catalogueRun) searchRates(ctx context.Context) error {
	for _, w := range catalogueMixes {
		m.searches = append(m.searches, &rateSearch{Workload: w.Name, Capacity: m.capacity[w.Name]})
	}

	for range m.searchSteps {
		for i, w := range catalogueMixes {
			result, err := m.measureOpenLoop(ctx, w, m.searches[i].nextRate())
			if err != nil {
				return err
			}
			m.searches[i].record(result)
		}
	}
	return nil
}

// scheduleScan sets the grace period so that, after a restart, the first scan is due in the middle of an open loop.
func (m *catalogueRun) scheduleScan(ctx context.Context) error {
	l := m.newLoad(mixed, 1)
	grace := max(minGrace, firstScanGraceDivisor*(l.WarmUp+l.Duration/2))
	return withHengeClient(m.cluster.config, func(h *client.Client) error {
		_, err := h.SetSettings(ctx, client.SettingsChange{GraceMillis: new(grace.Milliseconds())})
		return err
	})
}

// runRestarted starts the stopped cluster, calls measure while it keeps the data out of the page cache, and stops the cluster.
func (m *catalogueRun) runRestarted(ctx context.Context, measure func(context.Context) error) error {
	if err := m.cluster.start(ctx); err != nil {
		return err
	}
	return errors.Join(m.withoutPageCache(ctx, measure), m.cluster.stop())
}

// measureOpenLoop measures the floor under a load, and then the restarted cluster.
func (m *catalogueRun) measureOpenLoop(ctx context.Context, w loadgen.Workload, rate float64) (result sustainedLoad, err error) {
	l := m.newLoad(w, spareClients*m.clients)
	l.Rate = rate
	result.Load = fmt.Sprintf("%s at %s/s", w.Name, formatFigure(rate))
	result.Floor, err = m.measureFloor(ctx, l)
	if err != nil {
		return result, err
	}

	// The start is part of the warm-up, so that no node's scan is due before the middle of the load.
	warmUpEnd := time.Now().Add(l.WarmUp)
	err = m.runRestarted(ctx, func(ctx context.Context) error {
		l.WarmUp = max(time.Until(warmUpEnd), 0)
		return m.sustain(ctx, l, &result)
	})
	return result, err
}

// measureWithTTL gives the bucket a TTL that outlasts the run, overwrites every key, and repeats the first load of a search.
func (m *catalogueRun) measureWithTTL(ctx context.Context) error {
	err := m.runRestarted(ctx, func(ctx context.Context) error {
		err := withHengeClient(m.cluster.config, func(h *client.Client) error {
			_, err := h.SetBucket(ctx, bucketName, client.BucketChange{TTL: new("24h")})
			return err
		})
		if err != nil {
			return err
		}
		return m.putEveryKey(ctx, "overwrites")
	})
	if err != nil {
		return err
	}

	w := mixed
	w.Name += " with a TTL"
	_, err = m.measureOpenLoop(ctx, w, firstUtilization*m.capacity[mixed.Name])
	return err
}

// floorShare is the duration of a load on the floor, as a fraction of that on a cluster.
const floorShare = 0.05

// measureFloor returns the latencies of a load without any store.
func (m *catalogueRun) measureFloor(ctx context.Context, l loadgen.Load) (latencies, error) {
	l.WarmUp = 0
	l.Duration = time.Duration(floorShare * float64(l.Duration))
	floor := newFloorClient(m.floor.config.addr(0, clientPort))
	r, err := loadgen.Run(ctx, floor, l)
	return newHistograms(r), errors.Join(err, context.Cause(ctx), floor.Close())
}

// finish stops the floor and writes the report. It keeps the nodes' data after a failure, which it returns.
func (m *catalogueRun) finish(failure error) error {
	err := errors.Join(failure, m.writeReport(), m.floor.stop())
	for _, c := range []*cluster{m.cluster, m.floor} {
		for i := 0; i < nodes && failure == nil; i++ {
			err = errors.Join(err, os.RemoveAll(c.nodeDir(i)))
		}
	}

	if slices.ContainsFunc(m.sustained, sustainedLoad.isVoid) {
		err = errors.Join(err, errVoidLoad)
	}
	return err
}

func (m *catalogueRun) record(name string, value float64) {
	m.figures = append(m.figures, figure{name, value})
	m.logf("%s: %s", name, formatFigure(value))
}

// phaseResult is the result of one load.
type phaseResult struct {
	measurement
	latencies    latencies
	writtenBytes uint64 // including those of the background work that followed the load
}

// runPhase runs a load, waits for its compactions, and records its rate, its failures and the nodes' memory.
func (m *catalogueRun) runPhase(ctx context.Context, phase string, l loadgen.Load) (phaseResult, error) {
	pids := m.cluster.nodePIDs()
	before, err := readUsage(pids)
	if err != nil {
		return phaseResult{}, err
	}
	t, err := m.cluster.open(ctx)
	if err != nil {
		return phaseResult{}, err
	}

	// Each phase gets its own seed, or it would find the previous one's keys in the caches.
	l.Seed += uint64(len(m.figures))
	r, err := m.cluster.runLoad(ctx, t, l)
	after, idleErr := waitIdle(ctx, pids, idleInterval)
	s := phaseResult{newMeasurement(r), newHistograms(r), after.writtenBytes - before.writtenBytes}
	switch err := errors.Join(err, idleErr, t.Close()); {
	case err != nil:
		return s, fmt.Errorf("%s: %w", phase, err)
	case s.Unmeasured != "":
		return s, fmt.Errorf("%s: cannot measure the nodes: %s", phase, s.Unmeasured)
	case s.Rate == 0:
		return s, fmt.Errorf("%s: no request succeeded: %s", phase, s.Failure)
	}

	m.record(phase+": requests per second", s.Rate)
	m.record(phase+": failed requests", float64(s.Failed))
	m.record(phase+": peak resident MiB of a node", float64(s.PeakMemory)/(1<<20))
	return s, nil
}

// putEveryKey puts each key once, and records the bytes written and the disk space, including those of the WAL and of the
// compactions that follow.
func (m *catalogueRun) putEveryKey(ctx context.Context, phase string) error {
	l := m.newLoad(loadgen.Workload{Name: phase, Choice: loadgen.Uniform}, m.clients)
	l.Workload.Shares[loadgen.Insert] = 100
	l.WarmUp = 0
	l.Duration = 0 // until all keys are stored
	s, err := m.runPhase(ctx, phase, l)
	if err != nil {
		return err
	}

	var diskBytes int64
	err = m.cluster.walkData(func(_ string, entry fs.DirEntry) error {
		info, err := entry.Info()
		if err == nil {
			diskBytes += info.Size()
		}
		return err
	})

	storedBytes := nodes * float64(m.keys) * float64(m.size)
	m.record(phase+": bytes written per byte put, on each node", float64(s.writtenBytes)/storedBytes)
	m.record(phase+": bytes on disk per byte stored, on each node", float64(diskBytes)/storedBytes)
	return err
}

// walkData passes every file of the cluster's nodes to visit. The nodes are running, so files may disappear.
func (c *cluster) walkData(visit func(path string, entry fs.DirEntry) error) (err error) {
	for i := range nodes {
		err = errors.Join(err, filepath.WalkDir(c.nodeDir(i), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() {
				err = visit(path, entry)
			}
			return ignoreNotExist(err)
		}))
	}
	return err
}
