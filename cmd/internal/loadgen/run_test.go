package loadgen

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fakeStore is an in-memory store with simulated latency.
type fakeStore struct {
	mu      sync.Mutex
	keys    map[string]int // value length by key
	latency time.Duration
	stall   func() time.Duration // extra latency; optional
	fail    func(key string) error
	calls   map[string]int
}

func newFakeStore(latency time.Duration) *fakeStore {
	return &fakeStore{keys: make(map[string]int), calls: make(map[string]int), latency: latency}
}

func (m *fakeStore) simulateLatency() {
	d := m.latency
	if m.stall != nil {
		d += m.stall()
	}
	time.Sleep(d) // simulated time under synctest
}

func (m *fakeStore) Get(_ context.Context, key string) error {
	m.simulateLatency()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls["get"]++
	if _, ok := m.keys[key]; !ok {
		return errNotFound
	}
	return nil
}

func (m *fakeStore) Put(_ context.Context, key string, value []byte) error {
	m.simulateLatency()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls["put"]++
	if m.fail != nil {
		if err := m.fail(key); err != nil {
			return err
		}
	}
	m.keys[key] = len(value)
	return nil
}

func (m *fakeStore) Modify(ctx context.Context, key string, value []byte) error {
	if err := m.Get(ctx, key); err != nil {
		return err
	}
	return m.Put(ctx, key, value)
}

var errNotFound = errors.New("not found")

func testLoad(name string) Load {
	w, err := Known.Find(name)
	if err != nil {
		panic(err)
	}
	return Load{Workload: w, Keys: 100, Size: 10, Clients: 4, Duration: 10 * time.Second, Seed: 1}
}

func TestRun_OperationMix(t *testing.T) {
	for name, want := range map[string]map[Op]float64{
		"a": {Get: 0.5, Put: 0.5}, "b": {Get: 0.95, Put: 0.05}, "c": {Get: 1}, "d": {Get: 0.95, Insert: 0.05}, "f": {Get: 0.5, Modify: 0.5},
	} {
		synctest.Test(t, func(t *testing.T) {
			l, m := testLoad(name), newFakeStore(time.Millisecond)
			if err := Fill(t.Context(), m, l); err != nil {
				t.Fatal(err)
			}
			r, err := Run(t.Context(), m, l)
			if err != nil || r.Failed() != 0 || len(r.Ops) != len(want) {
				t.Fatalf("workload %s: %+v, %v; want %d operations, none failed", name, r, err, len(want))
			}
			for _, op := range r.Ops {
				if got := float64(op.Latencies.TotalCount()) / float64(r.Count()); math.Abs(got-want[op.Op]) > 0.02 {
					t.Errorf("workload %s: %s has a share of %.3f, want %.2f", name, op.Op, got, want[op.Op])
				}
			}
		})
	}
}

func TestRun_LoadInsertsEachKeyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, m := testLoad("load"), newFakeStore(time.Millisecond)
		l.Duration = 0
		failed := false
		m.fail = func(key string) error {
			if key == Key(50) && !failed {
				failed = true
				return errors.New("once")
			}
			return nil
		}
		r, err := Run(t.Context(), m, l)
		if err != nil || r.Count() != 100 || r.Failed() != 1 || len(m.keys) != 100 || m.calls["put"] != 101 {
			t.Errorf("%d inserted, %d failed, %d keys stored by %d puts, %v; want 100, 1, 100 by 101", r.Count(), r.Failed(), len(m.keys), m.calls["put"], err)
		}
	})
}

func TestRun_ExcludesWarmUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testLoad("c")
		begun := time.Now()
		m := newFakeStore(0)
		m.stall = func() time.Duration { // slow during the warm-up only
			if time.Since(begun) < 2*time.Second {
				return 100 * time.Millisecond
			}
			return time.Millisecond
		}
		l.WarmUp = 2 * time.Second
		var shown []Sample
		l.Progress = func(s Sample) { shown = append(shown, s) }
		if err := Fill(t.Context(), newFakeStore(0), l); err != nil {
			t.Fatal(err)
		}
		m.keys = allKeys(l.Keys)
		r, err := Run(t.Context(), m, l)
		if err != nil || r.Count() != 40_000 {
			t.Fatalf("%d requests, %v; want 40,000", r.Count(), err)
		}
		if longest := r.Latencies().Max(); longest > 2*int64(time.Millisecond) {
			t.Errorf("max latency is %s, so the warm-up was measured", time.Duration(longest))
		}
		// The warm-up ends at the same instant as a sampling tick, and either may be handled first.
		extra := len(shown) - 12
		if extra < 0 || extra > 1 || shown[0].At != -1 || len(r.Samples) < 10 || len(r.Samples) > 11 || math.Abs(r.Samples[3].Rate-4000) > 10 {
			t.Errorf("samples reported %+v, kept %+v; want 12 and 10, at 4,000 per second", shown, r.Samples)
		}
	})
}

// allKeys returns the contents of a fakeStore that has keys 0 to n-1.
func allKeys(n int) map[string]int {
	keys := make(map[string]int)
	for i := range n {
		keys[Key(i)] = 1
	}
	return keys
}

// A one-second stall inflates the latency of every request scheduled during it, not only of the few that were in
// flight.
func TestOpenLoop_NoCoordinatedOmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testLoad("c")
		l.Rate = 100
		begun := time.Now()
		m := newFakeStore(time.Millisecond)
		m.keys = allKeys(l.Keys)
		m.stall = func() time.Duration {
			if at := time.Since(begun); at >= 5*time.Second && at < 6*time.Second {
				return 6*time.Second - at
			}
			return 0
		}
		r, err := Run(t.Context(), m, l)
		if err != nil || r.Count() != 1000 || r.Unsent != 0 {
			t.Fatalf("%d requests, %d unsent, %v; want 1,000 at 100 per second", r.Count(), r.Unsent, err)
		}
		slow := int64(0)
		for _, bar := range r.Latencies().Distribution() {
			if bar.From >= int64(100*time.Millisecond) {
				slow += bar.Count
			}
		}
		if slow < 85 || slow > 95 { // those scheduled in the first 0.9 s of the stall
			t.Errorf("%d requests took more than 100 ms, want 90", slow)
		}
	})
}

func TestOpenLoop_CountsUnsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, m := testLoad("c"), newFakeStore(10*time.Millisecond) // 4 clients can send 400 requests per second
		m.keys = allKeys(l.Keys)
		l.Rate = 1000
		r, err := Run(t.Context(), m, l)
		if err != nil || r.Count()+r.Unsent != 10_000 || math.Abs(float64(r.Count())-400*15) > 10 {
			t.Errorf("%d requests, %d unsent, %v; want 6,000 of 10,000", r.Count(), r.Unsent, err)
		}
	})
}

func TestRun_ContextCanceled(t *testing.T) {
	for _, rate := range []float64{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			l, m := testLoad("c"), newFakeStore(time.Millisecond)
			l.Rate = rate
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			defer cancel()
			begun := time.Now()
			r, err := Run(ctx, m, l)
			if took := time.Since(begun); err != nil || took > 1600*time.Millisecond || r.Count()+r.Failed() == 0 {
				t.Errorf("rate %g: ended after %s with %d requests, %v", rate, took, r.Count()+r.Failed(), err)
			}
		})
	}
}

func TestFill_ErrorNamesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, full := newFakeStore(time.Millisecond), errors.New("full")
		m.fail = func(string) error { return full }
		if err := Fill(t.Context(), m, testLoad("a")); !errors.Is(err, full) || !strings.Contains(err.Error(), "bench-") {
			t.Errorf("error %v, want a full disk and the key", err)
		}
	})
}

func TestLoad_ValidateReportsAllErrors(t *testing.T) {
	err := Load{Size: -1, WarmUp: -1, Rate: -1, Workload: Workload{Name: "w", Choice: "best"}}.Validate()
	for _, want := range []string{"clients", "keys", "-1 bytes", "duration", "warm-up", "rate", "shares", `"best"`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not mention %s", err, want)
		}
	}
	l := testLoad("load")
	l.WarmUp = time.Second
	if err := l.Validate(); err == nil || !strings.Contains(err.Error(), "warm-up") {
		t.Errorf("filling workload with a warm-up: %v, want an error", err)
	}
	l.WarmUp = 0
	for _, l.Workload = range append(slices.Clone(Known), Mixes...) {
		if err := l.Validate(); err != nil {
			t.Errorf("workload %s is rejected: %v", l.Workload.Name, err)
		}
	}
	l.Size = MaxSize + 1
	if err := l.Validate(); err == nil || !strings.Contains(err.Error(), "16777217 bytes") {
		t.Errorf("a value above the limit: %v", err)
	}
	if _, err := Known.Find("e"); err == nil {
		t.Error("found workload e, which needs scans and is unsupported")
	}
}

// noopStore is a Target that succeeds immediately.
type noopStore struct{}

func (noopStore) Get(context.Context, string) error         { return nil }
func (noopStore) Put(context.Context, string, []byte) error { return nil }

func TestRun_RequiresModifier(t *testing.T) {
	if _, err := Run(t.Context(), noopStore{}, testLoad("f")); !errors.Is(err, errNoModify) {
		t.Errorf("error %v, want %v", err, errNoModify)
	}
}

// BenchmarkLoop measures the generator's own overhead per request.
func BenchmarkLoop(b *testing.B) {
	l := testLoad("a")
	l.Keys, l.Size = 100_000, 1<<10
	r := newRun(b.Context(), noopStore{}, l)
	w := worker{loadRun: r, stats: r.stats[0], rng: l.newRNG(0, 1), ctx: b.Context()}
	w.keys = keyChooser{choice: Zipfian, keys: l.Keys, zipf: r.zipf, allocator: r.allocator}
	b.ReportAllocs()
	for b.Loop() {
		w.sendOne(time.Now())
	}
}
