package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"golang.org/x/sync/errgroup"
)

// catalogueDefaults replace the defaults of other flags when -catalogue is set. The values are a little more than five
// times catalogueMemoryMiB.
var catalogueDefaults = []string{"-systems", hengeCommand, "-keys", "105300", "-size", "10240", "-seconds", "12", "-warm-up", "0"}

const (
	catalogueMemoryMiB = 192 // the least that "henge serve" accepts
	// The open loop lasts openLoopFactor times as long as the closed ones, because only one request in 20 is a put.
	openLoopFactor = 3
	fsyncProbeRate = 100 // per second
	// evictionInterval is short enough that the page cache holds only a few percent of the data.
	evictionInterval = time.Second
)

// figure is one result of -catalogue.
type figure struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
}

// catalogueRun measures a Henge cluster whose data exceeds its memory.
type catalogueRun struct {
	*benchmark
	c       *cluster
	t       target
	figures []figure
}

// measureCatalogue runs the catalogue workload and writes its results.
func (b *benchmark) measureCatalogue(ctx context.Context, sys system) (err error) {
	dir := filepath.Join(b.dir, "catalogue")
	c, err := startCluster(ctx, sys, dir, "--memory-mib", strconv.Itoa(catalogueMemoryMiB))
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.stop())
		if err == nil {
			err = os.RemoveAll(dir)
		}
	}()

	t, err := sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return err
	}
	m := &catalogueRun{benchmark: b, c: c, t: t}
	err = m.measureWrites(ctx)
	if err == nil {
		err = m.withoutPageCache(ctx, m.measureReads)
	}
	return errors.Join(err, t.Close(), m.writeFigures())
}

func (m *catalogueRun) record(name string, value float64) {
	m.figures = append(m.figures, figure{name, value})
	m.logf("%s: %s", name, formatFigure(value))
}

// runPhase runs one load, and records its rate and its failures.
func (m *catalogueRun) runPhase(ctx context.Context, phase string, l loadgen.Load) (loadgen.Result, error) {
	l.Processes = m.c.processes()
	l.Seed += uint64(len(m.figures)) // or a phase would find the previous one's keys in the caches
	r, err := loadgen.Run(ctx, m.t, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return r, fmt.Errorf("%s: %w", phase, err)
	}

	p := newMeasurement(r)
	if p.Unmeasured != "" {
		return r, fmt.Errorf("%s: cannot measure the nodes: %s", phase, p.Unmeasured)
	}
	m.record(phase+": requests per second", p.Rate)
	m.record(phase+": failed requests", float64(p.Failed))
	return r, nil
}

// measureWrites stores every key, and then overwrites random keys. The bytes that each phase writes include the
// compactions that follow it.
func (m *catalogueRun) measureWrites(ctx context.Context) error {
	inserts, err := loadgen.Known.Find("load")
	if err != nil {
		return err
	}
	pids := m.c.nodePIDs()
	before, err := readUsage(pids)
	if err != nil {
		return err
	}

	for _, phase := range []struct {
		name     string
		workload loadgen.Workload
	}{{"new keys", inserts}, {"overwrites", puts}} {
		l := m.newLoad(phase.workload, m.maxClients())
		l.WarmUp = 0
		if phase.workload.Fills() {
			l.Duration = 0 // until all keys are stored
		}
		r, err := m.runPhase(ctx, phase.name, l)
		if err != nil {
			return err
		}

		after, err := waitIdle(ctx, pids)
		if err != nil {
			return err
		}
		bytesPut := float64(r.Count()) * float64(m.size)
		m.record(phase.name+": bytes written per byte put, on each node", float64(after.writtenBytes-before.writtenBytes)/nodes/bytesPut)
		before = after
	}

	var diskBytes int64
	err = walkFiles(m.c.dir, func(f *os.File) error {
		info, err := f.Stat()
		if err == nil {
			diskBytes += info.Size()
		}
		return err
	})
	m.record("bytes on disk per byte stored, on each node", float64(diskBytes)/nodes/float64(m.keys)/float64(m.size))
	return err
}

// withoutPageCache calls measure while it keeps evicting the nodes' sstables from the page cache. Otherwise the kernel
// would hold all data in the machine's spare memory.
func (m *catalogueRun) withoutPageCache(ctx context.Context, measure func(context.Context) error) error {
	evict := func() error {
		return walkFiles(m.c.dir, func(f *os.File) error {
			if filepath.Ext(f.Name()) != ".sst" {
				return nil
			}
			return evictPages(f)
		})
	}
	if err := evict(); err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	group.Go(func() error {
		defer close(done)
		return measure(ctx)
	})
	group.Go(func() (err error) {
		for err == nil {
			select {
			case <-time.After(evictionInterval):
				err = evict()
			case <-done:
				return nil
			}
		}
		return err
	})
	return group.Wait()
}

// measureReads finds the capacity at 95% reads, and then measures latency at a third of it, beside a probe of the disk.
func (m *catalogueRun) measureReads(ctx context.Context) (err error) {
	capacity, err := m.runPhase(ctx, "95% reads, closed loop", m.newLoad(reads, m.maxClients()))
	if err != nil {
		return err
	}
	if capacity.Count() == 0 {
		return errors.New("cannot measure the capacity: no request succeeded")
	}
	pids := m.c.nodePIDs()
	before, err := waitIdle(ctx, pids)
	if err != nil {
		return err
	}

	file, err := createFloorFile(filepath.Join(m.c.dir, "probe"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	// Both loads run at the same time, so that the probe shares the disk with the nodes' compactions.
	const phase = "95% reads, open loop"
	l := m.newLoad(reads, spareClients*m.maxClients())
	l.Rate = capacity.Rate() / 3
	l.WarmUp = 0
	l.Duration *= openLoopFactor
	probeLoad := l
	probeLoad.Workload = puts
	probeLoad.Rate = fsyncProbeRate

	var served, probed loadgen.Result
	var group errgroup.Group
	group.Go(func() (err error) {
		served, err = m.runPhase(ctx, phase, l)
		return err
	})
	group.Go(func() (err error) {
		probed, err = loadgen.Run(ctx, fsyncProbe{file}, probeLoad)
		return err
	})
	if err := group.Wait(); err != nil {
		return err
	}

	for _, op := range served.Ops {
		m.recordLatency(fmt.Sprintf("%s: %s", phase, op.Op), loadgen.Result{Ops: []loadgen.OpResult{op}})
	}
	m.recordLatency(phase+": fsync of the disk", probed)

	after, err := readUsage(pids)
	if err != nil {
		return err
	}
	m.record(phase+": KiB read from disk per request", float64(after.diskBytes-before.diskBytes)/1024/float64(max(served.Count(), 1)))

	var peak int64
	for _, u := range served.Use {
		if u.Name != loadName {
			peak = max(peak, u.Peak)
		}
	}
	m.record("peak resident MiB of a node, in all phases", float64(peak)/(1<<20))
	return nil
}

func (m *catalogueRun) recordLatency(subject string, r loadgen.Result) {
	h := newHistogram(r)
	m.record(subject+", p50 ms", h.percentile(50)/1e3)
	m.record(subject+", p99 ms", h.percentile(99)/1e3)
}

func (m *catalogueRun) writeFigures() error {
	setup := fmt.Sprintf("Three nodes with --memory-mib %d and the load generator on one machine with %d cores (%s/%s), %d uniformly chosen keys, "+
		"values of %d bytes. Closed loops have %d clients and last %g s; the open loop runs at a third of the capacity for %g s.",
		catalogueMemoryMiB, runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, m.keys, m.size, m.maxClients(), m.seconds, openLoopFactor*m.seconds)
	raw, err := json.MarshalIndent(map[string]any{"conditions": setup, "figures": m.figures}, "", "  ")

	table := formatTable([]string{"figure", "value"}, m.figures, func(f figure) []string { return []string{f.Name, formatFigure(f.Value)} })
	return errors.Join(err, m.writeFiles(setup+"\n\n"+table, map[string][]byte{"catalogue.json": raw}, "catalogue.md"))
}

// fsyncProbe is a target whose put overwrites the start of a file and calls fdatasync.
type fsyncProbe struct{ file vfs.File }

func (p fsyncProbe) Get(context.Context, string) error { return errors.ErrUnsupported }

func (p fsyncProbe) Put(_ context.Context, _ string, value []byte) error {
	_, err := p.file.WriteAt(value, 0)
	return errors.Join(err, p.file.SyncData())
}
