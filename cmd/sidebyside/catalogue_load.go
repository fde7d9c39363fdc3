package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/storage/clock"
	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
)

// This file runs one load of -catalogue without a pause, and records it in intervals. README.md states the rules.

const (
	// intervalsPerLoad makes an interval of an open loop last a minute by default. It is even, so that the scan is due
	// between two intervals.
	intervalsPerLoad = 4
	// backlogSamples is how often the backlog is sampled in an interval. It rises with each flush and falls with each
	// compaction, so only its mean shows a trend.
	backlogSamples = 12
	backlogMetric  = "henge_store_compaction_debt_bytes"
	// compactionsMetric shows whether a load was long enough to include compactions.
	compactionsMetric = "henge_store_compactions_total"
	// collectorMetric counts the bytes that garbage collection has paid for, which shows whether a load has covered a scan.
	collectorMetric = `henge_governor_bytes_total{class="reaping"}`

	// A load is void if the host or other programs take more CPU than this in an interval. The limits are never adjusted to
	// a run's results.
	maxStolenCores  = 0.05
	maxForeignCores = 0.2

	probeFile = "probe"
	// diskProbeRate gives about 1,200 reads and as many fsyncs a minute, and takes 2% of a device with 3,000 IOPS.
	diskProbeRate = 40
	// probeReadBytes is a value of 10 KiB, rounded up to whole pages.
	probeReadBytes = 12 << 10
)

// errVoidLoad means that some results of -catalogue are only an indication.
var errVoidLoad = errors.New("the host or other programs took too much CPU during a load, which the report marks as void; repeat the run on a quieter machine")

// sustainedLoad is the result of one uninterrupted load.
type sustainedLoad struct {
	Load         string     `json:"load"`
	OfferedRate  float64    `json:"offered_per_second,omitempty"` // 0 in a closed loop
	Rate         float64    `json:"per_second"`
	Seconds      float64    `json:"seconds"`
	Latencies    latencies  `json:"latencies"`
	Floor        latencies  `json:"floor,omitempty"` // of the same open loop without a store
	StartBacklog float64    `json:"backlog_bytes_at_start"`
	EndBacklog   float64    `json:"backlog_bytes_at_end"`
	Intervals    []interval `json:"intervals"`
}

// latencies has a histogram for each operation.
type latencies map[string]histogram

// interval is a part of a load. A request belongs to the interval in which it was due.
type interval struct {
	EndSeconds     float64   `json:"end_seconds"`
	Requests       latencies `json:"requests"`
	Probe          latencies `json:"probe"`
	Backlog        float64   `json:"mean_backlog_bytes"` // the compaction debt of a node
	CollectorBytes float64   `json:"collector_bytes"`    // a node's collectorMetric since its start
	Compactions    float64   `json:"compactions"`        // that a node finished
	IdleShare      float64   `json:"idle_share"`         // of all cores, including their waits for I/O
	StolenCores    float64   `json:"stolen_cores"`       // taken by the host of a virtual machine
	ForeignCores   float64   `json:"foreign_cores"`      // used by other programs
}

// isVoid reports whether the machine was too busy in any interval. Only what the nodes cannot cause counts. That excludes the
// probe of the disk, which waits behind their compactions.
func (s sustainedLoad) isVoid() bool {
	return slices.ContainsFunc(s.Intervals, func(i interval) bool { return i.StolenCores > maxStolenCores || i.ForeignCores > maxForeignCores })
}

// idleShare returns the share of the cores' time in which they were idle.
func (s sustainedLoad) idleShare() (mean float64) {
	for _, i := range s.Intervals {
		mean += i.IdleShare / float64(len(s.Intervals))
	}
	return mean
}

// sustain runs a load while it probes the disk and watches the nodes and the machine. It completes and records the result.
func (m *catalogueRun) sustain(ctx context.Context, l loadgen.Load, result *sustainedLoad) error {
	result.OfferedRate = l.Rate
	result.Seconds = l.Duration.Seconds()
	probeLoad := m.newLoad(mixed, spareClients)
	probeLoad.Rate = diskProbeRate
	probeLoad.WarmUp = l.WarmUp
	probeLoad.Duration = l.Duration
	requests := observeIntervals(&l)
	probes := observeIntervals(&probeLoad)

	var measured phaseResult
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		measured, err = m.runPhase(ctx, result.Load, l)
		return err
	})
	group.Go(func() error {
		_, err := loadgen.Run(ctx, m.probe, probeLoad)
		return err
	})
	group.Go(func() error { return m.watchLoad(ctx, l, result) })
	if err := group.Wait(); err != nil {
		return err
	}

	result.Rate = measured.Rate
	result.Latencies = measured.latencies
	for i := range result.Intervals {
		result.Intervals[i].Requests = requests[i]
		result.Intervals[i].Probe = probes[i]
	}
	m.sustained = append(m.sustained, *result)
	m.logf("%s", result)
	return nil
}

// observeIntervals makes a load record its latencies by interval. The result must not be read before the load has ended.
func observeIntervals(l *loadgen.Load) []latencies {
	all := make([]latencies, intervalsPerLoad)
	for i := range all {
		all[i] = latencies{loadgen.Get.String(): {}, loadgen.Put.String(): {}}
	}

	var mu sync.Mutex
	l.Observe = func(op loadgen.Op, due, latency time.Duration, err error) {
		micros := roundUp((latency.Nanoseconds() + 999) / 1000)
		if err != nil {
			micros = failedMicros
		}

		mu.Lock()
		defer mu.Unlock()
		all[due*intervalsPerLoad/l.Duration][op.String()][micros]++
	}
	return all
}

// watchLoad samples the backlog and the machine's CPU while a load lasts, and adds its intervals to the result.
func (m *catalogueRun) watchLoad(ctx context.Context, l loadgen.Load, result *sustainedLoad) (err error) {
	c := m.cluster
	ours := slices.Concat([]int{os.Getpid()}, c.nodePIDs(), m.floor.nodePIDs())
	began := time.Now().Add(l.WarmUp)
	length := l.Duration / intervalsPerLoad
	if err := clock.Sleep(ctx, clock.System{}, l.WarmUp); err != nil {
		return err
	}

	before, cpuErr := readUnusedCPU(ours)
	compactedBefore, compactionsErr := readMeanMetric(ctx, c.config, compactionsMetric)
	result.StartBacklog, err = readMeanMetric(ctx, c.config, backlogMetric)
	if err := errors.Join(err, cpuErr, compactionsErr); err != nil {
		return err
	}

	for i := range intervalsPerLoad {
		current := interval{EndSeconds: (time.Duration(i+1) * length).Seconds()}
		for sample := range backlogSamples {
			due := began.Add(time.Duration(i*backlogSamples+sample+1) * length / backlogSamples)
			if err := clock.Sleep(ctx, clock.System{}, time.Until(due)); err != nil {
				return err
			}

			result.EndBacklog, err = readMeanMetric(ctx, c.config, backlogMetric)
			if err != nil {
				return err
			}
			current.Backlog += result.EndBacklog / backlogSamples
		}

		after, cpuErr := readUnusedCPU(ours)
		compacted, compactionsErr := readMeanMetric(ctx, c.config, compactionsMetric)
		current.CollectorBytes, err = readMeanMetric(ctx, c.config, collectorMetric)
		if err := errors.Join(err, cpuErr, compactionsErr); err != nil {
			return err
		}
		current.Compactions = compacted - compactedBefore
		current.IdleShare = after.idleShareSince(before)
		current.StolenCores = (after.stolen - before.stolen) / length.Seconds()
		current.ForeignCores = (after.foreign - before.foreign) / length.Seconds()
		result.Intervals = append(result.Intervals, current)
		before = after
		compactedBefore = compacted
	}
	return nil
}

// readMeanMetric returns the mean of a metric over the nodes.
func readMeanMetric(ctx context.Context, s nodeConfig, name string) (mean float64, err error) {
	for _, addr := range s.addrs(clientPort) {
		text, err := fetchMetrics(ctx, addr)
		if err != nil {
			return 0, err
		}

		var value float64
		_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
		if _, err := fmt.Sscan(rest, &value); err != nil {
			return 0, fmt.Errorf("read the metric %s of %s: %w", name, addr, err)
		}
		mean += value / nodes
	}
	return mean, nil
}

// unusedCPU has counters of the CPU seconds that the benchmark did not use.
type unusedCPU struct {
	idle, stolen, foreign float64
	at                    time.Time
	cores                 int
}

// idleShareSince divides by the elapsed time, and not by the sum of the kernel's counters. The kernel measures idle time, but
// only samples busy time at its ticks, with which a load at a fixed rate stays in phase.
func (u unusedCPU) idleShareSince(before unusedCPU) float64 {
	return (u.idle - before.idle) / (u.at.Sub(before.at).Seconds() * float64(u.cores))
}

// readUnusedCPU reads the idle time, the steal time, and the CPU time of all programs other than the given processes. It
// leaves out the kernel's threads, which work for the nodes during a load.
func readUnusedCPU(ours []int) (unusedCPU, error) {
	const (
		kernelThreadFlag = 0x200000 // PF_KTHREAD
		ticksPerSecond   = 100      // USER_HZ
	)
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return unusedCPU{}, err
	}
	machine, statErr := fs.Stat()
	total := machine.CPUTotal
	unused := unusedCPU{idle: total.Idle + total.Iowait, stolen: total.Steal, at: time.Now(), cores: len(machine.CPU)}

	processes, err := fs.AllProcs()
	for _, p := range processes {
		// A process may have exited meanwhile. Its time then moves to its parent, as that of a child.
		stat, err := p.Stat()
		if err == nil && stat.Flags&kernelThreadFlag == 0 && !slices.Contains(ours, p.PID) {
			unused.foreign += stat.CPUTime() + float64(stat.CUTime+stat.CSTime)/ticksPerSecond
		}
	}
	return unused, errors.Join(statErr, err)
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
