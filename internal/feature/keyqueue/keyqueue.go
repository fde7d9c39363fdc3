// Package keyqueue makes one process's optimistic updates of a key wait for each other, because each write would
// otherwise fail the conditions of all the others.
//
// The queue admits a caller as the leader of a group, which makes one read and at most one write. The leader can invite
// the next waiters to share these requests. The rules are in the section "Shared updates" of docs/writing-clients.md,
// and testdata/traces.json defines them by examples for this package and for the Python and JavaScript clients.
package keyqueue

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// toleratedUnwritten delays the growth of a queue's limit, so that a few groups without a write do not make the writers
// behind them race.
const toleratedUnwritten = 2

// queue exists as long as it has a caller or a group, or is lingering.
type queue struct {
	set  *Set
	key  queueKey
	info KeyInfo

	callers    int // that have joined and not left
	groups     int // in progress
	holds      int // no leader is admitted while there is one; see Place.Hold
	lastTicket int
	waiting    []*Place // by ticket

	unwritten    int              // consecutive groups that have ended without a write
	failedTicket int              // lastTicket at the latest failure; 0 if a request has succeeded since
	giveUpAges   [2]time.Duration // of the last two callers that gave up, latest first; 0 for none

	// The duration of the last group that wrote, and the part of it that followed the read.
	serviceTime, commitTime time.Duration

	lingerTicket int // no leader is admitted until this ticket has been drawn; see Group.Linger
}

// Place is a caller's place in a queue.
type Place struct {
	queue     *queue
	ticket    int // the order of arrival, from 1
	arrivedAt time.Time
	deadline  time.Time // zero if the caller has none
	canCancel bool
	canShare  bool
	options   Options
	turns     chan Turn // holds the turn that the caller has yet to receive

	isAlone   bool // see StopSharing
	hasLeft   bool
	group     *Group       // that ends when the caller leaves
	write     *sharedWrite // the latest that has a change of the caller
	holdTimer *time.Timer  // ends the caller's hold; nil if it has none
}

// Turn ends a caller's wait. Exactly one field is set.
type Turn struct {
	Group      *Group // the caller leads this group
	Invitation any    // see Group.Invite
	Err        error  // the error of the caller's context, or see Group.RecordFailure
}

// Join adds a caller to the queue of a key. The caller must call Leave.
func Join(ctx context.Context, bucket any, key string) *Place {
	scope := ScopeOf(bucket)
	s := scope.set
	if s == nil {
		s = new(Set)
	}
	p := &Place{arrivedAt: time.Now(), canCancel: ctx.Done() != nil, canShare: CanShare(bucket), options: scope.options, turns: make(chan Turn, 1)}
	p.deadline, _ = ctx.Deadline()
	p.isAlone = scope.options.IsAlone

	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queueLocked(queueKey{scope.bucket, key})
	q.callers++
	q.lastTicket++
	p.queue = q
	p.ticket = q.lastTicket
	q.waiting = append(q.waiting, p)
	q.dispatch()
	return p
}

func (s *Set) queueLocked(key queueKey) *queue {
	if s.queues == nil {
		s.queues = make(map[queueKey]*queue)
	}
	if s.queues[key] == nil {
		s.queues[key] = &queue{set: s, key: key}
	}
	return s.queues[key]
}

// Wait returns the caller's next turn.
func (p *Place) Wait(ctx context.Context) Turn {
	p.Requeue()
	select {
	case turn := <-p.turns:
		return turn
	case <-ctx.Done():
	}

	// Prefer a turn, because a group may be waiting for the reply to its invitation.
	select {
	case turn := <-p.turns:
		return turn
	default:
		return Turn{Err: ctx.Err()}
	}
}

// Requeue returns a caller that needs another turn to its original position. Wait does that too, but a later caller
// could be admitted between the end of the group and that call.
func (p *Place) Requeue() {
	q := p.queue
	q.set.mu.Lock()
	defer q.set.mu.Unlock()
	if i, isWaiting := q.find(p); !isWaiting && !p.hasLeft && len(p.turns) == 0 {
		q.waiting = slices.Insert(q.waiting, i, p)
		p.endHoldLocked()
		q.dispatch()
	}
}

// StopSharing makes the caller the only member of its future groups.
func (p *Place) StopSharing() {
	p.queue.set.mu.Lock()
	defer p.queue.set.mu.Unlock()
	p.isAlone = true
}

// Hold keeps the position of an invited caller whose group has stopped waiting for its function. The queue admits nobody
// until the caller requeues or leaves, or its function has run for as long as a leader's may. The caller stops sharing.
func (p *Place) Hold() {
	q := p.queue
	q.set.mu.Lock()
	defer q.set.mu.Unlock()
	if p.hasLeft {
		return
	}

	p.isAlone = true
	q.holds++
	p.holdTimer = time.AfterFunc(maxHoldTime-MaxShareTime, func() {
		q.set.mu.Lock()
		defer q.set.mu.Unlock()
		p.endHoldLocked()
		q.dispatch()
	})
}

func (p *Place) endHoldLocked() {
	if p.holdTimer != nil {
		p.holdTimer.Stop()
		p.holdTimer = nil
		p.queue.holds--
	}
}

// Leave removes the caller, which has given up if ctx has ended.
func (p *Place) Leave(ctx context.Context) {
	hasGivenUp := ctx.Err() != nil
	q := p.queue
	q.set.mu.Lock()
	defer q.set.mu.Unlock()

	if hasGivenUp {
		q.giveUpAges = [2]time.Duration{max(time.Since(p.arrivedAt), time.Nanosecond), q.giveUpAges[0]}
	}
	p.hasLeft = true
	q.remove(p)
	p.endHoldLocked()
	if p.write != nil {
		p.write.removeWriterLocked()
	}
	if p.group != nil {
		p.group.finishLocked(Abandoned)
	}
	q.callers--
	q.dispatch()
}

func (q *queue) find(p *Place) (index int, isWaiting bool) {
	return slices.BinarySearchFunc(q.waiting, p, func(a, b *Place) int { return cmp.Compare(a.ticket, b.ticket) })
}

func (q *queue) remove(p *Place) {
	switch i, isWaiting := q.find(p); {
	case isWaiting && i == 0: // the usual case, which must not copy a long queue
		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
	case isWaiting:
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// dispatch admits leaders up to the queue's limit, and deletes an idle queue.
func (q *queue) dispatch() {
	if q.lastTicket < q.lingerTicket || q.holds > 0 {
		return
	}

	for len(q.waiting) > 0 && q.groups < max(1, q.unwritten-toleratedUnwritten) {
		// If no waiter is likely to finish, the newest has the best chance.
		q.admit(cmp.Or(q.firstLasting(time.Now().Add(2*q.serviceTime)), q.waiting[len(q.waiting)-1]))
	}
	if q.callers == 0 && q.groups == 0 && q.set.queues[q.key] == q {
		delete(q.set.queues, q.key)
	}
}

func (q *queue) admit(leader *Place) {
	q.groups++
	leader.group = &Group{queue: q, leader: leader, admittedAt: time.Now()}
	q.wake(leader, Turn{Group: leader.group})
}

func (q *queue) wake(p *Place, turn Turn) {
	q.remove(p)
	p.turns <- turn // a waiter's channel is empty
}

// firstLasting returns the first waiter that is not expected to give up before the given time, or nil. In a queue that
// is too long for its callers' deadlines, the first waiter is always about to, so strict order would complete nothing.
func (q *queue) firstLasting(until time.Time) *Place {
	now := time.Now()
	for _, p := range q.waiting {
		if deadline := q.expectedDeadline(p, now); deadline.IsZero() || deadline.After(until) {
			return p
		}
	}
	return nil
}

// expectedDeadline returns when a waiter will probably give up, or zero. Without a deadline, it is expected to wait as
// long as the last two callers that gave up, unless it has already waited longer.
func (q *queue) expectedDeadline(p *Place, now time.Time) time.Time {
	if !p.deadline.IsZero() || !p.canCancel || q.giveUpAges[1] == 0 {
		return p.deadline
	}
	if estimate := p.arrivedAt.Add(max(q.giveUpAges[0], q.giveUpAges[1])); estimate.After(now) {
		return estimate
	}
	return time.Time{}
}

// hasSameRequests reports whether two callers would send the same requests.
func (p *Place) hasSameRequests(other *Place) bool {
	return p.canShare && other.canShare && p.options == other.options
}
