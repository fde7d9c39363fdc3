package write

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// contentionWindow is how long a key counts as contended after one of its conditions has failed.
	contentionWindow = time.Second
	// turnTimeout is how long a client on a local link has to read, merge and write.
	turnTimeout = 50 * time.Millisecond
	// turnSlots is the number of keys that can be contended at once. A key whose slot is taken has no turns.
	turnSlots = 256
)

// Turns lets the optimistic updates of a contended key read one after another, each after the write of the one before.
// Otherwise every success would invalidate the reads of all other clients. If-Match still decides, so safety does not
// depend on turns.
//
// A client that decides not to write does not say so. A turn that times out therefore ends the key's contention, and
// lets all waiting reads proceed.
type Turns struct {
	clock  clock.Clock
	active atomic.Int64 // the turns in progress, so that most writes need no mutex

	mu    sync.Mutex
	slots [turnSlots]keyTurns
}

type keyTurns struct {
	key            storage.Key
	contendedUntil time.Time
	timeout        time.Duration   // of each turn
	timer          clock.Timer     // nil unless a turn is in progress
	waiting        []chan struct{} // oldest first
}

// MaxTurnWait returns how long a read with the given timeout waits for its turn.
func MaxTurnWait(timeout time.Duration) time.Duration {
	return min(timeout, request.DefaultTimeout) / 4
}

func (t *Turns) slotOf(key storage.Key) *keyTurns { return &t.slots[key.Position()%turnSlots] }

// ObserveConflict records that a conditional write to the key has lost.
func (t *Turns) ObserveConflict(key storage.Key) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slot := t.slotOf(key); slot.key == key || slot.timer == nil {
		slot.key = storage.Key{Bucket: strings.Clone(key.Bucket), Key: strings.Clone(key.Key)} // or it would retain its request
		slot.contendedUntil = t.clock.Now().Add(contentionWindow)
	}
}

// IsContended reports whether the key's updates take turns.
func (t *Turns) IsContended(key storage.Key) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isContendedLocked(key)
}

func (t *Turns) isContendedLocked(key storage.Key) bool {
	slot := t.slotOf(key)
	return slot.key == key && (slot.timer != nil || t.clock.Now().Before(slot.contendedUntil))
}

// Await waits for the turn of a read, for at most MaxTurnWait. distance is the round trip to the farthest replica.
func (t *Turns) Await(ctx context.Context, route *placement.Route, distance time.Duration) {
	// A turn takes a round trip to the client, one for the read, and two for the write.
	ready := t.enqueue(route.Key, turnTimeout+4*distance)
	if ready == nil {
		return
	}

	route.Slot.Yield()
	ctx, cancel := clock.WithTimeout(ctx, t.clock, MaxTurnWait(route.Params.Timeout))
	defer cancel()
	select {
	case <-ready:
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		slot := t.slotOf(route.Key)
		slot.waiting = slices.DeleteFunc(slot.waiting, func(other chan struct{}) bool { return other == ready })
	}
}

// enqueue returns a channel that is closed when the caller may read, or nil if it may do so now.
func (t *Turns) enqueue(key storage.Key, timeout time.Duration) chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.isContendedLocked(key) {
		return nil
	}

	slot := t.slotOf(key)
	slot.timeout = timeout
	if slot.timer == nil {
		t.beginLocked(slot)
		return nil
	}
	ready := make(chan struct{})
	slot.waiting = append(slot.waiting, ready)
	return ready
}

func (t *Turns) beginLocked(slot *keyTurns) {
	var timer clock.Timer
	timer = t.clock.AfterFunc(slot.timeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if slot.timer != timer {
			return
		}
		for _, ready := range slot.waiting {
			close(ready)
		}
		*slot = keyTurns{}
		t.active.Add(-1)
	})

	slot.timer = timer
	t.active.Add(1)
}

// ObserveWrite begins the key's next turn after a successful write. If that was not the write of the current turn, the
// latter is about to fail.
func (t *Turns) ObserveWrite(key storage.Key) {
	if t.active.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	slot := t.slotOf(key)
	if slot.key != key || slot.timer == nil {
		return
	}

	slot.timer.Stop()
	slot.timer = nil
	t.active.Add(-1)
	if len(slot.waiting) > 0 {
		close(slot.waiting[0])
		slot.waiting = slot.waiting[1:]
		t.beginLocked(slot)
	}
}
