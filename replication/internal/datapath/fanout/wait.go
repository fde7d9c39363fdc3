package fanout

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/clock"
)

// This file has the primitives on which a request blocks while it waits for a quorum. They wake its goroutine only when
// there is something to decide: enough replies have arrived, a call has failed, or a node has been unresponsive for too
// long.

// Deliver queues the reply to a call that the handler has served itself. It never blocks.
func (r *Round) Deliver(reply rpc.Reply) { r.inbox.deliver(reply) }

// TakeReply dequeues a reply, for a handler that runs the round without its plan. If there is none, the next one ends
// SleepUntil.
func (r *Round) TakeReply() (rpc.Reply, bool) { return r.inbox.nextReply(WakeOnEveryReply) }

// SleepUntil blocks until replies are ready, ctx is done, or the given time unless that is zero. It reports whether the
// wait has timed out.
func (r *Round) SleepUntil(ctx context.Context, deadline time.Time) bool {
	end := clock.EndOf(ctx)
	r.timer.fireBy(deadline)
	r.timer.fireBy(end.By)

	select {
	case <-r.timer.fired:
		return !r.timer.extendIfPremature(r.inbox.readyCount())
	case <-r.inbox.wake:
	case <-end.Gone:
	case <-end.Life:
	case <-end.Interrupted:
	}
	return false
}

// StopTimer releases the timer that SleepUntil and AwaitResponse leave running for the next wait.
func (r *Round) StopTimer() { r.timer.stop() }

// StopWaiting wakes the goroutine that waits for replies. Any goroutine may call it.
func (r *Round) StopWaiting() { r.inbox.stopWaiting() }

// replyInbox queues the replicas' replies to one quorum request. Waking a goroutine costs more than processing most
// replies, so the waiting goroutine is woken only when enough successes for the quorum are queued, or a failure. Once
// detach has been called, no goroutine waits, and the last outstanding reply runs a callback instead.
type replyInbox struct {
	mu       sync.Mutex
	queued   []rpc.Reply
	failures int           // the number of queued replies that are errors
	needed   int           // how many successful replies must be queued to wake the waiting goroutine
	stopped  bool          // StopWaiting was called, so outstanding replies are no longer awaited
	wake     chan struct{} // wakes the waiting goroutine; capacity 1, allocated on the first wait
	onReady  func(all []rpc.Reply)
	inline   [4]rpc.Reply // initial storage for the reply queue, which usually avoids an allocation
}

// prepare initializes the inbox, which must not be copied afterwards.
func (b *replyInbox) prepare() { b.queued = b.inline[:0] }

// deliver queues a reply. It never blocks.
func (b *replyInbox) deliver(reply rpc.Reply) {
	b.mu.Lock()
	b.queued = append(b.queued, reply)
	if reply.Err != nil {
		b.failures++
	}
	b.notifyAndUnlock()
}

// notifyAndUnlock releases b.mu. If enough replies or a failure are queued, it then wakes the waiting goroutine, or
// runs the callback that was registered with detach.
func (b *replyInbox) notifyAndUnlock() {
	// Copy what the notification needs, because the callback must not run under the lock.
	ready := b.readyLocked()
	onReady := b.onReady
	all := b.queued
	wake := b.wake
	if ready {
		b.onReady = nil
	}
	b.mu.Unlock()

	switch {
	case !ready:
	case onReady != nil:
		onReady(all)
	default:
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

func (b *replyInbox) readyLocked() bool {
	return b.stopped || b.failures > 0 || len(b.queued) >= b.needed
}

// readyCount returns the number of queued replies, or 0 if they are too few to wake the goroutine that waits for the
// quorum.
func (b *replyInbox) readyCount() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.readyLocked() {
		return 0
	}
	return len(b.queued)
}

// nextReply dequeues a reply if the queue holds a failure, or at least the given number of successes. Otherwise it
// returns false, and the channel b.wake is signaled once that condition holds.
func (b *replyInbox) nextReply(needed int) (reply rpc.Reply, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.needed = needed
	if len(b.queued) == 0 || !b.readyLocked() {
		if b.wake == nil {
			b.wake = make(chan struct{}, 1)
		}
		return reply, false
	}

	reply = b.queued[0]
	b.queued = b.queued[1:]
	if reply.Err != nil {
		b.failures--
	}
	return reply, true
}

// takeSuccesses dequeues all queued replies if they are all successes. If any is a failure, it dequeues nothing.
func (b *replyInbox) takeSuccesses() []rpc.Reply {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failures > 0 {
		return nil
	}
	all := b.queued
	b.queued = nil
	return all
}

// detach arranges for onReady to be called once: when the outstanding replies have all arrived, one is a failure, or
// StopWaiting is called. It may be called immediately, or on the goroutine that delivers a reply.
func (b *replyInbox) detach(outstanding int, onReady func(all []rpc.Reply)) {
	b.mu.Lock()
	b.needed = outstanding
	b.onReady = onReady
	b.notifyAndUnlock()
}

// stopWaiting ends the wait for the replicas' replies, even if some are still outstanding.
func (b *replyInbox) stopWaiting() {
	b.mu.Lock()
	b.stopped = true
	b.notifyAndUnlock()
}

// roundTimer wakes a request that is waiting for a quorum when a replica timeout or hedge delay expires. It is ready to
// use once its clock field is set.
type roundTimer struct {
	clock    clock.Clock
	fired    chan struct{} // signaled on expiry; capacity 1, allocated when the timer is first set
	timer    clock.Timer
	deadline time.Time // the earliest time requested with fireBy; zero if none is pending
	due      time.Time
	inGrace  bool // the timer has been extended by timerGracePeriod
}

// reset makes the timer fire after d, replacing any earlier setting.
func (t *roundTimer) reset(d time.Duration) {
	t.stop()
	t.due = t.clock.Now().Add(d)
	t.inGrace = false
	if t.fired == nil {
		t.fired = make(chan struct{}, 1)
	}
	fired := t.fired
	t.timer = t.clock.AfterFunc(d, func() {
		select {
		case fired <- struct{}{}:
		default:
		}
	})
}

// fireBy makes the timer fire no later than the given time. It ignores a zero time.
func (t *roundTimer) fireBy(at time.Time) {
	if at.IsZero() || !t.deadline.IsZero() && !at.Before(t.deadline) {
		return
	}
	t.reset(at.Sub(t.clock.Now()))
	t.deadline = at
}

func (t *roundTimer) stop() {
	t.deadline = time.Time{}
	if t.timer != nil {
		t.timer.Stop()
	}
}

// After a process pause, timers fire before the process has read the responses that arrived during the pause. A replica
// timeout that fires at least timerLateThreshold late is therefore no evidence that the replica is slow, and is
// extended by timerGracePeriod.
const (
	timerLateThreshold = 10 * time.Millisecond
	timerGracePeriod   = 5 * time.Millisecond
)

// extendIfPremature is called when the timer for a replica timeout has fired. If replies are queued or the timer fired
// late, the slow party may have been this node rather than the replicas, so it extends the timer by a grace period and
// returns true. A late timer is extended only once, so that a machine that is always late still gives up on
// unresponsive nodes.
func (t *roundTimer) extendIfPremature(queued int) bool {
	late := !t.inGrace && t.clock.Now().Sub(t.due) >= timerLateThreshold
	by := t.deadline
	t.deadline = time.Time{}
	if queued == 0 && !late {
		return false
	}

	t.reset(timerGracePeriod)
	t.inGrace = true
	t.deadline = by
	return true
}
