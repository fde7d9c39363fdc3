// Package callers is the workload of an application that retries as the manual describes. [model.Model.CheckLiveness]
// judges how long its calls take, in a simulation and with real processes alike.
//
// It has buckets of its own, because a write that is retried for many seconds would be concurrent with most others, and
// so weaken the checks of safety.
package callers

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

const (
	siblingsBucket     = "calls-siblings"
	strictBucket       = "calls-strict"
	documentBucket     = "calls-documents"
	linearizableBucket = "calls-linearizable"

	countIndex = "by-count"

	// retryTimeout is how long kv.Retry retries without a deadline. The callers that have one allow twice as much.
	retryTimeout = 10 * time.Second
)

// Admin is an embedded node or a client.
type Admin interface {
	CreateBucket(ctx context.Context, name string, settings henge.BucketChange) (henge.BucketProperties, error)
	EnsureIndex(ctx context.Context, bucket, name string, fields ...string) error
}

// CreateBuckets creates the workload's buckets and indexes.
func CreateBuckets(ctx context.Context, admin Admin) error {
	settings := map[string]henge.BucketChange{
		strictBucket:       {Policy: new(ring.PolicyLWW), Strict: new(true)},
		documentBucket:     {Policy: new(ring.PolicyMerge)},
		linearizableBucket: {Linearizable: new(true)},
	}
	for _, name := range Buckets {
		_, err := admin.CreateBucket(ctx, name, settings[name])
		if err == nil && slices.Contains(indexedBuckets, name) {
			err = admin.EnsureIndex(ctx, name, countIndex, "count:number")
		}
		if err != nil {
			return fmt.Errorf("prepare the bucket %s: %w", name, err)
		}
	}
	return nil
}

// Route is the way in which all attempts of a call reach the cluster.
type Route struct {
	Node   string                              // or model.AnyNode
	Bucket func(name string) kv.ExtendedBucket // returns nil while the node is down
}

// Options configures Run.
type Options struct {
	Seed      uint64
	Interval  time.Duration // the average time between two calls
	BusyShare float64       // of the calls, which go to one linearizable key

	Now       func() time.Duration // since the start of the run
	DrawRoute func(*rand.Rand) (route Route, ok bool)
	Logger    *slog.Logger // receives the failed attempts
}

// Run starts calls until load is done, and returns them once they have ended. The end of ctx cancels them.
func Run(ctx, load context.Context, o Options) []*model.Call {
	var calls []*model.Call
	var running sync.WaitGroup
	r := draw.NewRand(o.Seed, "callers")
	for clock.Sleep(load, clock.System{}, draw.Between(r, 1, 2*o.Interval)) == nil {
		route, ok := o.DrawRoute(r)
		if !ok {
			continue
		}

		// The callers of a group run in one process, and so can share their requests.
		k, ops := drawCall(r, o.BusyShare, len(calls))
		hasDeadline := r.IntN(3) == 0
		for range max(k.callers, 1) {
			c := &caller{Options: o, kind: k, route: route, id: fmt.Sprint("call", len(calls)), hasDeadline: hasDeadline}
			c.Ops = ops
			calls = append(calls, &c.Call)
			running.Go(func() { c.run(ctx) })
		}
	}

	running.Wait()
	return calls
}

// caller makes one call.
type caller struct {
	Options
	model.Call
	kind        kind
	route       Route
	id          string
	hasDeadline bool
}

var errNodeDown = fmt.Errorf("%w: the node is down", henge.ErrNotReady)

func (c *caller) run(ctx context.Context) {
	c.Node = c.route.Node
	c.Quorums = c.Ops[0].Quorums
	c.Began = c.Now()
	c.Deadline = c.Began + retryTimeout
	if c.hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*retryTimeout)
		defer cancel()
		c.Deadline += retryTimeout
	}

	var unresolved error
	_, err := kv.Retry(ctx, henge.WriteOptions{OpID: c.id}, func(options henge.WriteOptions) (henge.Receipt, error) {
		err := c.attempt(ctx, options)

		// An update resends its own write, and must not be repeated if that may be stored. It may have used up those
		// resends before its nodes returned, so it is judged only if it had them from its start.
		if c.kind.isUpdate && henge.OutcomeOf(err) == henge.Unknown {
			c.Deadline = c.Began + model.CallBound
			unresolved = err
			err = nil
		}
		return henge.Receipt{}, err
	})

	c.Ended = c.Now()
	if err := errors.Join(err, unresolved); err != nil {
		c.Code = request.CodeOf(err)
		c.Detail = err.Error()
	}
	if errors.Is(unresolved, henge.ErrWriteConflict) { // it may also match ErrPrecondition
		c.Code = request.CodeOf(henge.ErrWriteConflict)
	}
}

func (c *caller) attempt(ctx context.Context, options henge.WriteOptions) error {
	o := c.Ops[0]
	began := c.Now()
	err := errNodeDown
	if b := c.route.Bucket(o.Bucket); b != nil {
		err = c.kind.send(ctx, b, c.Ops, options)
	}

	if err != nil {
		c.Detail = err.Error()
		c.Logger.Info("attempt failed", "call", o.Feature, "bucket", o.Bucket, "key", o.Key, "through", c.Node,
			"call_began", c.Began, "began", began, "ended", c.Now(), "err", err)
	}
	return err
}
