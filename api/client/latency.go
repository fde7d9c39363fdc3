package client

import (
	"cmp"
	"errors"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// This file estimates how long attempts take. Their lifetimes derive from the estimates, and a call cannot leave a dead
// node before its attempt's lifetime has ended. An estimate lasts until the next response, so it must not include the
// time that earlier calls have spent waiting for an outage to end. Two rules ensure that:
//
//  1. A response that reports a fault is no sample. It has measured the time for which the node was allowed to wait, which a
//     higher estimate would extend. An expiry does count, because a call on a link that has become slow may get nothing
//     else. It does not lower the upload rate, which would take many calls to recover from a stall.
//  2. A sample counts for at most what maxSample returned when its attempt was sent. A stall ends with slow successes, but
//     all their attempts were sent before it ended, so together they raise an estimate by only one step.

// maxSample returns the most for which the response to an attempt that is sent now may count. It grows with the estimates,
// so that those follow a lasting slowdown exponentially.
func (cl *call) maxSample() time.Duration {
	limit := max(cl.op.hedgeDelay, cl.uploadTime()) / 2
	if cl.window != nil {
		limit = max(limit, 2*time.Duration(cl.window.latency.Load()))
	}

	// If an earlier attempt has expired, a slow response confirms that. The lifetime of a batch also grows during an outage.
	if cl.op.key != "" {
		limit = max(limit, cl.op.minLifetime)
	}
	return limit
}

// reportsFault reports whether the result of an attempt or of a batch item is a failure that load does not explain, such
// as a missing quorum.
func reportsFault(err error) bool {
	mayBeLoad := errors.Is(err, request.ErrOverload) || errors.Is(err, request.ErrAttemptExpired)
	return !isDefinite(err) && !mayBeLoad || errors.Is(err, request.ErrNoReplica)
}

// recordLatency updates the estimates of latency from the response to an attempt of o. The caller has checked rule 1.
func (c *Client) recordLatency(o *operation, t *attemptState) {
	sample := int64(min(t.latency, t.maxSample))
	o.window.latency.Store((sample + o.window.latency.Load()) / 2)
	if o.class() == classWrite {
		t.node.writeLatency.Store((3*cmp.Or(t.node.writeLatency.Load(), sample) + sample) / 4)
	}
}

// recordUploadLatency is like recordLatency, but updates the upload rate.
func (c *Client) recordUploadLatency(o *operation, t *attemptState) {
	if o.isLarge() && t.progress.uploadLatency > 0 {
		c.recordUpload(len(o.body.bytes), min(t.progress.uploadLatency, t.maxSample))
	}
}
