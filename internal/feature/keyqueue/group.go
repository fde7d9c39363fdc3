package keyqueue

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// MaxShareTime is how long after its first function a group invites waiters, and how long it waits for the function of
	// each. Together they match the 50 ms for which a node reserves a contended key.
	MaxShareTime = 25 * time.Millisecond
	// maxHoldTime is how long a function may delay the queue. It may be waiting for a nested update.
	maxHoldTime = 250 * time.Millisecond
	// maxLingerTime allows for waking the members of a group.
	maxLingerTime = time.Millisecond
)

// Outcome is how a group has ended.
type Outcome int

// Values of Outcome.
const (
	Abandoned Outcome = iota // a request has failed, or the leader has left
	Written                  // the write has won
	Rejected                 // the cluster has responded to the write with an error
	Unwritten                // no member had a change, or the leader's function was too slow
)

// KeyInfo is what the groups of a queue have learned about its key.
type KeyInfo struct {
	Policy  atomic.Pointer[string] // of the bucket; nil if unknown
	MaxSize atomic.Int64           // of the values that were read
}

// Group is one read of a key, the functions of its members, and at most one write.
type Group struct {
	queue      *queue
	leader     *Place
	lastTicket int // when the read began
	admittedAt time.Time
	ranAt      time.Time // when the leader's function began
	hasEnded   bool
}

// Info returns what is known about the group's key.
func (g *Group) Info() *KeyInfo { return &g.queue.info }

// BeginRead excludes later arrivals from the group, because the read may miss a write that precedes their call.
func (g *Group) BeginRead() {
	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	g.lastTicket = g.queue.lastTicket
}

// Run calls the leader's function f. If that takes too long, it ends the group and returns false.
func (g *Group) Run(f func()) (isTimely bool) {
	g.queue.set.mu.Lock()
	g.ranAt = time.Now()
	g.queue.set.mu.Unlock()

	timer := time.AfterFunc(maxHoldTime, func() { g.Finish(Unwritten) })
	defer func() { isTimely = timer.Stop() }()
	f()
	return true
}

// CanInvite reports whether Invite would find a waiter now.
func (g *Group) CanInvite() bool {
	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	return g.candidateLocked() != nil
}

// Invite passes an invitation to the next waiter, and returns its place. It returns nil if that waiter cannot join.
func (g *Group) Invite(invitation any) *Place {
	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	p := g.candidateLocked()
	if p != nil {
		g.queue.wake(p, Turn{Invitation: invitation})
	}
	return p
}

func (g *Group) candidateLocked() *Place {
	if g.hasEnded || g.leader.isAlone || len(g.queue.waiting) == 0 {
		return nil
	}
	ranAt := g.ranAt
	if ranAt.IsZero() {
		ranAt = time.Now()
	}
	if time.Since(ranAt) >= MaxShareTime {
		return nil
	}

	p := g.queue.firstLasting(ranAt.Add(2 * g.queue.commitTime))
	if p == nil || p.ticket > g.lastTicket {
		return nil
	}
	if p.isAlone || !p.hasSameRequests(g.leader) {
		return nil
	}
	return p
}

// Detach lets the group continue after its leader has left. The caller must call Finish.
func (g *Group) Detach() {
	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	g.leader.group = nil
}

// WriteContext returns the context for a write that has the changes of the given callers. It is canceled when the last
// of them leaves, because that caller may go on to read the key and to repeat its update.
func (g *Group) WriteContext(ctx context.Context, writers []*Place) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	w := &sharedWrite{writers: len(writers), cancel: cancel}

	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	for _, p := range writers {
		p.write = w
		if p.hasLeft {
			w.removeWriterLocked()
		}
	}
	return ctx, cancel
}

// sharedWrite counts the callers that still wait for their change to be stored.
type sharedWrite struct {
	writers int
	cancel  context.CancelFunc
}

func (w *sharedWrite) removeWriterLocked() {
	w.writers--
	if w.writers == 0 {
		w.cancel()
	}
}

// RecordFailure records that a request has found the cluster unavailable. A caller that has waited through two such
// failures in a row receives err, or is admitted at once if its own requests would differ.
func (g *Group) RecordFailure(err error) {
	q := g.queue
	q.set.mu.Lock()
	defer q.set.mu.Unlock()

	for _, p := range slices.Clone(q.waiting) {
		switch {
		case p.ticket > q.failedTicket:
		case p.hasSameRequests(g.leader):
			q.wake(p, Turn{Err: err})
		default:
			q.admit(p)
		}
	}
	q.failedTicket = q.lastTicket
}

// Linger delays the next group until n more callers have arrived, but only briefly. Callers that update a key in a loop
// would otherwise just miss the next read, which halves the size of the groups and with it the rate of updates.
func (g *Group) Linger(n int) {
	q := g.queue
	q.set.mu.Lock()
	defer q.set.mu.Unlock()

	ticket := q.lastTicket + n
	q.lingerTicket = ticket
	time.AfterFunc(maxLingerTime, func() {
		q.set.mu.Lock()
		defer q.set.mu.Unlock()
		if q.lingerTicket == ticket {
			q.lingerTicket = 0
			q.dispatch()
		}
	})
}

// Finish ends the group, and admits the next leaders. It does nothing if the group has ended already.
func (g *Group) Finish(outcome Outcome) {
	g.queue.set.mu.Lock()
	defer g.queue.set.mu.Unlock()
	g.finishLocked(outcome)
}

func (g *Group) finishLocked(outcome Outcome) {
	if g.hasEnded {
		return
	}
	g.hasEnded = true

	q := g.queue
	if outcome != Abandoned {
		q.failedTicket = 0
	}
	if outcome == Unwritten {
		q.unwritten++
	}
	if outcome == Written {
		q.unwritten = 0
		q.serviceTime = time.Since(g.admittedAt)
		q.commitTime = time.Since(g.ranAt)
	}
	q.groups--
	q.dispatch()
}
