package write

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// keyLocks has a fair lock for each key that is in use. Safety depends on none of them: they only keep the writes of a
// contended key from making each other fail. The zero value is ready to use.
type keyLocks struct {
	users     atomic.Int64  // of all keys, so that isBusy needs no mutex in the common case
	proposals atomic.Uint64 // numbers the proposals for all keys, in the order in which their second phases begin

	mu    sync.Mutex
	byKey map[storage.Key]*keyLock
}

type keyLock struct {
	held chan struct{} // a semaphore, because its waiters are served in order and can be canceled

	// Guarded by keyLocks.mu.
	users  int            // the holder and the waiters
	queued []*queuedWrite // the waiters whose writes the holder may perform
	chosen chosenProposal // the latest since the lock has been in use
}

// chosenProposal is a proposal of this node that a majority has accepted.
type chosenProposal struct {
	seqNum uint64
	state  *ring.State // which has determined the replicas and the bucket's generation
	object *causal.Object
}

// isBusy reports whether the key's lock is held or awaited.
func (locks *keyLocks) isBusy(key storage.Key) bool {
	if locks.users.Load() == 0 {
		return false
	}
	locks.mu.Lock()
	defer locks.mu.Unlock()
	return locks.byKey[key] != nil
}

// lock waits for the earlier users of a key, and returns the idempotent function that unlocks it, or nil if ctx ends
// first. While it waits, queuedWrites lists queued, which may be nil.
func (locks *keyLocks) lock(ctx context.Context, key storage.Key, queued *queuedWrite) (unlock func()) {
	lock := locks.join(key, queued)
	select {
	case lock.held <- struct{}{}:
		return sync.OnceFunc(func() {
			locks.leave(key, queued)
			<-lock.held
		})
	case <-ctx.Done():
		locks.leave(key, queued)
		return nil
	}
}

func (locks *keyLocks) join(key storage.Key, queued *queuedWrite) *keyLock {
	locks.users.Add(1)
	locks.mu.Lock()
	defer locks.mu.Unlock()
	if locks.byKey == nil {
		locks.byKey = make(map[storage.Key]*keyLock)
	}

	lock := locks.byKey[key]
	if lock == nil {
		lock = &keyLock{held: make(chan struct{}, 1)}
		locks.byKey[key] = lock
	}
	lock.users++
	if queued != nil {
		lock.queued = append(lock.queued, queued)
	}
	return lock
}

func (locks *keyLocks) leave(key storage.Key, queued *queuedWrite) {
	locks.users.Add(-1)
	locks.mu.Lock()
	defer locks.mu.Unlock()

	lock := locks.byKey[key]
	lock.queued = slices.DeleteFunc(lock.queued, func(other *queuedWrite) bool { return other == queued })
	lock.users--
	if lock.users == 0 {
		delete(locks.byKey, key)
	}
}

// queuedWrites returns the writes that wait for a key, oldest first.
func (locks *keyLocks) queuedWrites(key storage.Key) []*queuedWrite {
	locks.mu.Lock()
	defer locks.mu.Unlock()
	if lock := locks.byKey[key]; lock != nil {
		return slices.Clone(lock.queued)
	}
	return nil
}

// recordChosen makes a chosen proposal known to the requests that wait for its key.
func (locks *keyLocks) recordChosen(key storage.Key, chosen chosenProposal) {
	locks.mu.Lock()
	defer locks.mu.Unlock()
	if lock := locks.byKey[key]; lock != nil {
		lock.chosen = chosen
		for _, queued := range lock.queued {
			queued.hasAdvanced.Store(true)
		}
	}
}

// lastChosen returns the latest argument of recordChosen for a key, or the zero value. The caller must hold the key's lock.
func (locks *keyLocks) lastChosen(key storage.Key) chosenProposal {
	locks.mu.Lock()
	defer locks.mu.Unlock()
	return locks.byKey[key].chosen
}
