// Package keyqueue makes one process's optimistic updates of a key wait for each other, in order of arrival, because
// each write would otherwise fail the conditions of all the others.
//
// A queue is like a mutex, except that it admits more callers wherever waiting would not help:
//
//   - Callers that write nothing do not conflict, so each of a series of them makes room for one more. A burst of such
//     callers, or of callers whose requests fail, takes a logarithmic number of rounds.
//   - A caller whose function runs for long loses its place, because that function may be waiting for a nested update.
//
// The writes are conditional, so safety does not depend on the queue.
package keyqueue

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// maxHoldTime is how long a caller's function may delay the callers behind it.
	maxHoldTime = 250 * time.Millisecond
	// toleratedUnwritten delays the growth of a queue's limit, so that a few callers without a write do not make the
	// writers behind them race.
	toleratedUnwritten = 2
)

// Set holds the queues of a node or a client. The zero value is empty.
type Set struct {
	mu     sync.Mutex // also guards all queues and places
	queues map[queueKey]*queue
}

type queueKey struct{ bucket, key string }

// Scope returns the queues of a bucket.
func (s *Set) Scope(bucket string) Scope { return Scope{s, bucket} }

// Scope is the queues of one bucket. It has no exported methods, so that a public type can embed it for ScopeOf without
// adding to its API. The zero value admits every caller at once.
type Scope struct {
	set    *Set
	bucket string
}

func (s Scope) scope() Scope { return s }

// ScopeOf returns the Scope that bucket embeds, or the zero value.
func ScopeOf(bucket any) Scope {
	if b, ok := bucket.(interface{ scope() Scope }); ok {
		return b.scope()
	}
	return Scope{}
}

// queue exists as long as it has an active caller.
type queue struct {
	active      int
	waiting     list.List     // of *Place
	unwritten   int           // consecutive callers that have left without a write
	serviceTime time.Duration // for which the last writer was active
}

// Place is a caller's place in a queue.
type Place struct {
	set      *Set
	key      queueKey
	deadline time.Time // zero if the caller has none
	ready    chan struct{}

	queue      *queue    // nil once the caller has left
	admittedAt time.Time // zero while it waits
}

// Join waits until the caller may update the key, or returns ctx.Err(). After a success, the caller must call Leave.
func Join(ctx context.Context, scope Scope, key string) (*Place, error) {
	s := scope.set
	if s == nil {
		s = new(Set)
	}
	p := &Place{set: s, key: queueKey{scope.bucket, key}, ready: make(chan struct{})}
	p.deadline, _ = ctx.Deadline()

	s.mu.Lock()
	q := s.queueLocked(p.key)
	p.queue = q
	entry := q.waiting.PushBack(p)
	q.dispatch()
	s.mu.Unlock()

	select {
	case <-p.ready:
	case <-ctx.Done():
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if p.admittedAt.IsZero() {
		q.waiting.Remove(entry)
		return nil, ctx.Err()
	}
	return p, nil
}

func (s *Set) queueLocked(key queueKey) *queue {
	if s.queues == nil {
		s.queues = make(map[queueKey]*queue)
	}
	if s.queues[key] == nil {
		s.queues[key] = new(queue)
	}
	return s.queues[key]
}

// dispatch admits waiting callers up to the queue's limit.
func (q *queue) dispatch() {
	for q.waiting.Len() > 0 && q.active < max(1, q.unwritten-toleratedUnwritten) {
		p, _ := q.waiting.Remove(q.next()).(*Place)
		p.admittedAt = time.Now()
		q.active++
		close(p.ready)
	}
}

// next returns the first waiter that has enough time left for an update, or else the last one. In a queue that is too
// long for its callers' deadlines, the first waiter is always about to give up, so strict order would complete nothing.
func (q *queue) next() *list.Element {
	needed := time.Now().Add(2 * q.serviceTime)
	for entry := q.waiting.Front(); entry != nil; entry = entry.Next() {
		if p, _ := entry.Value.(*Place); p.deadline.IsZero() || p.deadline.After(needed) {
			return entry
		}
	}
	return q.waiting.Back()
}

// Run calls the user's function f, and leaves the queue if that takes too long.
func (p *Place) Run(f func()) {
	timer := time.AfterFunc(maxHoldTime, p.Leave)
	defer timer.Stop()
	f()
}

// HasLeft reports whether the caller is no longer in the queue.
func (p *Place) HasLeft() bool {
	p.set.mu.Lock()
	defer p.set.mu.Unlock()
	return p.queue == nil
}

// LeaveAfterWrite is Leave for a caller that has written the key.
func (p *Place) LeaveAfterWrite() {
	p.leave(func(q *queue) {
		q.unwritten = 0
		q.serviceTime = time.Since(p.admittedAt)
	})
}

// Leave admits the next callers. It does nothing if the caller has left already.
func (p *Place) Leave() {
	p.leave(func(q *queue) { q.unwritten++ })
}

func (p *Place) leave(record func(*queue)) {
	p.set.mu.Lock()
	defer p.set.mu.Unlock()
	q := p.queue
	if q == nil {
		return
	}

	p.queue = nil
	q.active--
	record(q)
	q.dispatch()
	if q.active == 0 {
		delete(p.set.queues, p.key)
	}
}
