package storage

import (
	"sync/atomic"

	"github.com/hengedb/henge/storage/causal"
)

// This file wakes the readers that wait for a change log record.
//
// A record becomes readable when all earlier writes have ended, in whatever bucket, because Read stops at the oldest write in
// flight. A reader whose bucket has such a record therefore waits for the end of any write. All others wait for a write to
// their own bucket to begin, so that the cost of a write does not grow with the feeds of other buckets.
//
// Invariant: a reader that waits on Wakeup.NextRecord is woken no later than the end of the write that lets Read pass a record
// after the reader's end. Let w be the write of that record, so that its timestamp is at least that end. The write raises
// bucketWrites.latest and then notifies begun, whereas the reader subscribes to begun and then loads latest.
//
//  1. If the load misses w, the subscription precedes the notification, which wakes the reader while w is still in flight.
//  2. Otherwise the reader waits for the end of any write, to which it has subscribed before its Read. That Read stopped
//     before w, so w or a write that held the Read back was in flight at that time or began later, and its end wakes the
//     reader.
//
// A reader that is woken too early reads again and starts over. Time alone can make a record readable too, if it is in an
// expiry log or ahead of the durable clock, so a reader must bound its wait. That also keeps its position advancing.

// notifier wakes all its subscribers at once. The zero value is ready. Without subscribers, notify costs one atomic load.
type notifier struct{ ch atomic.Pointer[chan struct{}] }

// subscribe returns a channel that the next call of notify closes.
func (n *notifier) subscribe() <-chan struct{} {
	for {
		if ch := n.ch.Load(); ch != nil {
			return *ch
		}
		ch := make(chan struct{})
		if n.ch.CompareAndSwap(nil, &ch) {
			return ch
		}
	}
}

func (n *notifier) notify() {
	if ch := n.ch.Load(); ch != nil && n.ch.CompareAndSwap(ch, nil) {
		close(*ch)
	}
}

// bucketWrites tracks the writes to a bucket that has a change log.
type bucketWrites struct {
	latest atomic.Uint64 // the highest timestamp of a write that has begun
	begun  notifier
}

func (w *bucketWrites) noteBegun(at causal.Stamp) {
	for old := w.latest.Load(); old < uint64(at) && !w.latest.CompareAndSwap(old, uint64(at)); {
		old = w.latest.Load()
	}
	w.begun.notify()
}

// Wakeup has the channels on which a reader can wait after a Read that has returned nothing.
type Wakeup struct {
	// AnyWrite is closed when a write to any bucket with a change log has ended.
	AnyWrite <-chan struct{}

	writes *bucketWrites // nil if the bucket has no change log
}

// Subscribe returns the Wakeup for the next Read of one of a bucket's logs. To lose no wakeup, it must precede that Read.
func (cs *Changes) Subscribe(bucket string) Wakeup {
	return Wakeup{AnyWrite: cs.writeEnded.subscribe(), writes: cs.logNumbers()[bucket].writes}
}

// NextRecord returns a channel that is closed when the bucket may have a record at or after end, which is the ChangesFrom.At
// that the Read has returned.
func (w Wakeup) NextRecord(end causal.Stamp) <-chan struct{} {
	if w.writes == nil {
		return w.AnyWrite
	}

	begun := w.writes.begun.subscribe()
	if w.writes.latest.Load() >= uint64(end) {
		return w.AnyWrite
	}
	return begun
}
