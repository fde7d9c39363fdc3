package client

import (
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// This file decides which items of a batch are sent again, when and where. It performs no I/O and reads no clock.

// outagePollInterval limits the lifetime of items whose replicas are unavailable. A failover, and the resend of a write, must
// wait for that lifetime to end, so without a limit, a batch would stay idle after an outage for up to three times as long
// as that had lasted.
const outagePollInterval = 2 * time.Second

// batchRound is one request of a batch, with its results.
type batchRound struct {
	bucket  string
	items   []request.Item
	results []request.BatchResult
	part    []int // the indexes of the request's items

	plan          *nodePlan
	topo          *topology // the latest, which may be newer than the plan's
	isResend      bool
	allowsRetries bool // by Options.Attempts

	hedgeDelay   time.Duration
	minLifetime  time.Duration // see call.lifetimeFor
	lifetimeLeft time.Duration // until no attempt of the request can be applied any more
	timeLeft     time.Duration // until the call times out
}

// resend describes the next request of a batch.
type resend struct {
	part []int // the indexes of its items; empty if the batch has ended

	// isRetry is set unless the items have only expired. Those were not applied, so they are sent again without a delay.
	isRetry bool
	delay   time.Duration

	changesNode bool          // it goes to another replica of its first key, instead of to the node that has responded
	minLifetime time.Duration // the least time that its attempts get to reach a replica

	// isPoll is set once the backoff of writes has reached outagePollInterval. Only the call's deadline limits the number of
	// such resends.
	isPoll bool
}

// nextResend returns the request that follows r. It does not modify r.
func nextResend(r *batchRound) resend {
	next := resend{part: r.selectResends(r.isRetryable), isRetry: true}

	// A failed write may have a copy that can be applied until the request's deadline. The wait for that grows with each
	// request, and so also serves as the backoff. The first resend to another node needs no other.
	hasWrite := slices.ContainsFunc(next.part, func(i int) bool { return r.items[i].Get == "" })
	if hasWrite {
		next.delay = max(r.lifetimeLeft, 0)
	}
	isFailover := !r.isResend && r.plan.hasUntried() && r.mayBeCutOff(next.part)
	if !isFailover {
		next.delay = max(next.delay, r.hedgeDelay)
	}

	// Expired items are sent again even if the others cannot be.
	expired := r.selectResends(r.hasExpired)
	canWait := r.allowsRetries && r.timeLeft > next.delay+r.hedgeDelay
	if len(next.part) == len(expired) || !canWait {
		next = resend{part: expired}
	}

	// If all items lack their quorum, more time would only keep them for longer on the next node that lacks it too.
	hasOtherError := slices.ContainsFunc(next.part, func(i int) bool { return !errors.Is(r.results[i].Err, request.ErrQuorum) })
	next.minLifetime = r.minLifetime
	if hasOtherError || !r.plan.hasUntried() {
		next.minLifetime = lifetimeGrowth * max(r.minLifetime, r.hedgeDelay)
	}

	// Expiries and overload alone show a slow node, for which the lifetime keeps growing.
	next.changesNode = r.mayBeCutOff(next.part)
	isOutage := next.isRetry && next.changesNode
	if isOutage && next.minLifetime >= outagePollInterval {
		next.minLifetime = outagePollInterval
		next.isPoll = hasWrite
	}
	return next
}

// selectResends returns each key's items from the first one that has failed, so that they keep their order.
func (r *batchRound) selectResends(hasFailed func(i int) bool) []int {
	failedKeys := make(map[string]bool)
	return slices.DeleteFunc(slices.Clone(r.part), func(i int) bool {
		if hasFailed(i) {
			failedKeys[r.items[i].Key()] = true
		}
		return !failedKeys[r.items[i].Key()]
	})
}

func (r *batchRound) hasExpired(i int) bool {
	return errors.Is(r.results[i].Err, request.ErrAttemptExpired) && !isCallError(r.results[i].Err)
}

// isRetryable reports whether item i has failed, and can safely be sent again with a chance of success.
func (r *batchRound) isRetryable(i int) bool {
	err := r.results[i].Err
	if err == nil || isCallError(err) {
		return false
	}
	isUnconfirmedMiss := errors.Is(err, request.ErrNoReplica) && r.results[i].Value.Answers.Got > 0 // other fallbacks would miss too
	maySucceed := request.Retryable(err) && !isUnconfirmedMiss || r.items[i].Get != "" && r.plan.mayReachReplica(err, r.topo.replicasOf(r.bucket, r.items[i].Get))
	return maySucceed && !r.isReadBeforeWrite(i)
}

// isReadBeforeWrite reports whether item i is a get whose resend could observe a later write of the same request.
func (r *batchRound) isReadBeforeWrite(i int) bool {
	key := r.items[i].Get
	return key != "" && slices.ContainsFunc(r.part, func(j int) bool {
		return j > i && r.items[j].Key() == key && mayBeStored(&r.items[j], r.results[j].Err)
	})
}

// mayBeCutOff reports whether the items to resend suggest that their node is on the wrong side of a network partition.
// Expiries beside successes show only that it is busy.
func (r *batchRound) mayBeCutOff(resends []int) bool {
	return slices.ContainsFunc(resends, func(i int) bool {
		err := r.results[i].Err
		if errors.Is(err, request.ErrAttemptExpired) {
			return len(resends) == len(r.part)
		}
		return errors.Is(err, request.ErrNoReplica) || request.Retryable(err) && !errors.Is(err, request.ErrOverload)
	})
}

// mayBeStored reports whether an item with the given result is a write that has, or may have, taken effect.
func mayBeStored(item *request.Item, err error) bool {
	return item.Get == "" && request.OutcomeOf(err) != request.None
}
