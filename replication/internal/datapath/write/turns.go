package write

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// contentionWindow is how long a key counts as contended after one of its conditions has failed.
	contentionWindow = time.Second
	// turnTimeout is how long a client on a local link has to read, merge and write.
	turnTimeout = 50 * time.Millisecond
	// maxTurnTime limits how long requests in progress can extend a turn.
	maxTurnTime = request.DefaultTimeout
	// maxContendedKeys is the number of keys that can have turns at once.
	maxContendedKeys = 1024
)

// Turns lets the optimistic updates of a contended key read one after another, oldest first, each after the write of
// the one before. Otherwise every success would invalidate the reads of all other clients. If-Match still decides, so
// safety does not depend on turns.
//
// A client that decides not to write does not say so. A turn that times out therefore doubles the number of reads per
// turn, and a failed condition halves it.
type Turns struct {
	clock  clock.Clock
	active atomic.Int64 // the turns in progress, so that most writes need no mutex

	mu   sync.Mutex
	keys map[storage.Key]*keyTurns
}

type keyTurns struct {
	contendedUntil time.Time
	width          int           // reads per turn
	timeout        time.Duration // of each turn
	waiting        []turnWaiter  // oldest first
	requests       atomic.Int64  // see Turns.Extend

	// The turn in progress.
	timer   clock.Timer // nil if there is none
	began   time.Time
	readers int
}

type turnWaiter struct {
	since time.Time // when its update began
	ready chan struct{}
}

// MaxTurnWait returns how long a read with the given timeout waits for its turn.
func MaxTurnWait(timeout time.Duration) time.Duration {
	return min(timeout, request.DefaultTimeout) / 4
}

// ObserveConflict records that a conditional write to the key has lost.
func (t *Turns) ObserveConflict(key storage.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()

	k := t.keys[key]
	if k == nil {
		if !t.makeRoomLocked() {
			return
		}
		k = new(keyTurns)
		t.keys[storage.Key{Bucket: strings.Clone(key.Bucket), Key: strings.Clone(key.Key)}] = k // or it would retain its request
	}
	k.contendedUntil = t.clock.Now().Add(contentionWindow)
	k.width = max(k.width/2, 1)
}

// makeRoomLocked reports whether another key can be added, if necessary in place of one without a turn in progress.
func (t *Turns) makeRoomLocked() bool {
	if t.keys == nil {
		t.keys = make(map[storage.Key]*keyTurns)
	}
	if len(t.keys) < maxContendedKeys {
		return true
	}

	for key, k := range t.keys {
		if k.timer == nil {
			delete(t.keys, key)
			return true
		}
	}
	return false
}

// IsContended reports whether the key's updates take turns.
func (t *Turns) IsContended(key storage.Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isContendedLocked(t.keys[key])
}

func (t *Turns) isContendedLocked(k *keyTurns) bool {
	return k != nil && (k.timer != nil || t.clock.Now().Before(k.contendedUntil))
}

// Await waits for the turn of a read. distance is the round trip to the farthest replica.
//
// The wait ends after MaxTurnWait, because the client would otherwise take this node for dead. A read with an UpdateAge
// then fails with request.ErrContended, and its age restores its place when it is repeated. Any other read proceeds out
// of turn, because its client would report that error to its caller.
func (t *Turns) Await(ctx context.Context, q *read.Request, distance time.Duration) error {
	// A turn takes a round trip to the client, one for the read, and two for the write.
	waiter := turnWaiter{since: t.clock.Now().Add(-q.Options.UpdateAge), ready: make(chan struct{})}
	k := t.enqueue(q.Key, waiter, turnTimeout+4*distance)
	if k == nil {
		return nil
	}

	q.Slot.Yield()
	waitCtx, cancel := clock.WithTimeout(ctx, t.clock, MaxTurnWait(q.Params.Timeout))
	defer cancel()
	select {
	case <-waiter.ready:
		return nil
	case <-waitCtx.Done():
	}

	if t.dequeue(k, waiter) && q.Options.UpdateAge > 0 && ctx.Err() == nil {
		return fmt.Errorf("%w: older updates of %q in bucket %q are waiting; repeat the read", request.ErrContended, q.Key.Key, q.Key.Bucket)
	}
	return nil
}

// enqueue returns the turns for which the waiter has to wait, or nil if it may read now.
func (t *Turns) enqueue(key storage.Key, waiter turnWaiter, timeout time.Duration) *keyTurns {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.keys[key]
	if !t.isContendedLocked(k) {
		return nil
	}

	k.timeout = timeout
	if len(k.waiting) == 0 && k.readers < k.width {
		t.addReaderLocked(k)
		return nil
	}
	at := sort.Search(len(k.waiting), func(i int) bool { return k.waiting[i].since.After(waiter.since) })
	k.waiting = slices.Insert(k.waiting, at, waiter)
	return k
}

// dequeue removes a waiter, and reports whether it was still waiting.
func (t *Turns) dequeue(k *keyTurns, waiter turnWaiter) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := len(k.waiting)
	k.waiting = slices.DeleteFunc(k.waiting, func(other turnWaiter) bool { return other.ready == waiter.ready })
	return len(k.waiting) < before
}

// addReaderLocked adds a read to the turn in progress, or begins a turn for it.
func (t *Turns) addReaderLocked(k *keyTurns) {
	k.readers++
	if k.timer == nil {
		k.began = t.clock.Now()
		t.active.Add(1)
		t.startTimerLocked(k)
	}
}

func (t *Turns) startTimerLocked(k *keyTurns) {
	var timer clock.Timer
	timer = t.clock.AfterFunc(k.timeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if k.timer == timer {
			t.expireLocked(k)
		}
	})
	k.timer = timer
}

// expireLocked handles the timeout of a turn.
func (t *Turns) expireLocked(k *keyTurns) {
	if k.requests.Load() > 0 && t.clock.Now().Sub(k.began) < maxTurnTime {
		t.startTimerLocked(k)
		return
	}

	k.width *= 2
	if len(k.waiting) > k.width {
		t.nextTurnLocked(k)
		return
	}

	// The next turn would admit all waiting reads, so the contention is over.
	for _, waiter := range k.waiting {
		close(waiter.ready)
	}
	k.waiting = nil
	k.contendedUntil = time.Time{}
	k.width = 1
	t.nextTurnLocked(k)
}

// nextTurnLocked ends the turn in progress, and begins another if reads are waiting.
func (t *Turns) nextTurnLocked(k *keyTurns) {
	k.timer.Stop()
	k.timer = nil
	k.readers = 0
	t.active.Add(-1)

	for len(k.waiting) > 0 && k.readers < k.width {
		close(k.waiting[0].ready)
		k.waiting = k.waiting[1:]
		t.addReaderLocked(k)
	}
}

// Extend keeps the key's turn from timing out until the returned function is called. It covers the time that this node
// spends on a request, so that a slow disk is not taken for a client that has decided not to write.
func (t *Turns) Extend(key storage.Key) (done func()) {
	if t.active.Load() == 0 {
		return func() {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := t.keys[key]
	if k == nil {
		return func() {}
	}

	k.requests.Add(1)
	return func() { k.requests.Add(-1) }
}

// ObserveWrite begins the key's next turn after a successful write. If that was not the write of the current turn, the
// latter is about to fail.
func (t *Turns) ObserveWrite(key storage.Key) {
	if t.active.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if k := t.keys[key]; k != nil && k.timer != nil {
		t.nextTurnLocked(k)
	}
}
