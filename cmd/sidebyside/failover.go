package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// failoverLoad is the workload during which a node is killed. It runs in an open loop at half the cluster's measured
// throughput.
var failoverLoad = loadgen.Mix("50/50, a node killed", mixed.Shares[loadgen.Get])

// Duration of failoverLoad before and after the kill.
const (
	secondsBefore = 3
	secondsAfter  = 7
)

// measureFailover kills a node under load and measures the outage through the system's primary client, accessPaths[0].
// It does not restart the node.
func (b *benchmark) measureFailover(ctx context.Context, c *cluster, round int) error {
	if c.sys.pickVictim == nil {
		return nil
	}
	if _, err := loadgen.ListenerPID(c.config.port(0, clientPort)); errors.Is(err, loadgen.ErrUsageUnsupported) {
		b.logf("skipping failover: node processes can be identified only on Linux")
		return nil
	}

	i, err := c.sys.pickVictim(ctx, c.config)
	if err != nil {
		return fmt.Errorf("choose the node to kill: %w", err)
	}
	d := c.sys.accessPaths[0]
	t, err := d.open(ctx, c.config)
	if err != nil {
		return err
	}

	// Offer half of the measured throughput, so that the surviving nodes can carry it.
	l := b.newLoad(failoverLoad, spareClients*b.maxClients())
	l.WarmUp = 0
	l.Duration = (secondsBefore + secondsAfter) * time.Second
	l.Rate = b.measuredRate(d.name, mixed, b.maxClients(), round) / 2

	// Progress is called once per second, which times the kill.
	w := &gapTracker{target: t}
	var failed error
	seconds := 0
	l.Progress = func(loadgen.Sample) {
		seconds++
		if seconds == secondsBefore {
			failed = c.killNode(i)
			w.startTracking()
		}
	}
	r, err := loadgen.Run(ctx, w, l)
	if err := errors.Join(err, failed, context.Cause(ctx), t.Close()); err != nil {
		return err
	}

	p := newMeasurement(r)
	p.System = d.name
	p.Load = failoverLoad.Name
	p.Clients = b.maxClients()
	p.Round = round + 1
	p.Rate = l.Rate
	p.Gap = w.longestGap().Seconds() * 1e3
	if len(r.Samples) > secondsBefore {
		p.P99 = r.Samples[secondsBefore].P99
	}
	b.failovers = append(b.failovers, p)
	b.logf("round %d, %s, %.0f/s, a node killed: %.0f ms without a put, p99 %.0f ms in the second after, %d failed %s", p.Round, p.System, p.Rate, p.Gap, p.P99/1e3, p.Failed, p.Failure)
	return nil
}

// gapTracker wraps a target and measures the longest interval without a successful put.
type gapTracker struct {
	target
	mu   sync.Mutex // guards the fields below
	last time.Time  // last successful put; zero before startTracking
	gap  time.Duration
}

// Put implements loadgen.Target.
func (w *gapTracker) Put(ctx context.Context, key string, value []byte) error {
	err := w.target.Put(ctx, key, value)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.recordLocked()
	}
	return err
}

func (w *gapTracker) startTracking() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = time.Now()
}

func (w *gapTracker) recordLocked() {
	if now := time.Now(); !w.last.IsZero() {
		w.gap = max(w.gap, now.Sub(w.last))
		w.last = now
	}
}

// longestGap returns the longest interval without a successful put, including the current one.
func (w *gapTracker) longestGap() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recordLocked()
	return w.gap
}

// killNode kills the process of node i, simulating a crash.
func (c *cluster) killNode(i int) error {
	pid, err := loadgen.ListenerPID(c.config.port(i, clientPort))
	if err != nil {
		return err
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	c.nodes[i].killed = true
	return p.Kill()
}

// anyNode picks the node to kill in a leaderless system. It avoids node 0, which clients contact first.
func anyNode(context.Context, nodeConfig) (int, error) { return 1, nil }

const failoverCaption = "Failover: one of the three nodes (the leader, if there is one) is killed during an open-loop 50/50 load at half the system's throughput:"

var failoverHeading = []string{"system", "requests/s", "longest without a put, ms", "p99 in the second after, ms", "failed"}

func (r medianRow) failoverCells() []string {
	return []string{r.System, fmt.Sprintf("%.0f", r.Rate), fmt.Sprintf("%.0f", r.Gap), fmt.Sprintf("%.0f", r.P99/1e3), fmt.Sprint(r.Failed)}
}
