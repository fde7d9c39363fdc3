package admission

import (
	"context"
	"errors"
	"math"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// newWaitingShare returns a reservation that waits for up to a second.
func newWaitingShare(r *MemoryBudget) *Reservation {
	s := r.Share()
	s.SetWait(nil, clock.System{}, time.Second)
	return s
}

// Large values leave space for small ones, and one oversized value is accounted for separately.
func TestRoom_LargeValuesLeaveSpaceForSmall(t *testing.T) {
	reserved := int64(0)
	r := NewMemoryBudget(100, func(by int64) { reserved += by })
	var shares []*Reservation
	for _, step := range []struct {
		bytes int64
		fits  bool
	}{{30, true}, {30, true}, {30, false}, {20, true}, {10, true}, {10, false}, {5, true}, {1, true}, {51, true}, {51, false}, {1000, false}, {1, true}} {
		s := r.Share()
		shares = append(shares, s)
		if err := s.Take(step.bytes); (err == nil) != step.fits || err != nil && !errors.Is(err, request.ErrOverload) {
			t.Errorf("%d bytes with %d reserved: %v", step.bytes, reserved, err)
		}
	}
	for _, s := range shares {
		s.Leave()
		s.Leave()
	}
	if reserved != 0 || r.reserved != 0 || r.oversized != nil {
		t.Errorf("%d bytes still reserved according to onChange, %d according to the Room", reserved, r.reserved)
	}
}

// Take sets the total size of a reservation; it does not add to it.
func TestShare_Grows(t *testing.T) {
	r := NewMemoryBudget(100, nil)
	s := r.Share()
	for _, bytes := range []int64{10, 40, 20, 50, 80, 200, 10} {
		if err := s.Take(bytes); err != nil {
			t.Errorf("%d bytes: %v", bytes, err)
		}
	}
	if err := r.Share().Take(50); err != nil {
		t.Errorf("next to an oversized value: %v", err)
	}
	if s.Leave(); r.reserved != 50 || r.oversized != nil {
		t.Errorf("%d bytes are left", r.reserved)
	}
}

// Await gives up after its timeout. Smaller values overtake a waiting one, but larger ones do not.
func TestShare_Await(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewMemoryBudget(100, nil)
		first := r.Share()
		if err := first.Take(50); err != nil {
			t.Fatal(err)
		}

		seat := &Slot{a: New(Options{Clock: clock.System{}})}
		seat.a.tryAcquire(0)
		got := make(chan error, 1)
		go func() {
			s := r.Share()
			s.SetWait(seat, clock.System{}, time.Second)
			got <- s.Await(t.Context(), 40)
		}()
		synctest.Wait()
		if n := seat.a.Stats().AtWork; n != 0 {
			t.Errorf("%d requests are active, although the only one is waiting for memory", n)
		}

		if err := r.Share().Take(1); err != nil {
			t.Errorf("a small one: %v", err)
		}
		began := time.Now()
		if err := newWaitingShare(r).Await(t.Context(), 45); !errors.Is(err, request.ErrOverload) || time.Since(began) != time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if err := <-got; !errors.Is(err, request.ErrOverload) {
			t.Errorf("the first that waited: %v", err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		go func() { got <- newWaitingShare(r).Await(ctx, 40) }()
		synctest.Wait()
		cancel()
		if err := <-got; !errors.Is(err, context.Canceled) {
			t.Errorf("canceled request: %v", err)
		}

		go func() { got <- newWaitingShare(r).Await(t.Context(), 40) }()
		synctest.Wait()
		first.Leave()
		if err := <-got; err != nil || r.reserved != 41 || len(r.queue) != 0 {
			t.Errorf("after memory was released: %v, %d bytes reserved, %d waiting", err, r.reserved, len(r.queue))
		}
	})
}

// The wait queue is bounded, because clients can try other nodes.
func TestShare_WaitersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewMemoryBudget(100, nil)
		if err := r.Share().Take(50); err != nil {
			t.Fatal(err)
		}
		for range maxBudgetWaiters {
			go func() { _ = newWaitingShare(r).Await(t.Context(), 40) }()
		}
		synctest.Wait()
		began := time.Now()
		if err := newWaitingShare(r).Await(t.Context(), 40); !errors.Is(err, request.ErrOverload) || time.Since(began) != 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// At the memory limit, a budget admits two values of the maximum size, and still any small ones.
func TestMemoryBudget_AtMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for limit, want := range map[int64]int{math.MaxInt64: 5, 32 << 20: 2} {
		debug.SetMemoryLimit(limit)
		b := NewMemoryBudget(6*request.MaxValue, nil)
		admitted := 0
		for b.Share().Take(request.MaxValue) == nil {
			admitted++
		}
		if err := b.Share().Take(64 << 10); admitted != want || err != nil {
			t.Errorf("limit %d: %d large values, want %d; small value: %v", limit, admitted, want, err)
		}
	}
}
