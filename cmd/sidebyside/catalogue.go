package main

import (
	"context"
	"errors"
	"fmt"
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

// catalogueLoad is an open loop of -catalogue.
type catalogueLoad struct {
	group       string // its name in -loads
	workload    loadgen.Workload
	utilization float64 // its rate, as a fraction of the capacity
}

// ttlGroup is the load in a bucket with a TTL. It comes last, because the keys keep their TTL.
const ttlGroup = "ttl"

var catalogueLoads = []catalogueLoad{
	{"third", reads, 1.0 / 3},
	{"third", mixed, 1.0 / 3},
	{"two-thirds", reads, 2.0 / 3},
	{"two-thirds", mixed, 2.0 / 3},
	{ttlGroup, mixed, 1.0 / 3},
}

// validateCatalogue rejects the options that -catalogue cannot follow.
func (o options) validateCatalogue() error {
	for _, group := range slices.Concat(o.loadGroups, o.beforeLoadGroups) {
		if !slices.ContainsFunc(catalogueLoads, func(l catalogueLoad) bool { return l.group == group }) {
			return fmt.Errorf("unknown load %q: want third, two-thirds or ttl", group)
		}
	}

	switch {
	case slices.ContainsFunc(o.systems, func(name string) bool { return name != hengeCommand && name != hengeBefore }):
		return errors.New("-catalogue measures only Henge: leave out -systems, and choose its binaries with -henge and -before")
	case o.seconds+2*o.warmUp > maxCatalogueSeconds:
		return fmt.Errorf("-seconds and twice -warm-up exceed %d together, so the nodes would scan before the middle of a load", maxCatalogueSeconds)
	}
	return nil
}

// figure is one result of -catalogue, other than a latency.
type figure struct {
	System string  `json:"system"`
	Name   string  `json:"name"`
	Value  float64 `json:"value"`
}

// catalogueRun measures Henge clusters whose data exceeds their memory. Only one of them runs at a time, because the
// garbage collection of one would otherwise delay the requests of the other.
type catalogueRun struct {
	*benchmark
	clusters  []*cluster
	floor     *cluster
	probe     diskProbe
	capacity  map[string]float64 // the lowest of all systems, by the name of the workload
	figures   []figure
	sustained []sustainedLoad
}

// catalogueProcs is what "henge dev" gives a node. It is set explicitly, because an older baseline would choose one processor.
func catalogueProcs() int { return max(minCatalogueProcs, (runtime.NumCPU()+nodes-1)/nodes) }

// measureCatalogue stores every key in each of the chosen systems, and measures their capacity and latency in turn. It
// writes the results that it has even after a failure.
func (b *benchmark) measureCatalogue(ctx context.Context, chosen []system) (err error) {
	m := &catalogueRun{benchmark: b, capacity: map[string]float64{}}
	defer func() { err = m.finish(err) }()

	m.floor = &cluster{sys: floorSystem(), dir: b.dir, subdir: "catalogue-" + floorName}
	if err := m.floor.startOnFreePorts(ctx); err != nil {
		return err
	}
	m.probe.file, err = createFloorFile(m.probePath())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.probe.file.Close()) }()

	for _, sys := range chosen {
		if err := m.addCluster(ctx, sys); err != nil {
			return err
		}
	}

	for _, load := range catalogueLoads {
		for _, c := range m.clusters {
			if err := m.measureOpenLoop(ctx, c, load); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *catalogueRun) probePath() string { return filepath.Join(m.floor.nodeDir(0), probeFile) }

// addCluster fills a new cluster, measures its capacity, and leaves it stopped.
func (m *catalogueRun) addCluster(ctx context.Context, sys system) error {
	c := &cluster{sys: sys, dir: m.dir, subdir: "catalogue-" + sys.name, procs: catalogueProcs()}
	if err := c.startOnFreePorts(ctx, "--memory-mib", strconv.Itoa(catalogueMemoryMiB)); err != nil {
		return err
	}
	m.clusters = append(m.clusters, c)
	if err := errors.Join(m.putEveryKey(ctx, c, "new keys"), c.stop()); err != nil {
		return err
	}

	// The puts of these loads follow a restart, so they leave obsolete actors for garbage collection to consider.
	return m.runRestarted(ctx, c, func(ctx context.Context) error {
		for _, w := range []loadgen.Workload{reads, mixed} {
			l := m.newLoad(w, m.maxClients())
			l.WarmUp = 0
			l.Duration = time.Duration(capacityShare * float64(l.Duration))
			rate, err := m.sustain(ctx, c, l, sustainedLoad{Load: w.Name + ", closed loop"})
			if err != nil {
				return err
			}
			if lowest, exists := m.capacity[w.Name]; !exists || rate < lowest {
				m.capacity[w.Name] = rate
			}
		}
		return m.scheduleScan(ctx, c)
	})
}

// scheduleScan sets the grace period so that, after a restart, the first scan is due in the middle of an open loop.
func (m *catalogueRun) scheduleScan(ctx context.Context, c *cluster) error {
	l := m.newLoad(mixed, 1)
	grace := max(minGrace, firstScanGraceDivisor*(l.WarmUp+l.Duration/2))
	return withHengeClient(c.config, func(h *client.Client) error {
		_, err := h.SetSettings(ctx, client.SettingsChange{GraceMillis: new(grace.Milliseconds())})
		return err
	})
}

// runRestarted starts a stopped cluster, calls measure while it keeps the data out of the page cache, and stops the cluster.
func (m *catalogueRun) runRestarted(ctx context.Context, c *cluster, measure func(context.Context) error) error {
	if err := c.start(ctx); err != nil {
		return err
	}
	return errors.Join(m.withoutPageCache(ctx, c, measure), c.stop())
}

// measureOpenLoop measures the floor under a load, and then the restarted cluster, unless the flags leave that load out.
func (m *catalogueRun) measureOpenLoop(ctx context.Context, c *cluster, load catalogueLoad) (err error) {
	groups := m.loadGroups
	if c.sys.name == hengeBefore {
		groups = m.beforeLoadGroups
	}
	if !slices.Contains(groups, load.group) {
		return nil
	}

	l := m.newLoad(load.workload, spareClients*m.maxClients())
	l.Rate = m.capacity[load.workload.Name] * load.utilization
	result := sustainedLoad{Load: fmt.Sprintf("%s at %s/s", load.workload.Name, formatFigure(l.Rate))}
	if load.group == ttlGroup {
		result.Load += ", with a TTL"
		if err := m.overwriteWithTTL(ctx, c); err != nil {
			return err
		}
	}

	result.Floor, err = m.measureFloor(ctx, l)
	if err != nil {
		return err
	}

	// The start is part of the warm-up, so that no node's scan is due before the middle of the load.
	warmUpEnd := time.Now().Add(l.WarmUp)
	return m.runRestarted(ctx, c, func(ctx context.Context) error {
		l.WarmUp = max(time.Until(warmUpEnd), 0)
		_, err := m.sustain(ctx, c, l, result)
		return err
	})
}

// overwriteWithTTL gives the bucket a TTL that outlasts the run, and overwrites every key.
func (m *catalogueRun) overwriteWithTTL(ctx context.Context, c *cluster) error {
	return m.runRestarted(ctx, c, func(ctx context.Context) error {
		err := withHengeClient(c.config, func(h *client.Client) error {
			_, err := h.SetBucket(ctx, bucketName, client.BucketChange{TTL: new("24h")})
			return err
		})
		if err != nil {
			return err
		}
		return m.putEveryKey(ctx, c, "overwrites")
	})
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
	for _, c := range append(m.clusters, m.floor) {
		for i := 0; i < nodes && failure == nil; i++ {
			err = errors.Join(err, os.RemoveAll(c.nodeDir(i)))
		}
	}

	if slices.ContainsFunc(m.sustained, sustainedLoad.isVoid) {
		err = errors.Join(err, errVoidLoad)
	}
	return err
}

func (m *catalogueRun) record(c *cluster, name string, value float64) {
	m.figures = append(m.figures, figure{c.sys.accessPaths[0].name, name, value})
	m.logf("%s, %s: %s", c.sys.name, name, formatFigure(value))
}

// runPhase runs a load, waits for its compactions, and records its rate, its failures and the nodes' memory.
func (m *catalogueRun) runPhase(ctx context.Context, c *cluster, phase string, l loadgen.Load) (slice, error) {
	t, err := c.sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return slice{}, err
	}

	// Each phase gets its own seed, or it would find the previous one's keys in the caches.
	l.Seed += uint64(len(m.figures))
	s, err := measureSlice(ctx, c, t, l)
	switch err := errors.Join(err, t.Close()); {
	case err != nil:
		return s, fmt.Errorf("%s, %s: %w", c.sys.name, phase, err)
	case s.Unmeasured != "":
		return s, fmt.Errorf("%s, %s: cannot measure the nodes: %s", c.sys.name, phase, s.Unmeasured)
	case s.Rate == 0:
		return s, fmt.Errorf("%s, %s: no request succeeded: %s", c.sys.name, phase, s.Failure)
	}

	m.record(c, phase+": requests per second", s.Rate)
	m.record(c, phase+": failed requests", float64(s.Failed))
	m.record(c, phase+": peak resident MiB of a node", float64(s.PeakMemory)/(1<<20))
	return s, nil
}

// putEveryKey puts each key once, and records the bytes written and the disk space, including those of the WAL and of the
// compactions that follow.
func (m *catalogueRun) putEveryKey(ctx context.Context, c *cluster, phase string) error {
	l := m.newLoad(loadgen.Workload{Name: phase, Choice: loadgen.Uniform}, m.maxClients())
	l.Workload.Shares[loadgen.Insert] = 100
	l.WarmUp = 0
	l.Duration = 0 // until all keys are stored
	s, err := m.runPhase(ctx, c, phase, l)
	if err != nil {
		return err
	}

	var diskBytes int64
	err = c.walkData(func(f *os.File) error {
		info, err := f.Stat()
		if err == nil {
			diskBytes += info.Size()
		}
		return err
	})

	storedBytes := nodes * float64(m.keys) * float64(m.size)
	m.record(c, phase+": bytes written per byte put, on each node", float64(s.WrittenBytes)/storedBytes)
	m.record(c, phase+": bytes on disk per byte stored, on each node", float64(diskBytes)/storedBytes)
	return err
}

// walkData passes every file of the cluster's nodes to visit.
func (c *cluster) walkData(visit func(*os.File) error) (err error) {
	for i := range nodes {
		err = errors.Join(err, walkFiles(c.nodeDir(i), visit))
	}
	return err
}
