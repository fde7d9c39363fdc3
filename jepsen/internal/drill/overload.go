//go:build unix

package drill

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// This file is the part of the surge drill that looks for metastable failures, in which retries keep a cluster
// overloaded after the trigger has passed. A closed loop cannot find them, because it slows down with the cluster.

const (
	// normalLoad is the load outside a surge, as a fraction of the capacity.
	normalLoad = 0.5
	// quietRate is the number of puts per second to the bucket that has no surge.
	quietRate = 10

	// The lengths of the two triggers, unless Options.Phase is shorter.
	maxSurgeLength = 5 * time.Second
	maxStallLength = 2 * time.Second

	// The backlog of a surge at twice the capacity takes 10 s to drain at normalLoad, and that of a stall 2 s.
	maxSurgeRecovery = 25 * time.Second
	maxStallRecovery = 10 * time.Second

	// maxUnknownRatio is the fraction of the calls that a surge may leave with an unknown outcome.
	maxUnknownRatio = 0.005
)

// overloadWorkload is the kind of call with which a bucket is overloaded.
type overloadWorkload struct {
	call       func(ctx context.Context, b *client.Bucket, i int) error
	callers    int     // enough to saturate the cluster in a closed loop
	minGoodput float64 // during a surge, as a fraction of the capacity
}

func smallPuts() overloadWorkload {
	return overloadWorkload{call: putValue(randomValue(1<<10), 10_000), callers: 64, minGoodput: 0.8}
}

func largePuts() overloadWorkload {
	return overloadWorkload{call: putValue(randomValue(128<<10), keysPerBucket), callers: 8, minGoodput: 0.6}
}

// randomValue returns a value that does not compress.
func randomValue(size int) []byte {
	value := make([]byte, size)
	rand.Read(value)
	return value
}

// putValue returns a call that writes the value to each of the keys in turn.
func putValue(value []byte, keys int) func(context.Context, *client.Bucket, int) error {
	return func(ctx context.Context, b *client.Bucket, i int) error {
		_, err := b.Put(ctx, strconv.Itoa(i%keys), value, request.WriteOptions{})
		return err
	}
}

// overloadCase is a workload, and the trigger that overloads the cluster.
type overloadCase struct {
	overloadWorkload
	clients int     // separate Go clients, as in that many application processes
	factor  float64 // the load of the surge as a multiple of the capacity; 0 stalls all nodes instead
}

// overloadTarget is a real or simulated cluster.
type overloadTarget interface {
	// newClient returns a Go client that discovers the nodes and retries, as it does by default. The timeout may be 0.
	newClient(timeout time.Duration) (*client.Client, error)
	// stall stops all nodes while it calls during, which takes the given time.
	stall(length time.Duration, during func()) error
}

// processTarget is an overloadTarget with real processes.
type processTarget struct{ nodes []*cluster.Node }

func (t processTarget) newClient(timeout time.Duration) (*client.Client, error) {
	o := client.Options{Timeout: timeout}
	for _, n := range t.nodes {
		o.URLs = append(o.URLs, n.URL)
	}
	return client.New(o)
}

func (t processTarget) stall(_ time.Duration, during func()) (err error) {
	for _, n := range t.nodes {
		err = errors.Join(err, n.Pause())
	}
	during()
	for _, n := range t.nodes {
		err = errors.Join(err, n.Resume())
	}
	return err
}

// runOverloads runs the open-loop cases of the surge drill. The tests run more of them in virtual time.
func (s *scenario) runOverloads(ctx context.Context) error {
	const clients = 30
	for _, c := range []struct {
		title string
		overloadCase
	}{
		{"values of 1 KiB at twice the capacity", overloadCase{smallPuts(), clients, 2}},
		{"values of 1 KiB at half the capacity, and all nodes stall", overloadCase{smallPuts(), clients, 0}},
		{"values of 128 KiB at twice the capacity", overloadCase{largePuts(), clients, 2}},
	} {
		s.printf("\n%d Go clients with retries put %s:", c.clients, c.title)
		run, err := s.prepareOverload(ctx, processTarget{s.cluster.Nodes()}, c.overloadCase)
		if err == nil {
			err = s.runOverload(ctx, run)
		}
		if err != nil {
			return fmt.Errorf("put %s: %w", c.title, err)
		}
	}
	return nil
}

// overloadRun is the state of one overloadCase.
type overloadRun struct {
	overloadCase
	target      overloadTarget
	capacity    float64 // calls per second
	surgeLength time.Duration
	busy, quiet loadGenerator // for dealsBucket and checkoutBucket
}

// prepareOverload creates the clients, which the scenario closes, and measures the cluster's capacity.
func (s *scenario) prepareOverload(ctx context.Context, target overloadTarget, c overloadCase) (*overloadRun, error) {
	var clients []*client.Client
	for range c.clients + 1 {
		// A service sets a timeout. Without one, no call would be shed, and the recovery would include the whole backlog.
		created, err := target.newClient(client.DefaultTimeout)
		if err != nil {
			return nil, err
		}
		clients = append(clients, created)
		s.otherClients = append(s.otherClients, created)
	}

	// The quiet bucket alternates between a client of its own and one that also carries the surge.
	r := &overloadRun{overloadCase: c, target: target, surgeLength: min(s.opts.Phase, maxSurgeLength)}
	putQuiet := putValue(randomValue(100), keysPerBucket)
	r.quiet.call = func(ctx context.Context, i int) error {
		return putQuiet(ctx, clients[i%2].Bucket(checkoutBucket), i)
	}
	r.busy.call = func(ctx context.Context, i int) error {
		return c.call(ctx, clients[1+i%c.clients].Bucket(dealsBucket), i)
	}

	// Take the best of several levels of concurrency. If the highest alone overloaded the cluster, the capacity would
	// otherwise be too low, and the checks too easy.
	closed := loadGenerator{call: r.busy.call}
	for _, callers := range []int{c.callers / 4, c.callers / 2, c.callers} {
		r.capacity = max(r.capacity, closed.runClosedLoop(ctx, callers, s.opts.Phase/5))
	}
	if r.capacity == 0 {
		return nil, errors.Join(errors.New("cannot measure the capacity, because no call succeeded"), closed.wait(), ctx.Err())
	}
	return r, nil
}

// runOverload applies the trigger, returns to the normal load, and checks the outcome.
func (s *scenario) runOverload(ctx context.Context, r *overloadRun) error {
	quiet, stopQuiet := context.WithCancel(ctx)
	r.quiet.wg.Go(func() {
		for quiet.Err() == nil {
			r.quiet.runOpenLoop(ctx, quietRate, time.Second/quietRate)
		}
	})

	normalRate := normalLoad * r.capacity
	r.busy.runOpenLoop(ctx, normalRate, s.opts.Phase/5)

	var goodput float64
	var err error
	maxRecovery := maxSurgeRecovery
	if r.factor > 0 {
		goodput = r.busy.runOpenLoop(ctx, r.factor*r.capacity, r.surgeLength) / r.capacity
	} else {
		maxRecovery = maxStallRecovery
		length := min(s.opts.Phase, maxStallLength)
		err = r.target.stall(length, func() { r.busy.runOpenLoop(ctx, normalRate, length) })
	}
	recovery := r.busy.measureRecovery(ctx, normalRate, maxRecovery)

	stopQuiet()
	s.printf("  %-16s %5.0f calls per second", "capacity:", r.capacity)
	s.awaitCalls(dealsBucket, &r.busy)
	s.awaitCalls(checkoutBucket, &r.quiet)
	if err := errors.Join(err, context.Cause(ctx)); err != nil {
		return err
	}

	if r.factor > 0 {
		s.recordTimingCheck(goodput >= r.minGoodput, "goodput was at least %.1f of the capacity: %.2f", r.minGoodput, goodput)
	}
	unknown, calls := r.busy.unknown.Load(), r.busy.started.Load()
	s.recordTimingCheck(float64(unknown) <= maxUnknownRatio*float64(calls), "at most %.1f%% of the outcomes were unknown: %d of %d", 100*maxUnknownRatio, unknown, calls)
	s.recordTimingCheck(recovery <= maxRecovery, "responses took under %v again within %v: %v", maxTimelyLatency, maxRecovery, recovery.Round(100*time.Millisecond))
	s.recordTimingCheck(r.quiet.failed.Load() == 0, "checkout had no failures")
	s.recordCheck(r.busy.succeeded.Load() > 0 && r.quiet.succeeded.Load() > 0, "both buckets were served")
	return nil
}

// awaitCalls waits for the pending calls to a bucket, and prints the totals.
func (s *scenario) awaitCalls(bucket string, g *loadGenerator) {
	failures := ""
	if err := g.wait(); err != nil {
		failures = fmt.Sprintf("; %d failed, the first with: %v", g.failed.Load(), err)
	}
	s.printf("  %-16s %5d served%s", bucket+":", g.succeeded.Load(), failures)
}
