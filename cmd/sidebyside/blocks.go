package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/prometheus/procfs"
)

// This file implements the rules by which -latency measures on a noisy host. README.md states them.

const (
	// The probe is a load of puts on the floor, which exercises the disk, the loopback interface and the scheduler.
	probeRate     = 500
	probeDuration = 2 * time.Second
	// A probe voids its block if its p99 exceeds maxProbeSyncP99, or if foreign processes use more than maxForeignCores. The
	// limits are never adjusted to a run's results.
	maxProbeSyncP99 = 5 * time.Millisecond
	maxForeignCores = 0.2

	// A cluster is idle once it uses less than maxIdleCores for idleInterval. One that is still busy after idleTimeout
	// competes with the next slice.
	maxIdleCores = 0.1
	idleInterval = 500 * time.Millisecond
	idleTimeout  = time.Minute
)

// errTooNoisy means that the results of a run must not be published.
var errTooNoisy = errors.New("more than a third of the blocks are void; the host is too noisy for a p99; -void=false keeps all blocks, for a ratio to the floor")

// block is one slice of each load on each system.
type block struct {
	Slices []slice `json:"slices"`
	Probes []probe `json:"probes"`
	Void   bool    `json:"void"`
}

// slice is the result of one load on one system. Its CPU time includes the background work that followed it.
type slice struct {
	measurement
	Cores        float64              `json:"cores"` // used by the nodes and the load generator during the load
	DiskBytes    float64              `json:"disk_bytes_read_per_request"`
	WrittenBytes uint64               `json:"written_bytes"`
	Latencies    map[string]histogram `json:"latencies"` // by operation
}

// probe is a measurement of the machine while all systems are idle.
type probe struct {
	SyncP99      float64 `json:"p99_us"`
	ForeignCores float64 `json:"foreign_cores"`
}

// isNoisy reports whether the probe voids its block.
func (p probe) isNoisy() bool {
	return p.SyncP99 > float64(maxProbeSyncP99.Microseconds()) || p.ForeignCores > maxForeignCores
}

func (p probe) String() string {
	return fmt.Sprintf("p99 of %s ms, %.2f foreign cores", formatMillis(p.SyncP99), p.ForeignCores)
}

// runBlocks calls measure until b.rounds blocks are valid, with the systems in a new random order each time. It gives up
// once the void blocks would be more than a third of all.
func (b *benchmark) runBlocks(chosen []system, measure func(order []system) (block, error)) error {
	random := rand.New(rand.NewPCG(b.seed, 0))
	for valid, void := 0, 0; valid < b.rounds; {
		order := make([]system, len(chosen))
		for i, from := range random.Perm(len(chosen)) {
			order[i] = chosen[from]
		}

		measured, err := measure(order)
		if err != nil {
			return fmt.Errorf("block %d: %w", len(b.blocks)+1, err)
		}
		b.blocks = append(b.blocks, measured)

		if !measured.Void {
			valid++
			continue
		}
		void++
		b.logf("block %d is void: %v", len(b.blocks), measured.Probes)
		if 2*void > b.rounds {
			return errTooNoisy
		}
	}
	return nil
}

// measureBlock runs all loads on each of the given systems, and probes the machine before each system and at the end.
// The systems' own latencies never void a block, because that would excuse a system for the stalls that it causes.
func (b *benchmark) measureBlock(ctx context.Context, order []system, running clusterSet) (block, error) {
	var measured block
	addProbe := func() error {
		if !b.void {
			return nil
		}
		p, err := b.probeMachine(ctx, running)
		measured.Probes = append(measured.Probes, p)
		measured.Void = measured.Void || p.isNoisy()
		return err
	}

	for _, sys := range order {
		if err := addProbe(); err != nil {
			return measured, err
		}
		slices, err := b.measureSlices(ctx, running[sys.name])
		if err != nil {
			return measured, fmt.Errorf("%s: %w", sys.name, err)
		}
		measured.Slices = append(measured.Slices, slices...)
	}
	err := addProbe()
	return measured, err
}

// probeMachine measures the latency of the floor, and the CPU that processes other than this one and the nodes use meanwhile.
func (b *benchmark) probeMachine(ctx context.Context, running clusterSet) (probe, error) {
	ours := append([]int{os.Getpid()}, running.nodePIDs()...)
	before, err := readForeignCPU(ours)
	if err != nil {
		return probe{}, err
	}

	l := b.newLoad(puts, spareClients*b.maxClients())
	l.Rate = probeRate
	l.WarmUp = 0
	l.Duration = probeDuration
	floor := newFloorClient(running[floorName].config.addr(0, clientPort))
	r, err := loadgen.Run(ctx, floor, l)
	if err := errors.Join(err, context.Cause(ctx), floor.Close()); err != nil {
		return probe{}, fmt.Errorf("probe the machine: %w", err)
	}

	after, err := readForeignCPU(ours)
	return probe{SyncP99: newHistogram(r).percentile(99), ForeignCores: (after - before) / r.Elapsed.Seconds()}, err
}

// measureSlices runs each open loop once through the system's primary client.
func (b *benchmark) measureSlices(ctx context.Context, c *cluster) (all []slice, err error) {
	if err := fillPageCache(c.dir); err != nil {
		return nil, err
	}

	path := c.sys.accessPaths[0]
	t, err := path.open(ctx, c.config)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, t.Close()) }()

	for i, loop := range b.openLoops {
		l := b.newLoad(loop.workload, spareClients*b.maxClients())
		l.Rate = loop.rate
		l.Duration = time.Duration(loop.seconds * float64(time.Second))
		// Each slice gets its own seed, or it would find the previous one's keys in the caches.
		l.Seed += uint64(len(b.blocks)*len(b.openLoops) + i)

		s, err := measureSlice(ctx, c, t, l)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", loop, err)
		}
		s.System = path.name
		s.Load = loop.String()
		s.Round = len(b.blocks) + 1
		all = append(all, s)
		b.logf("block %d, %s, %s: p99 %s ms, %.0f µs of CPU, %d failed %s", s.Round, s.System, s.Load, formatMillis(s.P99), s.CPUNodes, s.Failed, s.Failure)
	}
	return all, nil
}

// measureSlice runs one load, and waits for the background work that it has caused.
func measureSlice(ctx context.Context, c *cluster, t target, l loadgen.Load) (slice, error) {
	pids := c.nodePIDs()
	before, err := readUsage(pids)
	if err != nil {
		return slice{}, err
	}

	l.Processes = c.processes()
	r, err := loadgen.Run(ctx, t, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return slice{}, err
	}
	s := slice{measurement: newMeasurement(r), Latencies: newHistograms(r)}
	s.Clients = l.Clients
	for _, u := range r.Use {
		s.Cores += u.Cores
	}

	after, err := waitIdle(ctx, pids, idleInterval)
	s.WrittenBytes = after.writtenBytes - before.writtenBytes

	// The usage also covers the warm-up, and so must the number of requests.
	requests := l.Rate*l.WarmUp.Seconds() + float64(r.Count()+s.Failed)
	s.CPUNodes = (after.cpuSeconds - before.cpuSeconds) * 1e6 / requests
	s.DiskBytes = float64(after.diskBytes-before.diskBytes) / requests
	return s, err
}

// waitIdle waits until the given processes have been idle for an interval, and returns their usage at its start.
func waitIdle(ctx context.Context, pids []int, interval time.Duration) (usage, error) {
	deadline := time.Now().Add(idleTimeout)
	previous, err := readUsage(pids)
	for err == nil && time.Now().Before(deadline) {
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return previous, context.Cause(ctx)
		}

		var current usage
		current, err = readUsage(pids)
		if current.cpuSeconds-previous.cpuSeconds < maxIdleCores*interval.Seconds() {
			break
		}
		previous = current
	}
	return previous, err
}

// nodePIDs returns the node processes that can be measured, which are none except on Linux.
func (c *cluster) nodePIDs() (pids []int) {
	for _, p := range c.processes() {
		if p.Name != loadName && p.Err == nil {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// clusterSet is the running clusters, by the name of their system.
type clusterSet map[string]*cluster

func (set clusterSet) nodePIDs() (pids []int) {
	for _, c := range set {
		pids = append(pids, c.nodePIDs()...)
	}
	return pids
}

func (set clusterSet) stop() (err error) {
	for _, c := range set {
		err = errors.Join(err, c.stop())
	}
	return err
}

// usage is what a set of processes has used since they started.
type usage struct {
	cpuSeconds   float64
	diskBytes    uint64 // read from the disk rather than from the page cache
	writtenBytes uint64
}

func readUsage(pids []int) (total usage, err error) {
	for _, pid := range pids {
		p, err := procfs.NewProc(pid)
		if err != nil {
			return total, err
		}
		stat, statErr := p.Stat()
		io, ioErr := p.IO()
		if err := errors.Join(statErr, ioErr); err != nil {
			return total, fmt.Errorf("read the usage of process %d: %w", pid, err)
		}

		total.cpuSeconds += stat.CPUTime()
		total.diskBytes += io.ReadBytes
		total.writtenBytes += io.WriteBytes
	}
	return total, nil
}

// readForeignCPU returns a counter of the CPU seconds that processes other than the given ones, and other virtual
// machines, have taken.
func readForeignCPU(ours []int) (float64, error) {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0, fmt.Errorf("cannot measure the CPU use of other processes; set -void=false: %w", err)
	}
	stat, err := fs.Stat()
	if err != nil {
		return 0, err
	}

	// The kernel measures idle time, but only samples busy time at its ticks. A load at a fixed rate stays in phase with
	// those, so the sampled time of the probe itself was off by up to 0.5 cores.
	available := float64(len(stat.CPU)) * float64(time.Now().UnixNano()) / 1e9
	busy := available - stat.CPUTotal.Idle - stat.CPUTotal.Iowait

	own, err := readUsage(ours)
	return busy - own.cpuSeconds, err
}
