package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// The closed-loop workloads, named as in the results table.
var (
	puts  = loadgen.Mix("puts", 0)
	mixed = loadgen.Mix("50/50", 50)
	reads = loadgen.Mix("95 % reads", 95)
	loads = loadgen.Workloads{puts, reads, mixed}
)

// spareClients multiplies the number of clients in an open loop, so that one is normally free when a request is due.
const spareClients = 4

// measurement is the result of one workload through one access path (a system's client and protocol) in one round.
// Latencies are in microseconds. They cover only the dominant operation if there is one (see dominantShare), and all
// operations otherwise.
type measurement struct {
	System     string  `json:"system"`
	Load       string  `json:"load"`
	Clients    int     `json:"clients"`
	Round      int     `json:"round"`
	Rate       float64 `json:"per_second"`
	P50        float64 `json:"p50_us"`
	P99        float64 `json:"p99_us"`
	P999       float64 `json:"p999_us"`
	Slowest    float64 `json:"slowest_us,omitempty"` // of all requests, including failed ones
	CPUNodes   float64 `json:"nodes_cpu_us_per_request"`
	CPULoad    float64 `json:"load_cpu_us_per_request"`
	Memory     int64   `json:"memory_bytes"`                 // summed over all nodes
	PeakMemory int64   `json:"peak_memory_bytes,omitempty"`  // of the largest node, since it started
	Offered    float64 `json:"offered_per_second,omitempty"` // -goodput only
	Failed     int64   `json:"failed"`
	Failure    string  `json:"commonest_failure,omitempty"`
	Unmeasured string  `json:"unmeasured,omitempty"` // why CPU and memory are missing
}

// benchmark holds the options and results of one invocation.
type benchmark struct {
	options
	log           io.Writer
	points        []measurement
	failovers     []measurement
	goodputs      []measurement
	blocks        []block // results of -latency
	growthResults []growthResult
	idleResults   []idleResult
}

// runRounds calls measure for each system in each of its rounds. It rotates the order of the systems, so that none
// always inherits the machine's state from the same predecessor.
func (b *benchmark) runRounds(chosen []system, measure func(sys system, round int) error) error {
	for round := range b.rounds {
		due := slices.DeleteFunc(slices.Clone(chosen), func(sys system) bool { return round >= b.roundsOf(sys) })
		for i := range due {
			sys := due[(i+round)%len(due)]
			if err := measure(sys, round); err != nil {
				return fmt.Errorf("round %d: %s: %w", round+1, sys.name, err)
			}
		}
	}
	return nil
}

// roundsOf returns the number of rounds in which sys is measured.
func (b *benchmark) roundsOf(sys system) int {
	if b.peerRounds == 0 || sys.name == hengeCommand {
		return b.rounds
	}
	return b.peerRounds
}

// measureSystem starts a new cluster of sys, measures it through each of its clients and protocols, and then measures
// failovers or goodput.
func (b *benchmark) measureSystem(ctx context.Context, sys system, round int) (err error) {
	dir := filepath.Join(b.dir, fmt.Sprintf("%s-%d", sys.name, round+1))
	c, err := startCluster(ctx, sys, dir)
	if err != nil {
		return err
	}
	defer func() {
		err = errors.Join(err, c.stop())
		if err == nil {
			err = os.RemoveAll(dir)
		}
	}()

	for i, d := range sys.accessPaths {
		t, err := d.open(ctx, c.config)
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		// All access paths lead to the same data, so the keys are stored only once.
		if i == 0 {
			b.logf("round %d, %s: storing %d keys", round+1, sys.name, b.keys)
			err = loadgen.Fill(ctx, t, b.newLoad(puts, fillClients))
		}
		if err == nil {
			err = b.measureAccessPath(ctx, c, d, t, round)
		}
		if err := errors.Join(err, t.Close()); err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
	}

	if b.goodput {
		return b.measureGoodput(ctx, c, round)
	}
	if b.putsOnly {
		return nil
	}
	return b.measureFailovers(ctx, c, round)
}

// fillClients is the concurrency of the initial fill.
const fillClients = 64

// measureAccessPath runs all workloads through one access path: a client and protocol of the system under test.
func (b *benchmark) measureAccessPath(ctx context.Context, c *cluster, d accessPath, t target, round int) error {
	for _, clients := range b.clients {
		for _, w := range loads {
			if (b.goodput || b.putsOnly) && w.Name != puts.Name {
				continue
			}
			if err := b.measureLoad(ctx, c, d.name, t, b.newLoad(w, clients), round); err != nil {
				return err
			}
		}
	}
	return nil
}

// measureLoad runs one load through the named access path, and adds the result to b.points.
func (b *benchmark) measureLoad(ctx context.Context, c *cluster, path string, t target, l loadgen.Load, round int) error {
	l.Processes = c.processes()
	r, err := loadgen.Run(ctx, t, l)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}
	p := newMeasurement(r)
	p.System = path
	p.Load = l.Workload.Name
	p.Clients = l.Clients
	p.Round = round + 1
	b.points = append(b.points, p)
	b.logf("round %d, %s, %d clients, %s: %.0f/s, p50 %.2f ms, p99 %.2f ms, %d failed %s", p.Round, p.System, p.Clients, p.Load, p.Rate, p.P50/1e3, p.P99/1e3, p.Failed, p.Failure)
	return nil
}

func (b *benchmark) maxClients() int { return slices.Max(b.clients) }

// measuredRate returns the throughput that the named access path (a system's client and protocol) reached with a
// workload in the given round, or 0.
func (b *benchmark) measuredRate(path string, w loadgen.Workload, clients, round int) float64 {
	for _, p := range b.points {
		if p.System == path && p.Clients == clients && p.Round == round+1 && p.Load == w.Name {
			return p.Rate
		}
	}
	return 0
}

// newLoad returns the load settings, which are the same for every system.
func (b *benchmark) newLoad(w loadgen.Workload, clients int) loadgen.Load {
	return loadgen.Load{
		Workload: w, Keys: b.keys, Size: b.size, Clients: clients, Seed: b.seed, Kind: error.Error, PreciseTimers: true,
		WarmUp: time.Duration(b.warmUp * float64(time.Second)), Duration: time.Duration(b.seconds * float64(time.Second)),
	}
}

// newOpenLoad returns an open loop with enough clients to send every request when it is due, even if all of them last
// until their deadline.
func (b *benchmark) newOpenLoad(w loadgen.Workload, rate float64, deadline time.Duration) loadgen.Load {
	l := b.newLoad(w, int(rate*deadline.Seconds())+1)
	l.Rate = rate
	l.WarmUp = 0
	l.PreciseTimers = false // each takes a file descriptor
	return l
}

func (b *benchmark) logf(format string, args ...any) {
	fmt.Fprintf(b.log, time.Now().Format(time.TimeOnly)+" "+format+"\n", args...) //nolint:errcheck // progress output is best effort
}

// If one kind of operation exceeds dominantShare of a workload's requests, the reported latencies cover only that
// operation.
const dominantShare = 0.9

const unsentFailure = "not sent, because all clients were waiting for responses"

func newMeasurement(r loadgen.Result) measurement {
	times := r.Latencies()
	p := measurement{Rate: r.Rate(), Failed: r.Failed() + r.Unsent}

	// Report the most frequent failure. If one operation dominates the mix, report its latency alone.
	maxCount := r.Unsent
	if r.Unsent > 0 {
		p.Failure = unsentFailure
	}
	for _, op := range r.Ops {
		p.Slowest = max(p.Slowest, float64(op.Latencies.Max())/1e3, float64(op.Failed.Max())/1e3)
		for text, n := range op.Errors {
			if n > maxCount {
				p.Failure = text
				maxCount = n
			}
		}
		if float64(op.Latencies.TotalCount()) > dominantShare*float64(r.Count()) {
			times = op.Latencies
		}
	}

	at := func(percentile float64) float64 { return float64(times.ValueAtPercentile(percentile)) / 1e3 }
	p.P50 = at(50)
	p.P99 = at(99)
	p.P999 = at(99.9)
	for _, u := range r.Use {
		switch {
		case u.Error != "":
			p.Unmeasured = u.Error
		case u.Name == loadName:
			p.CPULoad += u.CPU
		default:
			p.CPUNodes += u.CPU
			p.Memory += u.Resident
			p.PeakMemory = max(p.PeakMemory, u.Peak)
		}
	}
	return p
}
