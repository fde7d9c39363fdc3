// Package soak checks that a cluster's resource usage levels off while its number of live keys is constant.
//
// The workload writes to every kind of bucket, with TTLs, deletes and retried writes, follows a change feed, and takes
// scheduled backups. Its pace is a fraction of the grace period, so that the same code serves "jepsen steady", which
// runs real processes with a grace period of minutes, and this package's test, which runs for days of virtual time.
package soak

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/storage/clock"
)

// sampleCount is how often a run measures the resource usage.
const sampleCount = 100

// Metrics holds the values of Prometheus metrics by their source, such as a node, and then by name.
type Metrics map[string]map[string]float64

// Options configures Run. All fields but FeedInterval are required.
type Options struct {
	Client    *client.Client // of a cluster without fallbacks, in which every read sees the last write
	Length    time.Duration
	Grace     time.Duration // the cluster's grace period
	Keys      int           // live keys per bucket
	BackupDir string
	// FeedInterval makes the feed's consumer catch up periodically instead of staying connected, which halves the cost of
	// idle virtual time.
	FeedInterval time.Duration

	// Sample stops or starts the nodes that are due, and returns the metrics of those that are running.
	Sample func(ctx context.Context, elapsed time.Duration) (Metrics, error)
}

// Result is the outcome of a run.
type Result struct {
	Usage    []*Series
	Summary  string  // what the workload has done
	Failures []error // failed requests and wrong results; at most maxFailures
}

const maxFailures = 20

// run is the state of one call of Run.
type run struct {
	Options
	writers []*writer
	feed    feedCopy

	writes, retries, events, resets, backups atomic.Int64

	mu       sync.Mutex // guards failures
	failures []error
}

// Run runs the workload, and then compares the buckets, the feed consumer's copy and a restored backup with what was
// written. It returns an error only if the test could not run.
func Run(ctx context.Context, o Options) (Result, error) {
	r := &run{Options: o}
	if err := r.createBuckets(ctx); err != nil {
		return Result{}, err
	}
	if err := r.backUp(ctx); err != nil {
		return Result{}, err
	}

	// Writes are not canceled with the load, so that each has a known outcome.
	load, stopLoad := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, w := range r.writers {
		pause := o.Grace / time.Duration(writesPerGrace*o.Keys)
		wg.Go(func() { r.repeat(load, pause, func() error { return w.step(ctx) }) })
	}
	wg.Go(func() { r.repeat(load, max(o.FeedInterval, time.Second), func() error { return r.followFeed(load) }) })
	wg.Go(func() { r.repeat(load, o.Grace/2, func() error { return r.backUp(load) }) })

	usage, err := r.sampleUsage(ctx)
	stopLoad()
	wg.Wait()
	if err != nil {
		return Result{}, err
	}

	for _, w := range r.writers {
		r.recordFailure(w.checkBucket(ctx, w.name))
	}
	r.recordFailure(r.checkFeed(ctx))
	r.recordFailure(r.checkBackup(ctx))

	summary := fmt.Sprintf("%d checked writes, of which %d were retried; %d feed events and %d resets; %d backups",
		r.writes.Load(), r.retries.Load(), r.events.Load(), r.resets.Load(), r.backups.Load())
	return Result{Usage: usage, Summary: summary, Failures: r.failures}, nil
}

// repeat calls work after each pause, until ctx is done.
func (r *run) repeat(ctx context.Context, pause time.Duration, work func() error) {
	for clock.Sleep(ctx, clock.System{}, pause) == nil {
		if err := work(); ctx.Err() == nil {
			r.recordFailure(err)
		}
	}
}

// recordFailure notes an error, if any. The run continues, because its measurements may have taken hours.
func (r *run) recordFailure(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && len(r.failures) < maxFailures {
		r.failures = append(r.failures, fmt.Errorf("%s: %w", time.Now().Format(time.DateTime), err))
	}
}
