package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"golang.org/x/sync/errgroup"
)

// catalogueDefaults replace the defaults of other flags when -catalogue is set. With -keys 0, -multiple decides the number
// of keys.
var catalogueDefaults = []string{"-systems", hengeCommand, "-keys", "0", "-size", "10240", "-seconds", "8", "-warm-up", "0.25", "-rounds", "10", "-void"}

const (
	catalogueMemoryMiB = 192 // the least that "henge serve" accepts
	// catalogueUtilization is the rate of an open loop, as a fraction of the capacity.
	catalogueUtilization = 1.0 / 3
	// evictionInterval is short enough that the page cache holds only a few percent of the data.
	evictionInterval = time.Second
	// probeReadBytes is a value of 10 KiB, rounded up to whole pages.
	probeReadBytes = 12 << 10
)

// figure is one result of -catalogue, other than a latency.
type figure struct {
	System string  `json:"system"`
	Name   string  `json:"name"`
	Value  float64 `json:"value"`
}

// catalogueRun measures Henge clusters whose data exceeds their memory.
type catalogueRun struct {
	*benchmark
	dataDir string
	running clusterSet
	figures []figure
}

// measureCatalogue stores every key in each of the chosen systems, measures their latency in interleaved blocks, and then
// overwrites every key. It writes the results that it has even after a failure.
func (b *benchmark) measureCatalogue(ctx context.Context, chosen []system) (err error) {
	m := &catalogueRun{benchmark: b, dataDir: filepath.Join(b.dir, "catalogue"), running: clusterSet{}}
	defer func() {
		err = errors.Join(err, m.running.stop(), m.writeReport())
		if err == nil {
			err = os.RemoveAll(m.dataDir)
		}
	}()

	for _, sys := range chosen {
		c, err := startCluster(ctx, sys, filepath.Join(m.dataDir, sys.name), "--memory-mib", strconv.Itoa(catalogueMemoryMiB))
		if err != nil {
			return err
		}
		m.running[sys.name] = c

		if err := m.putEveryKey(ctx, c, "new keys"); err != nil {
			return err
		}
	}

	// A noisy host spoils the latencies, but not the byte counts of the last phase.
	err = m.withoutPageCache(ctx, func(ctx context.Context) error { return m.measureMixes(ctx, chosen) })
	if err != nil && !errors.Is(err, errTooNoisy) {
		return err
	}
	for _, sys := range chosen {
		err = errors.Join(err, m.putEveryKey(ctx, m.running[sys.name], "overwrites"))
	}
	return err
}

func (m *catalogueRun) record(c *cluster, name string, value float64) {
	m.figures = append(m.figures, figure{c.sys.accessPaths[0].name, name, value})
	m.logf("%s, %s: %s", c.sys.name, name, formatFigure(value))
}

// runPhase runs a closed loop, waits for its compactions, and records its rate, its failures and the nodes' memory.
func (m *catalogueRun) runPhase(ctx context.Context, c *cluster, phase string, l loadgen.Load) (slice, error) {
	t, err := c.sys.accessPaths[0].open(ctx, c.config)
	if err != nil {
		return slice{}, err
	}

	// Each phase gets its own seed, or it would find the previous one's keys in the caches. The seeds of the blocks count
	// upwards, so these count downwards.
	l.Seed -= uint64(len(m.figures) + 1)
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
	m.record(c, phase+": peak resident MiB of a node so far", float64(s.PeakMemory)/(1<<20))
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
	err = walkFiles(c.dir, func(f *os.File) error {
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

// withoutPageCache calls measure while it keeps evicting the nodes' sstables from the page cache. Otherwise the kernel
// would hold all data in the machine's spare memory.
func (m *catalogueRun) withoutPageCache(ctx context.Context, measure func(context.Context) error) error {
	evict := func() error {
		return walkFiles(m.dataDir, func(f *os.File) error {
			if filepath.Ext(f.Name()) != ".sst" {
				return nil
			}
			return evictPages(f.Fd())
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

// measureMixes measures the capacity at 95% and at 50% reads, and then the latency at a third of it. All systems are
// offered the same rates, which follow from the lowest capacity.
func (m *catalogueRun) measureMixes(ctx context.Context, chosen []system) (err error) {
	file, err := createFloorFile(filepath.Join(m.dataDir, "probe"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	for _, w := range []loadgen.Workload{reads, mixed} {
		capacity := math.Inf(1)
		for _, sys := range chosen {
			s, err := m.runPhase(ctx, m.running[sys.name], w.Name+", closed loop", m.newLoad(w, m.maxClients()))
			if err != nil {
				return err
			}
			capacity = min(capacity, s.Rate)
		}
		m.openLoops = append(m.openLoops, openLoop{workload: w, rate: capacity * catalogueUtilization, seconds: m.seconds})
	}

	return m.runBlocks(chosen, func(order []system) (block, error) {
		return m.measureBlock(ctx, order, m.running, func() (probe, error) { return m.probeDisk(ctx, file) })
	})
}

// probeDisk measures reads and fsyncs of the given file, and how much the nodes read and write meanwhile.
func (m *catalogueRun) probeDisk(ctx context.Context, file vfs.File) (probe, error) {
	// A file system discards the blocks of deleted sstables only when it commits its journal. That is the nodes' work, so
	// it must precede the probe.
	pids := m.running.nodePIDs()
	before, err := readUsage(pids)
	if err := errors.Join(err, syncFileSystem(file.Fd()), evictPages(file.Fd())); err != nil {
		return probe{}, fmt.Errorf("prepare the probe of the disk: %w", err)
	}

	p, err := m.probeMachine(ctx, diskProbe{file}, mixed, pids)
	after, usageErr := readUsage(pids)
	p.NodeBytes = after.diskBytes - before.diskBytes + after.writtenBytes - before.writtenBytes
	return p, errors.Join(err, usageErr)
}

// diskProbe is a target whose get reads a random part of a file, and whose put overwrites the start of the file and calls
// fdatasync.
type diskProbe struct{ file vfs.File }

func (p diskProbe) Get(context.Context, string) error {
	_, err := p.file.ReadAt(make([]byte, probeReadBytes), rand.Int64N(floorFileBytes/probeReadBytes)*probeReadBytes)
	return err
}

func (p diskProbe) Put(_ context.Context, _ string, value []byte) error {
	_, err := p.file.WriteAt(value, 0)
	return errors.Join(err, p.file.SyncData())
}

// writeReport writes the figures, the pooled latencies, and every block with its probes.
func (m *catalogueRun) writeReport() error {
	setup := fmt.Sprintf("%s Each node has --memory-mib %d. Closed loops have %d clients.", m.describeLatencySetup(), catalogueMemoryMiB, m.maxClients())
	rows := m.latencyRows()
	raw, err := json.Marshal(map[string]any{"conditions": setup, "figures": m.figures, "summary": rows, "blocks": m.blocks})

	text := strings.Join([]string{
		setup + "\n",
		formatTable([]string{"system", "figure", "value"}, m.figures, func(f figure) []string { return []string{f.System, f.Name, formatFigure(f.Value)} }),
		formatTable(latencyHeading, rows, latencyRow.cells),
		formatTable(blockHeading, m.blocks, block.cells),
	}, "\n")
	return errors.Join(err, m.writeFiles(text, map[string][]byte{"catalogue.json": raw}, "catalogue.md"))
}
