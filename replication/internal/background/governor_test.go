package background

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

const mib = 1 << 20

// testEnv is a Governor with a budget of 64 MiB/s, for use in a synctest bubble.
type testEnv struct {
	*Governor
	t        *testing.T
	fullRate float64
	cancel   context.CancelFunc
	ctx      context.Context // cancels the simulated work when the test ends
	wg       sync.WaitGroup
}

func runTest(t *testing.T, f func(t *testing.T, env *testEnv)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		env := &testEnv{t: t, fullRate: 64 * mib}
		env.Governor = NewGovernor(GovernorOptions{Clock: clock.System{}, Budget: func() float64 { return env.fullRate }})
		env.ctx, env.cancel = context.WithCancel(t.Context())
		f(t, env)
		env.cancel()
		env.wg.Wait()
	})
}

// runRequests simulates 400 requests per second, of which a few percent have the latency slow.
func (env *testEnv) runRequests(op Op, usual, slow, duration time.Duration) {
	for start := time.Now(); time.Since(start) < duration; {
		for i := range 100 {
			time.Sleep(2500 * time.Microsecond)
			took := usual
			if i%33 == 0 {
				took = slow
			}
			env.Observe(op, time.Now(), took)
		}
	}
}

// runCalmRequests simulates writes with a p99 of 5 ms.
func (env *testEnv) runCalmRequests(duration time.Duration) {
	env.runRequests(Write, time.Millisecond, 5*time.Millisecond, duration)
}

// startWork runs operations of the given size as fast as the budget allows, until stop is called.
func (env *testEnv) startWork(c Class, size int) (stop func()) {
	ctx, cancel := context.WithCancel(env.ctx)
	env.wg.Go(func() {
		for env.For(c).Wait(ctx) == nil {
			env.For(c).Pay(size)
		}
	})
	return cancel
}

// measureRates returns each class's throughput over the given duration, in MiB/s.
func (env *testEnv) measureRates(duration time.Duration) (rates [numClasses]float64) {
	before := env.Stats()
	time.Sleep(duration)
	for c, s := range env.Stats().Classes {
		rates[c] = float64(s.Bytes-before.Classes[c].Bytes) / mib / duration.Seconds()
	}
	return rates
}

func withinTenPercent(got, want float64) bool { return got > want*0.9 && got < want*1.1 }

func TestGovernor_FullBudgetWithoutRequests(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.startWork(Transfers, mib/4)
		if got := env.measureRates(10 * time.Second)[Transfers]; !withinTenPercent(got, 64) || env.Stats().Throttled {
			t.Errorf("rate = %v MiB/s, want 64; throttled: %v", got, env.Stats().Throttled)
		}
		env.fullRate = 8 * mib
		if got := env.measureRates(10 * time.Second)[Transfers]; !withinTenPercent(got, 8) {
			t.Errorf("rate after a settings change = %v MiB/s, want 8", got)
		}
		env.SetBudget(16 * mib)
		if got := env.measureRates(10 * time.Second)[Transfers]; !withinTenPercent(got, 16) || !env.Stats().Overridden {
			t.Errorf("rate after SetBudget = %v MiB/s, want 16", got)
		}
		env.SetBudget(0)
		if got := env.measureRates(10 * time.Second)[Transfers]; !withinTenPercent(got, 8) || env.Stats().Overridden {
			t.Errorf("rate after SetBudget(0) = %v MiB/s, want 8", got)
		}
	})
}

func TestGovernor_SetBudgetAppliesToWaiters(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.SetBudget(1)
		env.For(Hints).Pay(mib)
		start := time.Now()
		env.wg.Go(func() {
			time.Sleep(time.Second)
			env.SetBudget(1 << 30)
		})
		if err := env.For(Hints).Wait(t.Context()); err != nil || time.Since(start) > 2*time.Second {
			t.Errorf("waited %v, %v", time.Since(start), err)
		}
	})
}

func TestGovernor_BacksOffAndRecovers(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(10 * time.Second)
		if s := env.Stats(); s.Baseline[Write] < 4*time.Millisecond || s.Baseline[Write] > 6*time.Millisecond || s.Baseline[Read] != 0 {
			t.Fatalf("baselines = %v, want about 5ms for writes and none for reads", s.Baseline)
		}
		env.startWork(Transfers, mib/4)
		env.runCalmRequests(20 * time.Second)
		if s := env.Stats(); s.Factor != 1 || s.Throttled {
			t.Errorf("factor at normal latency = %v, want 1", s.Factor)
		}
		before := env.Stats()
		env.runRequests(Write, time.Millisecond, 20*time.Millisecond, 3*time.Second)
		s := env.Stats()
		if s.Factor > 1./16 || !s.Throttled || s.Recent[Write] < 18*time.Millisecond || s.Recent[Write] > 22*time.Millisecond {
			t.Errorf("with a p99 of 20ms: %+v", s)
		}
		if s.Baseline[Write] > before.Baseline[Write]*3/2 {
			t.Errorf("baseline rose to %v from %v while work caused the latency", s.Baseline[Write], before.Baseline[Write])
		}
		env.runCalmRequests(20 * time.Second)
		if s := env.Stats(); s.Factor != 1 {
			t.Errorf("factor 20 s after the latency spike = %v, want 1", s.Factor)
		}
	})
}

func TestGovernor_UnrelatedLatencyBecomesBaseline(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(10 * time.Second)
		env.startWork(Transfers, mib/4)
		env.runRequests(Write, time.Millisecond, 20*time.Millisecond, 5*time.Second)
		if s := env.Stats(); s.Factor > 1./16 {
			t.Fatalf("factor = %v, want at most 1/16", s.Factor)
		}
		env.runRequests(Write, time.Millisecond, 20*time.Millisecond, time.Minute)
		if s := env.Stats(); s.Factor != 1 {
			t.Errorf("factor has not recovered after a minute: %+v", s)
		}
	})
}

// If client latency keeps rising, other work stays at the minimum rate, but a long transfer or index build does not.
func TestGovernor_LongTransferKeepsQuarterOfBudget(t *testing.T) {
	for class, want := range map[Class]float64{Transfers: minTransferFactor, Rebuilds: minTransferFactor, AntiEntropy: minFactor} {
		runTest(t, func(t *testing.T, env *testEnv) {
			env.runCalmRequests(5 * time.Second)
			env.startWork(class, mib/4)
			for latency := 20 * time.Millisecond; latency < 5*time.Second; latency *= 2 {
				for range 5 {
					if class == Rebuilds {
						env.NoteIndexBuild()
					}
					env.runRequests(Write, 10*time.Millisecond, latency, time.Second)
				}
			}
			if got := env.Stats().Factor; got != want {
				t.Errorf("%v: factor = %v, want %v", class, got, want)
			}
		})
	}
}

func TestGovernor_IgnoresTooFewSamples(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(10 * time.Second)
		time.Sleep(2 * time.Second)
		env.startWork(Transfers, mib/4)
		for range 100 {
			time.Sleep(time.Second)
			env.Observe(Write, time.Now(), time.Second)
		}
		if s := env.Stats(); s.Factor != 1 {
			t.Errorf("one request per second reduced the factor to %v", s.Factor)
		}
	})
}

// Latency matters on a lightly loaded node too.
func TestGovernor_YieldsToLightLoad(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		few := func(took time.Duration) {
			for range 200 {
				time.Sleep(100 * time.Millisecond)
				env.Observe(Write, time.Now(), took)
			}
		}
		few(time.Millisecond)
		env.startWork(Transfers, mib/4)
		few(20 * time.Millisecond)
		if s := env.Stats(); s.Factor > 1./8 {
			t.Errorf("factor with ten slow requests per second = %v, want at most 1/8", s.Factor)
		}
		for range 4 {
			few(20 * time.Millisecond)
		}
		if s := env.Stats(); s.Factor != 1 {
			t.Errorf("factor = %v after 80 s of latency unrelated to background work, want 1", s.Factor)
		}
	})
}

func TestGovernor_NoBackoffWhileIdle(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(10 * time.Second)
		env.runRequests(Write, time.Millisecond, 50*time.Millisecond, 3*time.Second)
		if s := env.Stats(); s.Factor != 1 || s.Throttled {
			t.Errorf("%+v", s)
		}
	})
}

func TestGovernor_SlowStartUnderLoad(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(5 * time.Second)
		env.startWork(Transfers, mib/4)
		synctest.Wait()
		if s := env.Stats(); s.Factor > slowStartFactor || !s.Throttled {
			t.Errorf("initial state = %+v, want slow start", s)
		}
	})
}

func TestGovernor_SeparateReadAndWriteBaselines(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		for range 10 {
			env.runRequests(Read, time.Millisecond, time.Millisecond, time.Second)
			env.runRequests(Write, 10*time.Millisecond, 10*time.Millisecond, time.Second)
		}
		env.startWork(AntiEntropy, mib/4)
		env.runRequests(Read, time.Millisecond, time.Millisecond, 20*time.Second)
		env.runRequests(Write, 10*time.Millisecond, 10*time.Millisecond, 5*time.Second)
		if s := env.Stats(); s.Factor != 1 {
			t.Errorf("%+v", s)
		}
	})
}

var allClasses = []Class{Hints, AntiEntropy, Transfers, Rebuilds, GarbageCollection}

func TestGovernor_AllClassesProgressAtFloor(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(5 * time.Second)
		for _, c := range allClasses {
			env.startWork(c, 64<<10)
		}
		env.wg.Go(func() { env.runRequests(Write, time.Second, time.Second, 15*time.Second) })
		time.Sleep(5 * time.Second)
		rates := env.measureRates(5 * time.Second)
		sum := 0.0
		for c, rate := range rates {
			if rate < 0.1 {
				t.Errorf("%v runs at only %v MiB/s", Class(c), rate)
			}
			sum += rate
		}
		if sum > 1.1 {
			t.Errorf("total rate = %v MiB/s, want 1", sum)
		}
	})
}

func TestGovernor_FairShareAmongClasses(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		for range 10 {
			env.startWork(Transfers, mib/4) // more goroutines do not increase a class's share
		}
		stop := env.startWork(Hints, 16<<10)
		env.wg.Go(func() { // uses less than its share; the rest goes to the other classes
			for env.For(AntiEntropy).Wait(env.ctx) == nil {
				env.For(AntiEntropy).Pay(mib / 16)
				time.Sleep(62500 * time.Microsecond)
			}
		})
		rates := env.measureRates(10 * time.Second)
		// With opOverheadBytes, a 16 KiB operation costs 20 KiB.
		if !withinTenPercent(rates[Transfers], 31) || !withinTenPercent(rates[Hints]*20/16, 31.5) || !withinTenPercent(rates[AntiEntropy], 1) {
			t.Errorf("rates = %v", rates)
		}
		stop()
		time.Sleep(2 * time.Second)
		if rates := env.measureRates(10 * time.Second); !withinTenPercent(rates[Transfers], 62) {
			t.Errorf("rates without hints = %v", rates)
		}
	})
}

func TestGovernor_PauseAndResumeClass(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.startWork(Transfers, mib/4)
		env.startWork(Hints, mib/4)
		time.Sleep(time.Second)
		env.Pause(Transfers)
		if rates := env.measureRates(10 * time.Second); rates[Transfers] != 0 || !withinTenPercent(rates[Hints], 63) {
			t.Errorf("rates with transfers paused = %v", rates)
		}
		if s := env.Stats().Classes[Transfers]; !s.Paused || s.Waits == 0 {
			t.Errorf("%+v", s)
		}
		env.Resume(Transfers)
		if rates := env.measureRates(10 * time.Second); !withinTenPercent(rates[Transfers], 32) {
			t.Errorf("rates after Resume = %v", rates)
		}
		env.Pause(allClasses...)
		if rates := env.measureRates(10 * time.Second); rates != [numClasses]float64{} {
			t.Errorf("rates with all classes paused = %v", rates)
		}
	})
}

func TestGovernor_AdmitsWaitersGradually(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.SetBudget(2 * mib)
		env.For(Transfers).Pay(mib)
		env.For(Transfers).Pay(mib) // establish an average cost
		for range 8 {
			env.wg.Go(func() {
				if env.For(Transfers).Wait(env.ctx) == nil {
					time.Sleep(20 * time.Millisecond) // the actual cost is known only later
					env.For(Transfers).Pay(mib)
				}
			})
		}
		time.Sleep(3 * time.Second)
		if got := env.Stats().Classes[Transfers].Bytes; got > 7*mib {
			t.Errorf("concurrent waiters exceeded the budget: %d MiB after 3 s, want 6", got/mib)
		}
	})
}

func TestGovernor_WaitHonorsContext(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.Pause(GarbageCollection)
		ctx, cancel := clock.WithTimeout(t.Context(), clock.System{}, time.Second)
		defer cancel()
		if err := env.For(GarbageCollection).Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
	})
}

func TestParseClass_RoundTrip(t *testing.T) {
	for _, c := range allClasses {
		if got, err := ParseClass(c.String()); got != c || err != nil {
			t.Errorf("%v is parsed as %v, %v", c, got, err)
		}
	}
	if _, err := ParseClass("all"); !errors.Is(err, ErrUnknownClass) {
		t.Errorf("%v", err)
	}
}

// The estimate is within a factor of two of a transfer that keeps doubling the latency of clients.
func TestEstimateThrottled_MatchesGovernor(t *testing.T) {
	const rate, page = 64 << 20, 256 << 10
	for _, unthrottled := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			g := NewGovernor(GovernorOptions{Clock: clock.System{}, Budget: func() float64 { return rate }})
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if g.HasClients() {
				t.Error("an idle node has clients")
			}

			var lastPage atomic.Int64
			go func() {
				for clock.Sleep(ctx, clock.System{}, 5*time.Millisecond) == nil {
					latency := time.Millisecond
					if pages := lastPage.Load(); pages > 0 {
						latency *= time.Duration(3 + pages) // outruns the baseline
					}
					g.Observe(Write, time.Now(), latency)
				}
			}()
			time.Sleep(10 * time.Second)

			started := time.Now()
			for range int(unthrottled.Seconds() * rate / page) {
				if err := g.For(Transfers).Wait(ctx); err != nil {
					t.Fatal(err)
				}
				g.For(Transfers).Pay(page)
				lastPage.Add(1)
			}

			took, estimate := time.Since(started), EstimateThrottled(unthrottled, rate)
			if !g.HasClients() || took > 2*estimate || estimate > 2*took {
				t.Errorf("a transfer of %v took %v, and the estimate is %v; has clients: %t", unthrottled, took, estimate, g.HasClients())
			}
		})
	}
}
