package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// This file sends the requests of a batch, and keeps the items of each key in order when some of them are sent again.

// sendParts sends the requests for one node in order. A node lets no item overtake an undecided write of its own request,
// and sendParts extends that rule to the later requests.
func (b *Bucket) sendParts(ctx context.Context, items []request.Item, parts [][]int, o request.BatchOptions, results []request.BatchResult) {
	undecided := make(map[string]error)
	for _, part := range parts {
		var ready []int
		for _, i := range part {
			if cause := undecided[items[i].Key()]; cause != nil {
				results[i].Err = blockedError{cause: cause, isResent: max(o.RetryAge, items[i].Write.RetryAge) > 0}
			} else {
				ready = append(ready, i)
			}
		}
		b.sendBatch(ctx, items, ready, o, results)

		for _, i := range part {
			err := results[i].Err
			isUndecided := request.Retryable(err) || isCallError(err) || errors.Is(err, errBatchTruncated)
			if key := items[i].Key(); isUndecided && items[i].Get == "" && undecided[key] == nil {
				undecided[key] = err
			}
		}
	}
}

// sendBatch sends a subset of the items, given by their indexes, as one request, and stores their results. It resends the
// items that nextResend selects.
func (b *Bucket) sendBatch(ctx context.Context, items []request.Item, part []int, o request.BatchOptions, results []request.BatchResult) {
	// An item that cannot be encoded fails alone, and is left out of the request.
	lines := make(map[int][]byte, len(part))
	for _, i := range part {
		lines[i], results[i].Err = b.encodeItem(items[i])
		o.RetryAge = max(o.RetryAge, items[i].Write.RetryAge)
	}
	part = slices.DeleteFunc(part, func(i int) bool { return results[i].Err != nil })

	previous := &operation{firstSent: time.Now().Add(-o.RetryAge)}
	for resends := 0; len(part) > 0 && resends <= maxExpiries; {
		var body []byte
		for _, i := range part {
			body = append(body, lines[i]...)
		}
		op := b.newBatchOp(items[part[0]].Key(), body, o, previous)
		b.runBatchOp(ctx, op, items, part, results)

		op.ambiguous = op.ambiguous || previous.ambiguous
		if op.ambiguous {
			markAmbiguous(items, part, results)
		}

		next := nextResend(&batchRound{
			bucket: b.name, items: items, part: part, results: results,
			plan: &op.plan, topo: b.c.topo.Load(), isResend: op.isResend, allowsRetries: b.c.maxAttempts > 1,
			hedgeDelay: op.hedgeDelay, minLifetime: op.minLifetime, lifetimeLeft: op.liveUntil - b.c.now(), timeLeft: time.Until(op.end),
		})
		if len(next.part) == 0 || next.isRetry && b.c.sleep(ctx, next.delay) != nil {
			return // the items keep their own errors
		}
		if !next.isPoll {
			resends++
		}

		// The next request inherits the state of this one. It has no responder if it has failed as a whole.
		part = next.part
		op.ambiguous = op.ambiguous || slices.ContainsFunc(part, func(i int) bool { return mayBeStored(&items[i], results[i].Err) })
		op.minLifetime = next.minLifetime
		if op.responder != nil && next.changesNode {
			op.plan.recordUnreached(b.c.topo.Load().replicasOf(b.name, items[part[0]].Key()))
			b.c.startCheck(op.responder)
		} else if op.responder != nil {
			op.plan.recordBusy(op.responder)
		}
		previous = op
	}
}

// isCallError reports whether err is that of a whole request, which has had its retries.
func isCallError(err error) bool {
	_, is := errors.AsType[*Error](err)
	return is
}

// blockedError is the result of an item that was not sent, because an earlier write of its key is undecided.
type blockedError struct {
	cause    error
	isResent bool // an earlier call may have stored the item
}

func (e blockedError) Error() string {
	return "not sent, because an earlier item of this key has failed; resend both in order: " + e.cause.Error()
}

func (e blockedError) Unwrap() error { return e.cause }

// WriteOutcome overrides the outcome of the earlier item.
func (e blockedError) WriteOutcome() request.Outcome {
	if e.isResent {
		return request.Unknown
	}
	return request.None
}
