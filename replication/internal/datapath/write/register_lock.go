package write

import (
	"context"
	"sync"

	"github.com/hengedb/henge/storage"
)

// registerLocks lets one request at a time propose for a key on this node, so that they do not preempt each other.
// Safety does not depend on it.
type registerLocks struct {
	mu    sync.Mutex
	byKey map[storage.Key]*registerLock
}

type registerLock struct {
	held  chan struct{} // a semaphore, because its waiters are served in order and can be canceled
	users int           // the holder and the waiters; guarded by registerLocks.mu
}

// lockRegister waits for the earlier requests to a linearizable key. The caller must call unlock unless it fails.
func (wp *Path) lockRegister(ctx context.Context, key storage.Key) (unlock func(), err error) {
	locks := &wp.registerLocks
	locks.mu.Lock()
	lock := locks.byKey[key]
	if lock == nil {
		lock = &registerLock{held: make(chan struct{}, 1)}
		locks.byKey[key] = lock
	}
	lock.users++
	locks.mu.Unlock()

	leave := func() {
		locks.mu.Lock()
		defer locks.mu.Unlock()
		lock.users--
		if lock.users == 0 {
			delete(locks.byKey, key)
		}
	}
	select {
	case lock.held <- struct{}{}:
		return func() { <-lock.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, NotWritten(wp.Lifecycle.ContextErr(ctx))
	}
}
