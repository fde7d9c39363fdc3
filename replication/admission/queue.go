package admission

import (
	"container/list"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/storage/clock"
)

// This file queues the requests that find no free slot, and decides which of them to shed.

// standingInterval tells a burst from an overload, like the interval of CoDel. A queue absorbs requests that arrive
// together, but if they keep arriving faster than it drains, it only adds latency.
const standingInterval = 250 * time.Millisecond

var errShed = fmt.Errorf("%w: requests keep arriving faster than this node serves them", ErrOverload)

// queueKey identifies a queue. Untimed reads and writes have one each, because a node with a stalled disk still completes
// reads, which must not keep its writes waiting.
type queueKey struct {
	bucket    string
	isUntimed bool
	isWrite   bool // only if isUntimed
}

// bucketQueue is a FIFO queue of one bucket's waiting requests. It is discarded when it becomes empty, except
// during an overload.
type bucketQueue struct {
	queueKey
	since   time.Time // when it was last empty
	waiters list.List // of *waiter
	slots   int64     // that the waiters need

	shedding shed.Policy
	created  time.Time // the origin of the times in shedding

	// Only for untimed requests.
	advancedAt time.Time   // see Slot.RecordCompletion
	timer      clock.Timer // see expireLocked
}

// waiter is a queued request.
type waiter struct {
	Request
	since   time.Time
	maxWait time.Duration // for bucketQueue.shedding
	result  chan error    // buffered; nil admits the request, and an error rejects it
	queue   *bucketQueue
	entry   *list.Element // nil once it has left the queue
}

func waiterAt(entry *list.Element) *waiter {
	w, _ := entry.Value.(*waiter)
	return w
}

// maxWaitFor returns the longest wait that leaves enough of a request's timeout to serve it.
func (a *Admission) maxWaitFor(r Request) time.Duration {
	maxWait := max(r.Timeout/2, r.Timeout-time.Duration(a.mean.Load()))
	if r.MaxWait > 0 {
		return min(maxWait, r.MaxWait)
	}
	return maxWait
}

// waitForSlot queues the request, and returns nil once it has a slot.
func (a *Admission) waitForSlot(ctx context.Context, w *waiter) error {
	r := w.Request
	maxWait := a.maxWaitFor(r)
	w.maxWait = shed.Never
	if r.AlwaysQueue && r.MaxWait == 0 {
		// Nothing else keeps this queue short. If it filled, every request would start with too little time for its replicas
		// to respond, and the failovers and hints would take the remaining capacity.
		w.maxWait = maxWait
		if deadline, ok := ctx.Deadline(); ok {
			w.maxWait = min(maxWait, a.maxWaitFor(Request{Timeout: time.Until(deadline)}))
		}
	}

	if err := a.enqueue(w, maxWait); err != nil {
		return err
	}
	if !w.queue.isUntimed {
		timer := a.clock.AfterFunc(maxWait, func() {
			a.rejectWaiter(w, fmt.Errorf("%w: no slot after waiting %v", ErrOverload, maxWait))
		})
		defer timer.Stop()
	}

	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
	}

	// The request may have been admitted just as it was canceled.
	a.rejectWaiter(w, context.Cause(ctx))
	if <-w.result == nil {
		a.newSlot(r).Release()
	}
	return context.Cause(ctx)
}

// enqueue adds a request to its bucket's queue, or rejects it if it would wait too long.
func (a *Admission) enqueue(w *waiter, maxWait time.Duration) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	key := queueKey{bucket: w.Bucket}
	if w.IsUntimed && a.untimed.Load() < shed.MaxUntimed {
		key = w.untimedKey()
		w.maxWait = shed.Never
	}
	q := a.queues[key]
	if q == nil {
		q = &bucketQueue{queueKey: key, created: w.since}
	}
	if q.waiters.Len() == 0 {
		q.since = w.since
	}
	w.queue = q

	if !w.AlwaysQueue {
		if err := a.shedLocked(w, maxWait); err != nil {
			return err
		}
	}
	if !q.shedding.Enqueue(w.since.Sub(q.created), w.maxWait, q.waiters.Len()) {
		return errShed
	}

	if q.waiters.Len() == 0 {
		a.queues[key] = q
		a.roundRobin = append(a.roundRobin, q)
	}
	w.entry = q.waiters.PushBack(w)
	q.slots += 1 + w.extraSlots()
	a.waiting.Add(1)
	a.waited.Add(1)
	if q.isUntimed {
		a.untimed.Add(1)
		if q.waiters.Len() == 1 {
			a.expireLocked(q)
		}
	}

	a.dispatchLocked() // a slot may have been freed just before this request was queued
	return nil
}

// shedLocked returns ErrOverload if an arriving request must not be queued.
func (a *Admission) shedLocked(w *waiter, maxWait time.Duration) error {
	q := w.queue
	buckets := int64(len(a.roundRobin))
	if q.waiters.Len() == 0 {
		buckets++
	}

	// A burst may use half of the timeout. Without that reserve, most of its responses would arrive too late. So may
	// a queue that the rising limit is about to drain.
	target := w.Timeout / 2
	if w.since.Sub(q.since) > standingInterval && a.isAtCapacity.Load() {
		target = w.Timeout / 4
	}

	// The estimate lags at the start of an overload, when the wait of the oldest request shows more.
	expected := a.estimateWait((q.slots + 1) * buckets)
	if oldest := q.waiters.Front(); oldest != nil && q.slots > a.limit.Load() {
		expected = max(expected, w.since.Sub(waiterAt(oldest).since))
	}
	if expected > min(target, maxWait) {
		return fmt.Errorf("%w: %d requests queued (%d for this bucket), estimated wait %v",
			ErrOverload, a.waiting.Load(), q.waiters.Len(), expected.Round(time.Millisecond))
	}

	if a.waiting.Load() >= a.maxLimit && !a.makeRoomLocked(q) {
		return fmt.Errorf("%w: %d requests queued", ErrOverload, a.waiting.Load())
	}
	return nil
}

// makeRoomLocked makes room for a request in q by rejecting the newest request in the longest queue, unless that one
// is exempt from the limit. It returns false if no queue is longer than q.
func (a *Admission) makeRoomLocked(q *bucketQueue) bool {
	longest := q
	for _, other := range a.roundRobin {
		if other.waiters.Len() > longest.waiters.Len() {
			longest = other
		}
	}
	if longest == q {
		return false
	}

	if newest := waiterAt(longest.waiters.Back()); !newest.AlwaysQueue {
		a.dequeueLocked(newest, fmt.Errorf("%w: evicted from the queue in favor of a less busy bucket", ErrOverload))
	}
	return true
}

// wakeWaiters admits queued requests after a slot has become free.
func (a *Admission) wakeWaiters() {
	if a.waiting.Load() > 0 {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.dispatchLocked()
	}
}

// dispatchLocked assigns free slots to queued requests, round-robin by bucket.
func (a *Admission) dispatchLocked() {
	for len(a.roundRobin) > 0 {
		q := a.roundRobin[0]
		w := waiterAt(q.waiters.Front())
		if !a.tryAcquire(w.extraSlots()) {
			return
		}

		if err := a.checkWaitLocked(w); err != nil {
			a.returnSlotLocked(w.Request)
			a.dequeueLocked(w, err)
			continue
		}
		a.roundRobin = append(a.roundRobin[1:], q)
		a.dequeueLocked(w, nil)
	}
}

// checkWaitLocked returns ErrOverload if the oldest request of a queue must be rejected although a slot is free.
func (a *Admission) checkWaitLocked(w *waiter) error {
	// An untimed request's timeout begins with its slot. Otherwise the first timeout in a stall would reject the whole queue.
	if w.queue.isUntimed {
		return nil
	}

	// At the start of an overload, the estimated wait is too low, because it uses an earlier latency. If the
	// request ran now, it would use the node's capacity and then time out, with an unknown outcome.
	now := a.clock.Now()
	latency := time.Duration(max(a.longest.Load(), a.mean.Load()))
	usefulWait := max(w.Timeout/2, w.Timeout-2*latency)
	if waited := now.Sub(w.since); waited > usefulWait {
		return fmt.Errorf("%w: too little time is left after waiting %v", ErrOverload, waited.Round(time.Millisecond))
	}

	// The policy must know of that limit, or no request would wait for long enough to be evidence of an overload.
	maxWait := w.maxWait
	if maxWait != shed.Never {
		maxWait = min(maxWait, usefulWait)
	}
	q := w.queue
	if !q.shedding.Dequeue(now.Sub(q.created), w.since.Sub(q.created), maxWait, q.waiters.Len()) {
		return errShed
	}
	return nil
}

// returnSlotLocked undoes tryAcquire.
func (a *Admission) returnSlotLocked(r Request) {
	a.newSlot(r).free()
	if a.admitted.Add(-1) == 0 && a.waiting.Load() == 1 { // no other waiter will take the slot
		a.notifyIdleLocked()
	}
}

// rejectWaiter fails a request with err, unless it has already left its queue.
func (a *Admission) rejectWaiter(w *waiter, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w.entry != nil {
		a.dequeueLocked(w, err)
	}
}

// dequeueLocked removes a request from its queue, and wakes it with the given result.
func (a *Admission) dequeueLocked(w *waiter, result error) {
	q := w.queue
	q.waiters.Remove(w.entry)
	q.slots -= 1 + w.extraSlots()
	w.entry = nil
	a.waiting.Add(-1)
	if q.isUntimed {
		a.untimed.Add(-1)
	}

	if q.waiters.Len() == 0 {
		q.stopTimer()
		a.discardEmptyQueuesLocked()
		a.roundRobin = slices.DeleteFunc(a.roundRobin, func(other *bucketQueue) bool { return other == q })
	}
	w.result <- result
}

// discardEmptyQueuesLocked visits all buckets, because one whose overload has ended may never queue a request again.
func (a *Admission) discardEmptyQueuesLocked() {
	now := a.clock.Now()
	maps.DeleteFunc(a.queues, func(_ queueKey, q *bucketQueue) bool {
		return q.waiters.Len() == 0 && !q.shedding.IsOverloaded(now.Sub(q.created))
	})
}
