package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// This file keeps the items of each key in order when some of them fail and are sent again.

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

// awaitResends returns the items of the request op that are to be sent again, once they may be.
func (b *Bucket) awaitResends(ctx context.Context, op *operation, items []request.Item, part []int, results []request.BatchResult) []int {
	hasExpired := func(i int) bool {
		return errors.Is(results[i].Err, request.ErrAttemptExpired) && !isCallError(results[i].Err)
	}
	isRetryable := func(i int) bool {
		err := results[i].Err
		if err == nil || isCallError(err) {
			return false
		}
		maySucceed := request.Retryable(err) || items[i].Get != "" && op.plan.mayReachReplica(err, b.replicasOf(&items[i]))
		return maySucceed && !isReadBeforeWrite(items, part, results, i)
	}
	expired := selectResends(items, part, hasExpired)
	failed := selectResends(items, part, isRetryable)

	// Any other write may have a copy that can be applied until the request's deadline. The wait for that grows with each
	// request, and so also serves as the backoff. The first resend to another node needs no other.
	var delay time.Duration
	if slices.ContainsFunc(failed, func(i int) bool { return items[i].Get == "" }) {
		delay = op.liveUntil - b.c.now()
	}
	isFailover := !op.isResend && op.plan.hasUntried() && mayBeCutOff(len(part), failed, results)
	if !isFailover {
		delay = max(delay, op.hedgeDelay)
	}
	canWait := b.c.maxAttempts > 1 && time.Until(op.end) > max(delay, 0)+op.hedgeDelay
	if len(failed) == len(expired) || !canWait {
		return expired
	}
	if b.c.sleep(ctx, delay) != nil {
		return nil // the items keep their own errors
	}
	return failed
}

// isReadBeforeWrite reports whether item i is a get whose resend could observe a later write of the same request.
func isReadBeforeWrite(items []request.Item, part []int, results []request.BatchResult, i int) bool {
	key := items[i].Get
	return key != "" && slices.ContainsFunc(part, func(j int) bool { return j > i && items[j].Key() == key && mayBeStored(&items[j], results[j].Err) })
}

// mayBeStored reports whether an item with the given result is a write that has, or may have, taken effect.
func mayBeStored(item *request.Item, err error) bool {
	return item.Get == "" && request.OutcomeOf(err) != request.None
}

// selectResends returns each key's items from the first one that has failed. Nodes up to version 0.6 go on after a failed
// item, and skip its retry only if that comes with the later ones.
func selectResends(items []request.Item, part []int, hasFailed func(i int) bool) []int {
	failedKeys := make(map[string]bool)
	return slices.DeleteFunc(slices.Clone(part), func(i int) bool {
		if hasFailed(i) {
			failedKeys[items[i].Key()] = true
		}
		return !failedKeys[items[i].Key()]
	})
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
