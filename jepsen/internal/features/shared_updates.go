package features

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// SharedUpdates is the feature in which several callers of one process update a counter at once. The history has their
// calls instead of the requests that they share.
const SharedUpdates = "shared updates"

// The rare events of SharedUpdates.
const (
	UpdatesSharedWrite = "updates shared a write"
	FailedUpdateRerun  = "a failed update function ran again"
	UpdateLeftWrite    = "an update was canceled during its write"
)

var errDeclined = errors.New("the function declines the update")

// updateTogether starts a burst of callers, now and then in several processes.
func updateTogether(c *session) {
	if !c.Enabled["counters"] { // which has the bucket and its final reads
		return
	}
	c.bucket, c.key = model.CounterBucket, "shared/"+c.key

	c.contend(func(c *session) {
		var callers sync.WaitGroup
		var writes sync.Map // by operation ID
		for range 3 + c.r.IntN(4) {
			caller := c.newSession(rand.New(rand.NewPCG(c.r.Uint64(), 0)), c.feature, c.node, c.bucket, c.key)
			caller.route = c.route
			callers.Go(func() {
				receipt, err := caller.callUpdate()
				if err == nil && receipt.OpID != "" {
					_, isShared := writes.LoadOrStore(receipt.OpID, true)
					c.cluster.SawIf(isShared, UpdatesSharedWrite)
				}
			})
			c.pause(draw.Between(c.r, 1, 2*time.Millisecond))
		}
		callers.Wait()
	})
}

// callUpdate increments the counter. If its function fails instead, the call counts as a read of what that last saw.
func (c *session) callUpdate() (receipt henge.Receipt, err error) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	if c.r.IntN(8) == 0 {
		defer time.AfterFunc(draw.Between(c.r, 1, 15*time.Millisecond), cancel).Stop()
	}
	work := time.Duration(0)
	if c.r.IntN(16) == 0 {
		work = draw.Pick(c.r, 10*time.Millisecond, 40*time.Millisecond, 300*time.Millisecond)
	}

	kind := history.Update
	failure := draw.Pick(c.r, nil, nil, nil, nil, errDeclined, henge.ErrUnchanged)
	if failure != nil {
		kind = history.Get
	}

	var result, runs int64
	o := c.start(kind, c.key)
	err = c.callBucket(func(b kv.ExtendedBucket) (err error) {
		receipt, err = kv.JSON[int64]{Bucket: b}.Update(ctx, c.key, func(count int64) (int64, error) {
			runs++
			c.pause(work)
			result = count
			if failure == nil {
				result++
			}
			return result, failure
		})
		return err
	})
	if errors.Is(err, errDeclined) {
		err = nil
	}
	c.finish(o, err)

	if o.IsOK() {
		o.Number = result
	}
	o.IsCanceled = errors.Is(err, context.Canceled) && ctx.Err() != nil
	c.cluster.SawIf(failure != nil && runs > 1, FailedUpdateRerun)
	c.cluster.SawIf(o.IsCanceled && o.Outcome == history.Info, UpdateLeftWrite)
	return receipt, err
}
