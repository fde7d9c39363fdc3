package admission

import (
	"fmt"
	"time"

	"github.com/hengedb/henge/internal/shed"
)

// This file limits the wait of untimed requests, which package shed defines.

// RecordCompletion reports that the request has a definite result, which extends the wait of the untimed requests of the
// same bucket and kind. A freed slot alone does not, because requests that fail in an outage free theirs too.
func (s *Slot) RecordCompletion() {
	a := s.a
	if a.untimed.Load() == 0 {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if q := a.queues[s.untimedKey]; q != nil {
		q.advancedAt = a.clock.Now()
	}
}

// expireLocked rejects the untimed requests that have seen no progress for shed.OutageTimeout, and sets the timer for the
// oldest of the others. With a timer each, a long queue would wake all its requests once per timeout.
func (a *Admission) expireLocked(q *bucketQueue) {
	q.stopTimer()
	now := a.clock.Now()
	for q.waiters.Len() > 0 {
		w := waiterAt(q.waiters.Front())
		stalled := min(now.Sub(w.since), now.Sub(q.advancedAt))
		if left := max(a.maxWaitFor(w.Request), shed.OutageTimeout) - stalled; left > 0 {
			q.timer = a.clock.AfterFunc(left, func() {
				a.mu.Lock()
				defer a.mu.Unlock()
				a.expireLocked(q)
			})
			return
		}
		a.dequeueLocked(w, fmt.Errorf("%w: no earlier request has completed for %v", ErrOverload, stalled.Round(time.Millisecond)))
	}
}

func (q *bucketQueue) stopTimer() {
	if q.timer != nil {
		q.timer.Stop()
	}
}
