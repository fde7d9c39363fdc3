package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// This file decides whether a request that has failed is attempted again.

// WithRetries calls run until it succeeds, fails permanently or times out, and calls locate before each retry.
//
// It retries if the layout has changed, if a node was not ready, or if the quorum failed while nodes had only just started,
// failed or recovered. Retries are safe because reads change nothing, and a write carries the version that an earlier
// attempt created.
func WithRetries[T any](ctx context.Context, loc *Locator, t *Route, locate func() error, run func() (T, error)) (T, error) {
	for {
		result, err := run()
		if err == nil || !loc.waitToRetry(ctx, t, err) {
			return result, t.finalError(err)
		}
		if err := locate(); err != nil {
			return result, err
		}
	}
}

const (
	// MaxStaleRetries limits how often a request is retried because its partition's replicas have changed. A rebalance
	// changes the partition's entry in the cluster state four times, and reverting the rebalance changes it twice more.
	MaxStaleRetries = 6
	// HealthChangeWindow is how long after a node's start, failure or recovery a failed quorum is worth retrying,
	// because gossip and probes are still converging. After that, a request without a quorum fails immediately.
	HealthChangeWindow = time.Second
	// The bounds of the exponential backoff between retries: from a few round trips to a small fraction of the usual
	// request timeout of one second.
	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 100 * time.Millisecond
)

// ErrStaleLayout means that the partition's replicas changed while the request was running. The request is then retried
// with the newer cluster state.
var ErrStaleLayout = message.ErrStale

// waitToRetry reports whether an attempt that failed with err should be retried. If so, it first waits for the new
// cluster state to be installed, or for the backoff.
func (loc *Locator) waitToRetry(ctx context.Context, t *Route, err error) bool {
	switch {
	case ctx.Err() != nil:
		return false
	case errors.Is(err, ErrOutranked):
		if t.backoff == 0 { // retry at once the first time, because a rival's clock that is slightly ahead is the usual cause
			t.backoff = minRetryDelay / 2
			return true
		}
	case loc.WasQuarantined(t, err):
		t.staleRetries++
		return t.staleRetries <= MaxStaleRetries && !t.Forwarded && CanFailOver(err)
	case errors.Is(err, ErrStaleLayout), errors.Is(err, storage.ErrNoClusterState):
		t.staleRetries++
		return t.staleRetries <= MaxStaleRetries && loc.Peers.WaitInstalled(ctx) == nil
	case t.Forwarded: // the forwarding node retries, and may choose another coordinator
		return false
	case loc.missedLiveReplica(&t.Placement, err): // it may only have been slow
	case isUnavailable(err) && loc.healthChangedRecently(&t.Placement, err): // the failure detector is still converging
	case t.IsUpdateBatch && request.CodeOf(err) == request.CodeOf(request.ErrNotReady):
		return false // this node may stay unready, and the origins cannot fail over while they hold its offers
	case isNotReady(err): // a node is starting or stopping, or has just handed over or received the partition
	default:
		return false
	}

	t.quorumErr = err
	t.backoff = min(max(2*t.backoff, minRetryDelay), maxRetryDelay)
	t.Slot.Yield()
	return clock.Sleep(ctx, loc.Clock, t.backoff) == nil
}

// WasQuarantined reports whether a request's last attempt relied on this node as a replica, but our copy of the
// partition has since been quarantined, that is, taken out of service because the disk was rolled back.
func (loc *Locator) WasQuarantined(t *Route, err error) bool {
	return t.Placement.IsReplica && (loc.Peers.IsQuarantined(t.Placement.Partition) || errors.Is(err, storage.ErrQuarantined))
}

// isNotReady reports whether the coordinator or a replica was not ready.
func isNotReady(err error) bool {
	quorumErr, isQuorumErr := errors.AsType[*request.QuorumError](err)
	return errors.Is(err, request.ErrNotReady) || isQuorumErr && slices.ContainsFunc(quorumErr.Replicas, message.LacksEpochs)
}

// missedLiveReplica reports whether a request failed because only fallbacks responded, although the failure detector
// considers a primary up. That primary may merely be slow, so a retry can succeed.
func (loc *Locator) missedLiveReplica(p *List, err error) bool {
	return errors.Is(err, request.ErrNoReplica) && slices.ContainsFunc(p.Replicas, loc.Health.Up)
}

// isUnavailable reports whether err was caused by nodes that did not respond. A rejection from a healthy node does not
// count, because a retry would be rejected again.
func isUnavailable(err error) bool {
	quorumErr, is := errors.AsType[*request.QuorumError](err)
	return is && slices.ContainsFunc(quorumErr.Replicas, isUnresponsive)
}

func isUnresponsive(r request.ReplicaResult) bool {
	return r.Result == request.ResultDown || r.Result == request.ResultUnreachable || r.Result == request.ResultTimeout
}

// healthChangedRecently reports whether any replica or fallback of the partition has started, failed or recovered
// within HealthChangeWindow. Nodes that responded to the failed attempt are ignored.
func (loc *Locator) healthChangedRecently(p *List, err error) bool {
	var results []request.ReplicaResult
	if quorumErr, is := errors.AsType[*request.QuorumError](err); is {
		results = quorumErr.Replicas
	}

	now := loc.Clock.Now()
	changed := func(id ring.NodeID) bool {
		responded := func(r request.ReplicaResult) bool { return r.Node == id && !isUnresponsive(r) }
		return now.Sub(loc.Health.Node(id).ChangedAt) < HealthChangeWindow && !slices.ContainsFunc(results, responded)
	}

	if slices.ContainsFunc(p.Replicas, changed) || slices.ContainsFunc(p.Second, changed) {
		return true
	}

	// Only the fallbacks that the request could have used matter.
	remaining := peers.MaxFallbacks(len(p.Replicas))
	for id := range p.State.Fallbacks(p.Partition) {
		if remaining == 0 || changed(id) {
			return remaining > 0
		}
		remaining--
	}
	return false
}

// finalError returns the error to report for the request. If the last attempt merely ran out of time, the previous
// attempt's error is more informative.
func (t *Route) finalError(err error) error {
	if t.quorumErr != nil && errors.Is(err, request.ErrTimeout) {
		return t.quorumErr
	}
	return err
}

// ErrOutranked is ballot.ErrOutranked as a client sees it if the write runs out of time.
var ErrOutranked = fmt.Errorf("%w: %w", request.ErrNotReady, ballot.ErrOutranked)

// CanFailOver reports whether another coordinator may succeed where one has failed with err.
func CanFailOver(err error) bool {
	return request.Retryable(err) && !errors.Is(err, request.ErrNoReplica)
}

// CanRetryStale reports whether the request may be retried once more for a change of the layout.
func (t *Route) CanRetryStale() bool { return t.staleRetries < MaxStaleRetries }

// ResetRetries gives the request a new budget of retries.
func (t *Route) ResetRetries() {
	t.staleRetries = 0
	t.backoff = 0
	t.quorumErr = nil
}
