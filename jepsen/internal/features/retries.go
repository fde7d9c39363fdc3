package features

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// writeFunc sends one attempt of a write.
type writeFunc func(context.Context, kv.ExtendedBucket, henge.WriteOptions) (henge.Receipt, error)

// sendWrite sends a write, and retries it as the manual describes while its outcome is unknown.
func (c *session) sendWrite(ctx context.Context, o *model.Operation, options henge.WriteOptions, send writeFunc) (receipt henge.Receipt, err error) {
	ctx = c.throughProxy(ctx, o)
	if c.maxAttempts > 1 {
		options.OpID = cmp.Or(options.OpID, o.ID)
	}

	c.retry(func() bool {
		o.ResentAt = c.Now()
		options.RetryAge = c.retryAge(o)
		err = c.callBucket(func(b kv.ExtendedBucket) (err error) {
			receipt, err = send(ctx, b, c.writeOptions(options))
			return err
		})
		c.finishWrite(o, receipt, err)
		o.Requests[len(o.Requests)-1].IsCanceled = ctx.Err() != nil
		return isUnknown(o)
	})
	return receipt, err
}

func isUnknown(o *model.Operation) bool { return o.Outcome == history.Info }

// retry calls attempt until it returns false or has had the session's attempts, and moves to another node in between.
// If the session has beforeRetry, it runs that after the first attempt, and then retries as if the response had been lost.
func (c *session) retry(attempt func() (isUnknown bool)) {
	for n := 1; (attempt() || c.beforeRetry != nil) && n < c.maxAttempts; n++ {
		c.pause(draw.Between(c.r, 0, time.Duration(n*n)*100*time.Millisecond))
		c.node = c.DrawNode(c.r)

		if c.beforeRetry != nil {
			c.beforeRetry()
			c.beforeRetry = nil
		}
	}
}

// retryAge returns WriteOptions.RetryAge for the next attempt of a write.
func (c *session) retryAge(o *model.Operation) time.Duration {
	if o.Attempts == 0 {
		return 0
	}
	return max(c.Now()-o.Began, time.Millisecond)
}

// finishWrite records the completion of one attempt of a write.
func (c *session) finishWrite(o *model.Operation, receipt henge.Receipt, err error) {
	mayBeStored := o.Attempts > 0 && o.MayHaveEffect()
	o.Attempts++
	c.finish(o, err)
	c.cluster.SawIf(mayBeStored && o.IsOK(), "a retry succeeded: "+o.Feature)

	switch {
	case err == nil:
		o.Replicas = receipt.Results

		// A delete removes what the attempt that applied it has read. The receipt of a retry does not describe that read,
		// nor does that of a second coordinator, which only replicates the first one's tombstone.
		isSlow := o.Ended-o.Began > slowWrite
		mayHaveFailedOver := o.IsBlind && o.Bucket == model.SiblingsBucket && isSlow
		isRetriedDelete := (mayBeStored || mayHaveFailedOver) && o.F == history.Delete

		// Likewise, the read before an edit of a document may have given up on the primaries that then acknowledged it.
		dependsOnRead := o.Removes != "" && !o.HasContext || o.Edit != nil
		isSlowEdit := dependsOnRead && (mayBeStored || isSlow)
		o.UsedNoFallbacks = receipt.Need > 0 && receipt.Primary >= receipt.Need && !isRetriedDelete && !isSlowEdit
	case (mayBeStored || o.IsReplayed) && !request.IsFinal(err): // only a final rejection speaks for all attempts
		o.Outcome = history.Info
	}
}

// recordRequest records the attempt that has just ended.
func (c *session) recordRequest(o *model.Operation, err error) {
	r := model.Request{Node: c.node.Name(), Session: c.id, Began: max(o.Began, o.ResentAt), Ended: o.Ended}
	if o.Node == model.AnyNode {
		r.Node = model.AnyNode
	}

	defaults, q := c.Config.quorums[c.bucket], c.requestQuorums()
	if c.hasNewQuorums.Load() && slices.Contains(model.SharedBuckets, c.bucket) {
		defaults = model.Quorums{R: atLeastMajority(defaults.R), W: atLeastMajority(defaults.W), Strict: henge.On}
	}
	if o.IsCache { // a miss is read with the defaults
		q = model.Quorums{}
	}
	if o.F != history.Get { // a write has no option for the read that it may make first
		q.R = 0
	}
	if isUpdateRead := o.F == history.Get && c.feature == "updates"; isUpdateRead && defaults.W != 1 {
		defaults.R = atLeastMajority(defaults.R) // see ReadOptions.ForUpdate
	}
	r.Quorums = q.Or(defaults)

	// The Go client reports a rejection that follows an unknown outcome under the code of the latter.
	if callErr, ok := errors.AsType[*client.Error](err); ok && callErr.Cause == nil && len(callErr.Tries) > 0 {
		err = cmp.Or(callErr.Tries[len(callErr.Tries)-1].Err, err)
	}
	if err != nil {
		r.Code, r.Detail = codeOf(err), err.Error()
	}
	o.Requests = append(o.Requests, r)
}

// codeOf is like request.CodeOf, but also classifies Redis replies, which have only an error's text.
func codeOf(err error) string {
	reply, _ := errors.AsType[replyError](err)
	for _, sentinel := range []error{henge.ErrNoReplica, henge.ErrWriteConflict, henge.ErrContextRequired, henge.ErrNoBucket} {
		if errors.Is(err, sentinel) || strings.Contains(string(reply), sentinel.Error()) {
			return request.CodeOf(sentinel)
		}
	}
	return request.CodeOf(err)
}

func atLeastMajority(count henge.Count) henge.Count {
	if count == henge.All {
		return count
	}
	return henge.Quorum
}
