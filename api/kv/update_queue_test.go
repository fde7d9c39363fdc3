package kv_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const roundTrip = 5 * time.Millisecond

// distantCounter is a bucket of one counter, with update queues but without turns. Each request takes a round trip.
type distantCounter struct {
	kv.Bucket
	keyqueue.Scope
	readErr error

	mu      sync.Mutex
	version int
	data    []byte
}

func newDistantCounter() *distantCounter {
	return &distantCounter{Scope: new(keyqueue.Set).Scope("counters"), data: []byte("0")}
}

func (b *distantCounter) Get(context.Context, string, request.ReadOptions) (request.Value, error) {
	time.Sleep(roundTrip)
	b.mu.Lock()
	defer b.mu.Unlock()
	return request.Value{Siblings: []request.Sibling{{Data: b.data}}, ETag: strconv.Itoa(b.version)}, b.readErr
}

func (b *distantCounter) Put(ctx context.Context, _ string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	time.Sleep(roundTrip)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return request.Receipt{}, request.ErrTimeout
	case o.IfMatch != strconv.Itoa(b.version):
		return request.Receipt{}, request.ErrPrecondition
	}
	b.version++
	b.data = value
	return request.Receipt{}, nil
}

func increment(n int) (int, error) { return n + 1, nil }

// Callers run in order of arrival and once each, also through handles.
func TestUpdateQueue_Order(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDistantCounter()
		buckets := []kv.Bucket{b, kv.Handle{Bucket: b}, &kv.Handle{Bucket: kv.Handle{Bucket: b}}}

		var wg sync.WaitGroup
		for i := range 500 {
			wg.Go(func() {
				must.Get(kv.JSON[int]{Bucket: buckets[i%3]}.Update(t.Context(), "k", func(n int) (int, error) {
					if n != i {
						t.Errorf("caller %d has read %d", i, n)
					}
					return n + 1, nil
				}))(t)
			})
			synctest.Wait()
		}
		wg.Wait()
	})
}

// Callers that write nothing, by choice or because reads fail, need few rounds.
func TestUpdateQueue_NoWrites(t *testing.T) {
	for _, readErr := range []error{nil, request.ErrTimeout} {
		synctest.Test(t, func(t *testing.T) {
			b := newDistantCounter()
			b.readErr = readErr
			began := time.Now()

			var wg sync.WaitGroup
			for range 500 {
				wg.Go(func() {
					_, err := kv.JSON[int]{Bucket: b}.Update(t.Context(), "k", func(int) (int, error) { return 0, request.ErrUnchanged })
					if !errors.Is(err, readErr) {
						t.Errorf("got %v, want %v", err, readErr)
					}
				})
			}
			wg.Wait()

			if rounds := time.Since(began) / roundTrip; rounds > 15 {
				t.Errorf("500 callers took %d rounds", rounds)
			}
		})
	}
}

// A function can update its own key, also while other callers wait.
func TestUpdateQueue_Nested(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 20
		counters := kv.JSON[int]{Bucket: newDistantCounter()}

		var wg sync.WaitGroup
		for range callers {
			nest := sync.OnceFunc(func() { must.Get(counters.Update(t.Context(), "k", increment))(t) })
			wg.Go(func() {
				must.Get(counters.Update(t.Context(), "k", func(n int) (int, error) {
					nest()
					return n + 1, nil
				}))(t)
			})
		}
		wg.Wait()

		if entry := must.Get(counters.Read(t.Context(), "k"))(t); entry.Value != 2*callers {
			t.Errorf("counted to %d, want %d", entry.Value, 2*callers)
		}
	})
}

// An update whose function always overwrites its key ends at its deadline, or without one after 1,000 attempts.
func TestUpdateQueue_EndlessConflicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newDistantCounter()
		run := func(ctx context.Context) (attempts int, err error) {
			_, err = kv.JSON[int]{Bucket: b}.Update(ctx, "k", func(n int) (int, error) {
				attempts++
				b.version++
				return n, nil
			})
			return attempts, err
		}

		if attempts, err := run(t.Context()); attempts != 1000 || !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("without a deadline: %v after %d attempts", err, attempts)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3000*roundTrip+roundTrip/2)
		defer cancel()
		if attempts, _ := run(ctx); attempts < 1500 {
			t.Errorf("with a deadline: gave up after %d attempts", attempts)
		}
	})
}

// A function that panics does not block its key.
func TestUpdateQueue_Panic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counters := kv.JSON[int]{Bucket: newDistantCounter()}
		func() {
			defer func() { _ = recover() }()
			_, _ = counters.Update(t.Context(), "k", func(int) (int, error) { panic("bug") })
		}()
		must.Get(counters.Update(t.Context(), "k", increment))(t)
	})
}

// If callers with deadlines arrive twice as fast as the key can be written, half of them succeed, and the others give
// up in the queue, where they have stored nothing.
func TestUpdateQueue_Overload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers = 500
		counters := kv.JSON[int]{Bucket: newDistantCounter()}
		errs := make([]error, callers)

		var succeeded atomic.Int64
		var wg sync.WaitGroup
		for i := range callers {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 20*roundTrip+roundTrip/2)
				defer cancel()
				if _, errs[i] = counters.Update(ctx, "k", increment); errs[i] == nil {
					succeeded.Add(1)
				}
			})
			time.Sleep(roundTrip)
		}
		wg.Wait()

		others := slices.DeleteFunc(errs, func(err error) bool {
			gaveUp := errors.Is(err, context.DeadlineExceeded) && errors.Is(err, request.ErrTimeout) && request.OutcomeOf(err) == request.None
			return err == nil || gaveUp
		})
		if succeeded.Load() < callers/2 || len(others) > 1 { // the last caller starts whatever time it has left
			t.Errorf("%d of %d callers succeeded, and %d failed outside the queue", succeeded.Load(), callers, len(others))
		}
	})
}

// Two functions update each other's keys, and each takes exactly as long as the other. Only the backoff lets one win.
func TestUpdateQueue_OppositeOrdersInStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		counters := []kv.JSON[int]{{Bucket: newDistantCounter()}, {Bucket: newDistantCounter()}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		var wg sync.WaitGroup
		for i, outer := range counters {
			wg.Go(func() {
				_, err := outer.Update(ctx, "k", func(n int) (int, error) {
					_, err := counters[1-i].Update(ctx, "k", increment)
					return n + 1, err
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}
