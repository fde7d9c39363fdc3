//go:build long

package read

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

func newTestCoalescer() *coalescer[string, int] {
	return &coalescer[string, int]{clock: clock.System{}}
}

// A coalesced read observes every write that preceded its call, although far fewer reads run than there are callers.
func TestCoalescer_NeverJoinsEarlierRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 2000
		c := newTestCoalescer()
		random := rand.New(rand.NewPCG(1, 2)) // the seed is arbitrary
		written, reads, shared := 0, 0, 0
		var mu sync.Mutex // guards the three counters
		var all sync.WaitGroup

		for range callers {
			time.Sleep(time.Duration(random.IntN(100)) * time.Microsecond)
			mu.Lock()
			written++
			before := written
			mu.Unlock()
			latency := time.Duration(random.IntN(3000)) * time.Microsecond

			all.Go(func() {
				got, isShared, err := c.do(t.Context(), "q", time.Second, func() (int, error) {
					mu.Lock()
					reads++
					found := written
					mu.Unlock()
					time.Sleep(latency)
					return found, nil
				})
				mu.Lock()
				defer mu.Unlock()
				if isShared {
					shared++
				}
				if err != nil || got < before {
					t.Errorf("read that began after write %d returned %d, %v", before, got, err)
				}
			})
		}
		all.Wait()

		if reads > callers/3 || shared < callers/2 {
			t.Errorf("%d reads ran for %d callers, of which %d shared a result", reads, callers, shared)
		}
		if len(c.active) != 0 {
			t.Errorf("%d keys are still tracked after the last read", len(c.active))
		}
	})
}

func TestCoalescer_FewCallersReadIndependently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCoalescer()
		began := time.Now()
		var all sync.WaitGroup
		for range maxUncoalescedReads {
			all.Go(func() {
				if _, shared, err := c.do(t.Context(), "q", time.Second, func() (int, error) { time.Sleep(time.Second); return 1, nil }); shared || err != nil {
					t.Errorf("shared: %v, %v", shared, err)
				}
			})
		}
		all.Wait()
		if elapsed := time.Since(began); elapsed != time.Second {
			t.Errorf("reads took %v, want 1s", elapsed)
		}
	})
}

// Reads that hang delay new callers by no more than maxCoalesceDelay.
func TestCoalescer_HungReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCoalescer()
		hang, release := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for range maxUncoalescedReads {
			all.Go(func() {
				_, _, _ = c.do(t.Context(), "q", time.Second, func() (int, error) { <-hang.Done(); return 1, nil })
			})
		}
		synctest.Wait()
		began := time.Now()
		for range 3 {
			if got, _, err := c.do(t.Context(), "q", time.Second, func() (int, error) { return 2, nil }); got != 2 || err != nil {
				t.Errorf("%d, %v", got, err)
			}
		}
		if elapsed := time.Since(began); elapsed != 3*maxCoalesceDelay {
			t.Errorf("three reads took %v, want %v", elapsed, 3*maxCoalesceDelay)
		}
		release()
		all.Wait()
	})
}

// If the leader of a shared read fails, its followers read for themselves.
func TestCoalescer_ErrorNotShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCoalescer()
		lost := errors.New("lost")
		fails := func() (int, error) { time.Sleep(time.Millisecond); return 0, lost }
		var all sync.WaitGroup
		for range maxUncoalescedReads + 1 {
			all.Go(func() {
				if _, _, err := c.do(t.Context(), "q", time.Second, fails); !errors.Is(err, lost) {
					t.Errorf("error %v", err)
				}
			})
			synctest.Wait()
		}
		for range 3 { // these join the last read above
			all.Go(func() {
				got, shared, err := c.do(t.Context(), "q", time.Second, func() (int, error) { return 7, nil })
				if got != 7 || shared || err != nil {
					t.Errorf("%d, shared: %v, %v", got, shared, err)
				}
			})
		}
		all.Wait()
	})
}

// A follower whose leader hangs reads for itself after its own timeout.
func TestCoalescer_FollowerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCoalescer()
		hang, release := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for range maxUncoalescedReads + 1 { // the last one leads a shared read
			all.Go(func() {
				_, _, _ = c.do(t.Context(), "q", time.Hour, func() (int, error) { <-hang.Done(); return 1, nil })
			})
			synctest.Wait()
		}
		began := time.Now()
		got, shared, err := c.do(t.Context(), "q", 20*time.Millisecond, func() (int, error) { return 2, nil })
		if elapsed := time.Since(began); got != 2 || shared || err != nil || elapsed != 20*time.Millisecond {
			t.Errorf("got %d, shared %v, %v after %v; want its own result 2 after 20ms", got, shared, err, elapsed)
		}
		release()
		all.Wait()
	})
}

// A server may recover from a panic, so a read that panics must not block its followers or leak its key.
func TestCoalescer_LeaderPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCoalescer()
		var all sync.WaitGroup
		for range maxUncoalescedReads + 1 {
			all.Go(func() {
				defer func() { _ = recover() }()
				_, _, _ = c.do(t.Context(), "q", time.Hour, func() (int, error) { time.Sleep(time.Millisecond); panic("a bug") })
			})
			synctest.Wait()
		}
		all.Go(func() {
			if got, _, err := c.do(t.Context(), "q", time.Hour, func() (int, error) { return 3, nil }); got != 3 || err != nil {
				t.Errorf("%d, %v", got, err)
			}
		})
		all.Wait()
		if len(c.active) != 0 {
			t.Errorf("%d keys are still tracked", len(c.active))
		}
	})
}
