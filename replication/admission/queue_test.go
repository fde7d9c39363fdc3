package admission

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/storage/clock"
)

// Large values take several slots, and return all of them.
func TestAdmit_ChargesBySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(Options{Clock: clock.System{}})
		for bytes, want := range map[int]int{1 << 10: 64, 128 << 10: 8, 16 << 20: 4} {
			var slots []*Slot
			for {
				slot, err := a.Admit(t.Context(), Request{Bucket: "b", Timeout: time.Second, Bytes: bytes})
				if err != nil {
					break
				}
				slots = append(slots, slot)
			}

			if len(slots) != want || a.Stats().AtWork != want {
				t.Errorf("%d requests of %d bytes were admitted, want %d; %+v", len(slots), bytes, want, a.Stats())
			}
			slots[0].Yield()
			for _, slot := range slots {
				slot.Release()
			}
		}
	})
}

// A request that would expire in the queue is rejected on arrival.
func TestAdmit_RejectsBeyondMaxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newSaturated(t, 1, 100*time.Millisecond)
		_, err := a.Admit(t.Context(), Request{Bucket: "b", Timeout: time.Second, MaxWait: 50 * time.Millisecond})
		if !errors.Is(err, ErrOverload) || a.Stats().Waited != 0 {
			t.Errorf("%v, %+v", err, a.Stats())
		}
	})
}

// Nodes that share a bottleneck keep both their concurrency and their standing queues short, although each could gain
// throughput at the others' expense.
func TestAdmit_SharedOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, settled = 1000, 3 * time.Second
		server := &fakeServer{capacity: capacity}
		var nodes [3]*Admission
		for i := range nodes {
			nodes[i] = New(Options{Clock: clock.System{}})
		}

		var mu sync.Mutex
		var served int
		var waited, ran time.Duration
		var wg sync.WaitGroup
		for i, start := 0, time.Now(); time.Since(start) < 2*settled; i++ {
			time.Sleep(time.Second / (2 * capacity))
			wg.Go(func() {
				a := nodes[i%len(nodes)]
				slot, err := a.Enter(t.Context(), "b", time.Second)
				if err != nil {
					return
				}
				defer slot.Release()

				began := time.Now()
				server.serveRequest(0)
				a.Observe(true, time.Now(), time.Since(began))

				mu.Lock()
				defer mu.Unlock()
				if began.Sub(start) > settled {
					served++
					waited += slot.Waited
					ran += time.Since(began)
				}
			})
		}
		wg.Wait()

		count := time.Duration(served)
		if served < 3*capacity*9/10 || waited/count > 300*time.Millisecond || ran/count > 150*time.Millisecond {
			t.Errorf("%d requests were served; on average they waited %v and ran %v", served, waited/count, ran/count)
		}
	})
}

// Requests that are exempt from the queue's limits are neither rejected nor evicted, and leave room for other buckets.
func TestAdmit_AlwaysQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(Options{Clock: clock.System{}, Most: 1})
		first := must.Get(a.Enter(t.Context(), "b", time.Second))(t)

		var wg sync.WaitGroup
		for _, bucket := range []string{"b", "b", "b", "other"} {
			wg.Go(func() {
				slot, err := a.Admit(t.Context(), Request{Bucket: bucket, Timeout: time.Second, AlwaysQueue: bucket == "b"})
				if err != nil {
					t.Errorf("bucket %s: %v", bucket, err)
					return
				}
				slot.Release()
			})
			synctest.Wait()
		}
		first.Release()
		wg.Wait()
	})
}
