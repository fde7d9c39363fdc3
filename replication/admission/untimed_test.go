package admission

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// Untimed writes are rejected ten seconds after the last completion of a write to their bucket.
func TestAdmit_UntimedWaitsWhileQueueAdvances(t *testing.T) {
	const step, steps = 300 * time.Millisecond, 100
	write := Request{Bucket: "b", IsWrite: true, Timeout: time.Second, AlwaysQueue: true, IsUntimed: true}
	for name, tc := range map[string]struct {
		completed Request
		waiting   int64 // in other queues
		want      time.Duration
	}{
		"writes complete":          {completed: write, want: steps*step + 10*time.Second},
		"only reads complete":      {completed: Request{Bucket: "b"}, want: 10 * time.Second},
		"another bucket completes": {completed: Request{Bucket: "other", IsWrite: true}, want: 10 * time.Second},
		"too many wait":            {completed: write, waiting: shed.MaxUntimed, want: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := New(Options{Clock: clock.System{}, MaxLimit: 1})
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

// A request that fails in a stall passes its slot to an untimed one, which then has its whole timeout.
func TestAdmit_UntimedGetsSlotOfFailedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		write := Request{Bucket: "b", IsWrite: true, Timeout: time.Second, AlwaysQueue: true, IsUntimed: true}
		a := New(Options{Clock: clock.System{}, MaxLimit: 1})
		failed := must.Get(a.Admit(t.Context(), write))(t)
		time.AfterFunc(write.Timeout, failed.Release)

		slot := must.Get(a.Admit(t.Context(), write))(t)
		defer slot.Release()
		if slot.Waited != write.Timeout || slot.Charged != 0 {
			t.Errorf("%v of a wait of %v count against the timeout, want none of %v", slot.Charged, slot.Waited, write.Timeout)
		}
	})
}
