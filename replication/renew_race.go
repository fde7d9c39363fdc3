package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file resolves a race between a TTL renewal and a read-modify-write of the same key. The read-modify-write copies
// the expiry that it has read into a new value, while the renewal changes the expiry of the old value. Replicas keep
// the new value, so it would silently undo a renewal that it has not seen.
//
// If one node coordinates both, WriteOptions.IfExpires orders them under the key's lock. During a failover they can
// have different coordinators, and both succeed locally. Their write quorums intersect, so some replica receives both,
// and its ack to the second reports the revision (dot and expiry) that the first left there. The coordinator of the
// second then renews the new value before it responds:
//
//	put arrives second:      the ack shows a renewal of the value that it replaced   restoreRenewal
//	renewal arrives second:  the ack shows a value that it has not seen              repeatRenewal
//
// Nodes of release 0.3.0 ignore IfExpires and report no revisions, so with them the renewal can still be lost.

// maxRenewalRepeats limits how often a TTL renewal is repeated because a concurrent write has replaced the value. On a
// hot key, that could go on indefinitely.
const maxRenewalRepeats = 8

var errExpiryChanged = fmt.Errorf("%w: the expiry of the value has changed", request.ErrPrecondition)

// renewalRace is the state that a write needs to resolve a race between a TTL renewal and a put on another coordinator.
type renewalRace struct {
	actor    causal.Actor     // this coordinator's ID in dots, to tell its own versions from other coordinators'
	restores *causal.Revision // if set, the write reapplies this TTL renewal, which a concurrent put had undone
	repeats  int
}

// keepsExpiry reports whether w is a put that copies the expiry of the value that it replaces.
func (w *writeRequest) keepsExpiry() bool {
	return w.op == opPut && w.isLWW() && w.options.IfExpires != nil && expiryMillis(*w.options.IfExpires) == w.expiry
}

// racesWithRenewal reports whether w is a TTL renewal, or a put that could undo one. Replicas must then return the
// revision (dot and expiry) that they held before the write, so that the coordinator can detect the race.
func (w *writeRequest) racesWithRenewal() bool {
	return w.keepsExpiry() || w.op == opRenew && w.restores == nil
}

func expiryMillis(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return at.UnixMilli()
}

// checkExpiry evaluates the IfExpires precondition: the stored value must still have the expiry that the client read.
// If the value is missing or has been replaced, it returns nil and leaves the rejection to the If-Match check.
func (w *writeRequest) checkExpiry(stored causal.Revision, self ring.NodeID) error {
	want := w.options.IfExpires
	if want == nil || stored == (causal.Revision{}) || stored.Expiry == expiryMillis(*want) {
		return nil
	}
	if tag := w.options.IfMatch; tag != "*" && tag != stored.Dot.ID() {
		return nil
	}
	// A TTL renewal stores no operation ID, so a retry or failover recognizes that an earlier attempt succeeded by
	// finding the requested expiry already in place.
	if w.op == opRenew && stored.Expiry == w.expiry && (w.priorAttempt != nil || w.placement.preferenceRank(self) != 0) {
		return nil
	}
	return errExpiryChanged
}

// writeLocalRecheckingExpiry is writeLocal, except that if the local value does not have the expiry that the client
// expects (the IfExpires precondition), it reads a quorum and tries once more. The client may have seen a TTL renewal
// that this node missed, and would otherwise retry in vain until that renewal reaches this node.
func (wp *writePath) writeLocalRecheckingExpiry(ctx context.Context, w *writeRequest) (*localWrite, error) {
	local, err := wp.writeLocal(ctx, w)
	if !errors.Is(err, errExpiryChanged) || w.preRead != nil {
		return local, err
	}
	w.preRead, _ = wp.readReplicas(ctx, w, nil)
	if w.preRead == nil { // the quorum read failed, so return the local error
		return nil, err
	}
	return wp.writeLocal(ctx, w)
}

// priorRevision is the dot and expiry of the value that a replica held when a write reached it.
type priorRevision struct {
	node ring.NodeID
	causal.Revision
}

// reportedRevisions returns the dot and expiry of the value that each replica held before this write, for the acks so
// far that report them.
func (wr *writeRound) reportedRevisions() (priors []priorRevision) {
	for _, call := range wr.calls {
		if prior := wr.acks.of(call).prior; call.State == quorum.OK && prior != (causal.Revision{}) {
			priors = append(priors, priorRevision{call.Node, prior})
		}
	}
	return priors
}

// resolveRenewalRace makes sure that a TTL renewal is not lost to a concurrent put on another coordinator. It runs once
// w, which may be the renewal or the put, has W acks. The argument written is the object that w produced, and priors
// has the dot and expiry of the value that each replica held before w.
func (wp *writePath) resolveRenewalRace(ctx context.Context, w *writeRequest, written *causal.Object, priors []priorRevision) error {
	if w.op == opRenew {
		return wp.repeatRenewal(ctx, w, written, priors)
	}
	wp.restoreRenewal(ctx, w, written, priors)
	return nil
}

// restoreRenewal handles a put that copied the expiry of the value that it replaced, unaware that a concurrent TTL
// renewal had changed that expiry. It finds the latest such renewal in the replicas' acks, and applies it to the put's
// value. The put itself has succeeded and must not be retried, so a failure is only logged.
func (wp *writePath) restoreRenewal(ctx context.Context, w *writeRequest, written *causal.Object, priors []priorRevision) {
	var missed *causal.Revision
	for _, p := range priors {
		if wp.expiryLineage.hasMissed(written.Revision(), p.Revision) && (missed == nil || p.Renews(*missed)) {
			missed = &p.Revision
		}
	}
	if missed == nil || missed.Expiry == w.expiry {
		return
	}

	renewal := &writeRequest{requestState: w.requestState, writeIntent: writeIntent{op: opRenew, expiry: missed.Expiry, deadline: w.deadline}}
	renewal.options = request.WriteOptions{IfMatch: "*", Trace: w.options.Trace}
	renewal.restores = missed
	renewal.preRead = written // so that the renewal skips its quorum read
	if _, err := wp.coordinateWrite(ctx, renewal); err != nil && !errors.Is(err, errExpiryChanged) {
		wp.log.Warn("cannot apply a concurrent TTL renewal to an updated value; the key may keep its earlier expiry", attrKey(w.key), attrErr(err))
	}
}

// applyRestored reapplies to the stored object a TTL renewal that a concurrent put has undone by copying the old
// expiry. If later read-modify-writes have copied that expiry again, the current value is renewed all the same. If a
// later write has set an expiry of its own, applyRestored fails and that expiry is kept.
func (wp *writePath) applyRestored(w *writeRequest, stored *causal.Object) (*causal.Object, error) {
	if !wp.expiryLineage.hasMissed(stored.Revision(), *w.restores) {
		return nil, errExpiryChanged
	}
	return stored.Renew(w.expiry), nil
}

// repeatRenewal repeats a TTL renewal if the replicas' acks show that another coordinator has meanwhile replaced the
// value that was renewed. The replacing write is concurrent with the renewal, so it is valid to order the renewal
// second and apply it to the new value.
func (wp *writePath) repeatRenewal(ctx context.Context, w *writeRequest, written *causal.Object, priors []priorRevision) error {
	// Find the replicas that held another coordinator's value, with another expiry.
	var replicas []ring.NodeID
	for _, p := range priors {
		if !written.Context.Covers(p.Dot) && p.Dot.Actor != w.actor && p.Expiry != w.expiry {
			replicas = append(replicas, p.node)
		}
	}
	isForOneValue := w.hasETagCondition() && w.options.IfExpires == nil
	if len(replicas) == 0 || isForOneValue {
		return nil
	}
	if w.repeats == maxRenewalRepeats {
		return &ambiguousError{fmt.Errorf("%w: concurrent writes replaced the value %d times during its renewal; retry", request.ErrTimeout, w.repeats)}
	}

	merged, err := wp.readReplicas(ctx, w, replicas)
	if err == nil {
		again := *w
		again.repeats++
		again.preRead = merged
		again.priorAttempt = nil
		if again.options.IfExpires != nil {
			again.options.IfMatch = "*" // let the renewal apply to the new value, if that has the expiry that the client expects
		}
		_, err = wp.coordinateWrite(ctx, &again)
	}

	if err == nil || errors.Is(err, request.ErrPrecondition) || errors.Is(err, request.ErrNotFound) {
		return nil // the new value was renewed, or cannot be; then the renewal counts as preceding the other write
	}
	return &ambiguousError{err}
}

// lineageSize is the number of recent read-modify-writes that an updateLineage remembers, far more than a node
// coordinates within one round trip. If an entry is evicted too early, the only harm is that a TTL renewal that raced
// with that write during a failover is lost.
const lineageSize = 4096

// updateLineage remembers, for each recent read-modify-write on this node that kept the key's expiry, which value it
// replaced. Such a write must not undo a concurrent TTL renewal of the replaced value, whereas a plain put may. Stored
// objects do not record the difference between the two.
type updateLineage struct {
	mu    sync.Mutex
	links *[lineageSize]lineageLink // a hash table indexed by dot; allocated on first use
}

type lineageLink struct {
	dot      causal.Dot
	replaced causal.Revision
}

// lineageSlot hashes a dot to an index in updateLineage. The sum is a sufficient hash, because actor IDs are random and
// the counters of one actor are consecutive.
func lineageSlot(d causal.Dot) uint64 { return (uint64(d.Actor) + d.Counter) % lineageSize }

func (l *updateLineage) add(dot causal.Dot, replaced causal.Revision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.links == nil {
		l.links = new([lineageSize]lineageLink)
	}
	l.links[lineageSlot(dot)] = lineageLink{dot, replaced}
}

// hasMissed reports whether the key's current value has lost the given TTL renewal. That is the case if it descends
// from the renewed value through read-modify-writes that each copied the expiry from before the renewal.
func (l *updateLineage) hasMissed(current, renewal causal.Revision) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for dot := current.Dot; l.links != nil && dot != (causal.Dot{}); {
		link := &l.links[lineageSlot(dot)]
		if link.dot != dot || link.replaced.Expiry != current.Expiry {
			return false
		}
		if dot = link.replaced.Dot; dot == renewal.Dot {
			return renewal.Renews(link.replaced)
		}
	}
	return false
}
