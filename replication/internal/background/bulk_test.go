package background

import (
	"testing"
	"time"
)

// runBulkBeside simulates client writes with the given p99 while bulk work is running, and returns the final bulk rate.
func (env *testEnv) runBulkBeside(p99, duration time.Duration) float64 {
	for start := time.Now(); time.Since(start) < duration; {
		env.BulkRate()
		env.runRequests(Write, time.Millisecond, p99, minWindow)
	}
	return env.BulkRate()
}

func TestBulkRate_FollowsClientLatency(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		if rate := env.BulkRate(); rate != UnlimitedBulkRate {
			t.Errorf("without clients: rate %g, want unlimited", rate)
		}
		env.runCalmRequests(10 * time.Second)
		if rate := env.BulkRate(); rate != minBulkRate {
			t.Errorf("at the start, with clients: rate %g, want the minimum", rate)
		}
		if rate := env.runBulkBeside(5*time.Millisecond, 20*time.Second); rate != UnlimitedBulkRate {
			t.Errorf("with unaffected clients: rate %g, want unlimited", rate)
		}
		// This lasts long enough for the baseline to catch up if it did not know about the bulk work.
		if rate := env.runBulkBeside(50*time.Millisecond, 8*time.Second); rate != minBulkRate {
			t.Errorf("with slow clients: rate %g, want the minimum", rate)
		}
		if rate := env.runBulkBeside(50*time.Millisecond, time.Minute); rate == minBulkRate {
			t.Error("latency that persists at the minimum rate still throttles bulk work after a minute")
		}
		env.runBulkBeside(time.Second, 3*time.Second)
		time.Sleep(clientIdleTimeout + time.Millisecond)
		if rate := env.BulkRate(); rate != UnlimitedBulkRate {
			t.Errorf("after the clients have left: rate %g, want unlimited", rate)
		}
	})
}

// The rate recovers as quickly beside five client requests per second as beside thousands.
func TestBulkRate_FewClients(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.runCalmRequests(10 * time.Second)
		for range 5 * 30 {
			env.BulkRate()
			env.Observe(Write, time.Now(), time.Millisecond)
			time.Sleep(time.Second / 5)
		}
		if rate := env.BulkRate(); rate != UnlimitedBulkRate {
			t.Errorf("after 30 s with unaffected clients: rate %g, want unlimited", rate)
		}
	})
}

func TestReserveBulk_SpacesAndBoundsDelays(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		for i, want := range []time.Duration{0, time.Second, 2 * time.Second, 2 * time.Second} {
			if got := env.ReserveBulk(mib, mib, 2*time.Second); got != want {
				t.Errorf("operation %d waits %v, want %v", i, got, want)
			}
		}
		if got := env.ReserveBulk(mib, UnlimitedBulkRate, time.Hour); got != 0 || env.Stats().BulkDelay != 5*time.Second {
			t.Errorf("without a limit: delay %v, total %v; want 0 and 5s", got, env.Stats().BulkDelay)
		}
	})
}
