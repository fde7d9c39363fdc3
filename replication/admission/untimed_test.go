package admission

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/storage/clock"
)

// Untimed writes are rejected one timeout after the last completion of a write to their bucket.
func TestAdmit_UntimedWaitsWhileQueueAdvances(t *testing.T) {
	const step, steps = 300 * time.Millisecond, 100
	write := Request{Bucket: "b", IsWrite: true, Timeout: time.Second, AlwaysQueue: true, IsUntimed: true}
	for name, tc := range map[string]struct {
		completed Request
		waiting   int64 // in other queues
		want      time.Duration
	}{
		"writes complete":          {completed: write, want: steps*step + time.Second},
		"only reads complete":      {completed: Request{Bucket: "b"}, want: time.Second},
		"another bucket completes": {completed: Request{Bucket: "other", IsWrite: true}, want: time.Second},
		"too many wait":            {completed: write, waiting: shed.MaxUntimed, want: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := New(Options{Clock: clock.System{}, Most: 1})
			a.untimed.Store(tc.waiting)
			slot := must.Get(a.Admit(t.Context(), tc.completed))(t)
			defer slot.Release()

			began := time.Now()
			var wg sync.WaitGroup
			for range 3 {
				wg.Go(func() {
					if _, err := a.Admit(t.Context(), write); !errors.Is(err, ErrOverload) || time.Since(began) != tc.want {
						t.Errorf("%s: %v after %v, want an overload after %v", name, err, time.Since(began), tc.want)
					}
				})
			}
			for range steps {
				time.Sleep(step)
				slot.RecordCompletion()
			}
			wg.Wait()

			if a.untimed.Load() != tc.waiting || len(a.queues) != 0 {
				t.Errorf("%s: %d untimed requests and %d queues remain", name, a.untimed.Load(), len(a.queues))
			}
		})
	}
}
