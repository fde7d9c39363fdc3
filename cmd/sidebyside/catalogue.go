package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"golang.org/x/sync/errgroup"
)

// catalogueDefaults replace the defaults of other flags when -catalogue is set. With -keys 0, -multiple decides the number
// of keys.
var catalogueDefaults = []string{"-systems", hengeCommand, "-keys", "0", "-size", "10240", "-seconds", "300", "-warm-up", "0"}

const (
	catalogueMemoryMiB = 192 // the least that "henge serve" accepts
	// catalogueUtilization is the rate of an open loop, as a fraction of the capacity.
	catalogueUtilization = 1.0 / 3
	// capacityShare is the duration of a closed loop, as a fraction of that of an open loop. The default of 90 s is long
	// enough for the compaction backlog to become level. A shorter loop defers its compactions, and so overstates the capacity.
	capacityShare = 0.3
	// evictionInterval is short enough that the page cache holds only a few percent of the data.
	evictionInterval = time.Second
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
	clusters  []*cluster
	figures   []figure
	sustained []sustainedLoad
}

// measureCatalogue stores every key in each of the chosen systems, measures their capacity and latency in turn, and then
// overwrites every key. It writes the results that it has even after a failure.
func (b *benchmark) measureCatalogue(ctx context.Context, chosen []system) (err error) {
	m := &catalogueRun{benchmark: b}
	defer func() { err = m.finish(err) }()

	for _, sys := range chosen {
		c := &cluster{sys: sys, dir: b.dir, subdir: "catalogue-" + sys.name}
		if err := c.startOnFreePorts(ctx, "--memory-mib", strconv.Itoa(catalogueMemoryMiB)); err != nil {
			return err
		}
		m.clusters = append(m.clusters, c)

		if err := m.putEveryKey(ctx, c, "new keys"); err != nil {
			return err
		}
	}

	if err := m.withoutPageCache(ctx, m.measureMixes); err != nil {
		return err
	}
	for _, c := range m.clusters {
		if err := m.putEveryKey(ctx, c, "overwrites"); err != nil {
			return err
		}
	}
	return nil
}

// finish stops the clusters and writes the report. It keeps the nodes' data after a failure, which it returns.
func (m *catalogueRun) finish(failure error) error {
	err := errors.Join(failure, m.writeReport())
	for _, c := range m.clusters {
		err = errors.Join(err, c.stop())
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

// withoutPageCache calls measure while it keeps evicting the nodes' sstables and the probe's file from the page cache.
// Otherwise the kernel would hold all data in the machine's spare memory.
func (m *catalogueRun) withoutPageCache(ctx context.Context, measure func(context.Context) error) error {
	evictFile := func(f *os.File) error {
		if filepath.Ext(f.Name()) != ".sst" && filepath.Base(f.Name()) != probeFile {
			return nil
		}
		return evictPages(f.Fd())
	}
	evict := func() (err error) {
		for i := range nodes {
			err = errors.Join(err, walkFiles(filepath.Dir(m.clusters[0].nodeDir(i)), evictFile))
		}
		return err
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
func (m *catalogueRun) measureMixes(ctx context.Context) (err error) {
	probePath := filepath.Join(filepath.Dir(m.clusters[0].nodeDir(0)), probeFile)
	file, err := createFloorFile(probePath)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(probePath)) }()

	for _, w := range []loadgen.Workload{reads, mixed} {
		capacity := math.Inf(1)
		for _, c := range m.clusters {
			l := m.newLoad(w, m.maxClients())
			l.Duration = time.Duration(capacityShare * float64(l.Duration))
			rate, err := m.sustain(ctx, c, l, diskProbe{file})
			if err != nil {
				return err
			}
			capacity = min(capacity, rate)
		}

		for _, c := range m.clusters {
			l := m.newLoad(w, spareClients*m.maxClients())
			l.Rate = capacity * catalogueUtilization
			if _, err := m.sustain(ctx, c, l, diskProbe{file}); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeReport writes the figures, and the latencies of every load and of each of its intervals.
func (m *catalogueRun) writeReport() error {
	setup := fmt.Sprintf("Three nodes with --memory-mib %d and the load generator on one machine with %d cores (%s/%s), %d uniformly chosen keys, "+
		"values of %d bytes. Closed loops have %d clients. In an open loop, latency counts from the time that a request was due.",
		catalogueMemoryMiB, runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, m.keys, m.size, m.maxClients())
	raw, err := json.Marshal(map[string]any{"conditions": setup, "figures": m.figures, "loads": m.sustained})

	sections := []string{
		setup + "\n",
		formatTable([]string{"system", "figure", "value"}, m.figures, func(f figure) []string { return []string{f.System, f.Name, formatFigure(f.Value)} }),
	}
	for _, s := range m.sustained {
		sections = append(sections, s.String()+"\n", formatTable(intervalHeading, s.Intervals, interval.cells))
	}
	return errors.Join(err, m.writeFiles(strings.Join(sections, "\n"), map[string][]byte{"catalogue.json": raw}, "catalogue.md"))
}
