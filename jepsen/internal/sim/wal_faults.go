package sim

import (
	"sync"
	"syscall"
	"time"
)

// walFaults makes the WAL of a memDisk slow or full, without stopping virtual time.
//
// Pebble holds its commit mutex while it rotates the WAL, and time cannot pass while another goroutine waits for that
// mutex. Package storage therefore calls LockCommits before every call that takes it. While the WAL can block, those
// calls run one at a time, and wait for a channel instead. On a healthy disk they overlap as in production, and a fault
// takes effect once they have returned.
type walFaults struct {
	commitSem chan struct{}

	mu            sync.Mutex    // guards the fields below
	syncDelay     time.Duration // the duration of an fsync
	isFull        bool          // writes fail with ENOSPC
	unlockedCalls int           // calls in flight that began on a healthy disk

	// The WAL can remain blocked after its fault has ended.
	delayedSyncs int
	isRetrying   bool // the last write has failed, so the store is waiting to repeat it
}

func newWALFaults() *walFaults { return &walFaults{commitSem: make(chan struct{}, 1)} }

// LockCommits implements the interface commitLocker of package storage.
func (f *walFaults) LockCommits() (unlock func()) {
	f.mu.Lock()
	canBlock := f.syncDelay > 0 || f.isFull
	isBlocked := f.delayedSyncs > 0 || f.isRetrying
	if !canBlock && !isBlocked {
		f.unlockedCalls++
		f.mu.Unlock()
		return func() { f.add(&f.unlockedCalls, -1) }
	}
	f.mu.Unlock()

	f.commitSem <- struct{}{}
	return func() { <-f.commitSem }
}

func (f *walFaults) add(counter *int, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*counter += n
}

func (f *walFaults) setSyncDelay(delay time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.syncDelay = delay
}

func (f *walFaults) currentSyncDelay() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.syncDelay
}

func (f *walFaults) setFull(isFull bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isFull = isFull
}

// checkSpace returns the error of a write to the WAL.
func (f *walFaults) checkSpace() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isRetrying = f.isFull && f.unlockedCalls == 0
	if f.isRetrying {
		return syscall.ENOSPC
	}
	return nil
}

// delaySync waits for the duration of an fsync of the WAL.
func (f *walFaults) delaySync() {
	f.mu.Lock()
	delay := f.syncDelay
	if delay <= 0 || f.unlockedCalls > 0 {
		f.mu.Unlock()
		return
	}
	f.delayedSyncs++
	f.mu.Unlock()

	time.Sleep(delay) //nolint:forbidigo // an fsync cannot be interrupted
	f.add(&f.delayedSyncs, -1)
}
