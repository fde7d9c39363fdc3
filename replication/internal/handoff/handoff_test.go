package handoff

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func TestHandoff_DeliversWhenTargetReturns(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[0])
		env.storeHint(k, "v", 1, 2, p[0])
		time.Sleep(time.Hour) // let the interval back off to its maximum
		env.setDown(false, p[0])
		env.handoff.Kick()
		env.handoff.Kick() // repeated kicks are coalesced
		before := time.Now()
		synctest.Wait()
		if env.readHint(k) != nil || time.Since(before) > 0 {
			t.Error("hint was not delivered immediately")
		}
	})
}

func TestHandoff_EstimatesRemainingTime(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		gate := make(chan struct{})
		_, p := env.findKey(0, false)
		env.blockUntil(p[0], gate)
		const delivered = 19
		for i := range delivered + 1 {
			k, to := env.findKey(i, false)
			env.storeHint(k, "v", 1, 2, to[slices.IndexFunc(to, func(id ring.NodeID) bool { return (id == p[0]) == (i == 0) })])
		}
		if left := env.handoff.EstimateRemaining(1); left != 0 {
			t.Errorf("estimate before the pass = %s, want 0", left)
		}
		env.handoff.Kick()
		synctest.Wait()
		time.Sleep(time.Second)
		if left := env.handoff.EstimateRemaining(3 * delivered); left.Round(time.Millisecond) != 3*time.Second {
			t.Errorf("%d hints were delivered in 1s; estimate for three times as many = %s, want 3s", delivered, left)
		}
		close(gate)
		time.Sleep(passDelay)
		if left := env.handoff.EstimateRemaining(1); left != 0 {
			t.Errorf("estimate after the pass = %s, want 0", left)
		}
	})
}

func TestHandoff_BoundsInFlightCount(t *testing.T) {
	runTest(t, Options{MaxInFlight: 4}, func(t *testing.T, env *testEnv) {
		gates := make(chan struct{})
		value := strings.Repeat("v", maxBatchBytes) // so that each hint is a delivery of its own
		for i := range 40 {
			k, p := env.findKey(i, false)
			env.blockUntil(p[0], gates)
			env.storeHint(k, value, 1, 2, p[0])
		}
		env.handoff.Kick()
		synctest.Wait()
		if env.maxInFlight != 4 {
			t.Errorf("%d concurrent deliveries, want 4", env.maxInFlight)
		}
		close(gates)
		time.Sleep(passDelay)
		if left := env.Store.Hints.Stats().Count; left != 0 || env.maxInFlight > 4 {
			t.Errorf("%d hints remain, %d concurrent deliveries; want 0 and at most 4", left, env.maxInFlight)
		}
	})
}

// Objects in flight occupy memory, so fewer large hints are delivered concurrently.
func TestHandoff_BoundsInFlightBytes(t *testing.T) {
	must.SkipUnlessLong(t)
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		gates := make(chan struct{})
		large := strings.Repeat("v", maxInFlightBytes/4)
		for i := range 6 {
			k, p := env.findKey(i, false)
			env.blockUntil(p[0], gates)
			env.storeHint(k, large, 1, 2, p[0])
		}
		env.handoff.Kick()
		synctest.Wait()
		if env.maxInFlight != 3 { // each object is slightly over a quarter of the limit
			t.Errorf("%d concurrent deliveries of %d bytes, want 3", env.maxInFlight, len(large))
		}
		close(gates)
		time.Sleep(passDelay)
		if left := env.Store.Hints.Count(); left != 0 {
			t.Errorf("%d hints remain", left)
		}
	})
}

func TestHandoff_IdlePassesBackOff(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		for i := range 5 {
			k, p := env.findKey(i, false)
			env.setDown(true, p[0])
			env.storeHint(k, "v", 1, 2, p[0])
			env.setDown(true, p...)
		}
		env.mu.Lock()
		env.upDelay, env.upCalls = time.Second, 0 // make passes slow, as if there were many hints
		env.mu.Unlock()
		time.Sleep(time.Hour)
		env.mu.Lock()
		spent := time.Duration(env.upCalls) * env.upDelay
		env.upDelay = 0
		env.mu.Unlock()
		if spent == 0 || spent > time.Hour/idlePassFactor {
			t.Errorf("idle passes ran for %v in an hour, want at most a tenth", spent)
		}
	})
}

func TestHandoff_ChargesBudget(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		env.BudgetBlocked.Store(true)
		k, p := env.findKey(0, false)
		env.storeHint(k, strings.Repeat("v", 5000), 1, 2, p[0], p[1])
		env.handoff.Kick()
		time.Sleep(time.Minute)
		if got := env.sentTo(p[0]); len(got) != 0 || env.BytesCharged.Load() != 0 {
			t.Errorf("%d deliveries and %d bytes charged while the budget was blocked", len(got), env.BytesCharged.Load())
		}
		env.BudgetBlocked.Store(false)
		time.Sleep(passDelay)
		if paid := env.BytesCharged.Load(); env.readHint(k) != nil || paid < 10_000 || paid > 11_000 {
			t.Errorf("hint = %+v, %d bytes charged; want it deleted and two copies of 5,000 bytes charged", env.readHint(k), paid)
		}
	})
}

func TestHandoff_UnresponsiveTargetDoesNotBlockOthers(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.blockUntil(p[0], make(chan struct{})) // never responds
		env.storeHint(k, "v", 1, 2, p[0], p[1])
		env.handoff.Kick()
		time.Sleep(2 * baseDeliveryTimeout)
		if h := env.readHint(k); len(env.sentTo(p[1])) != 1 || slices.Contains(h.Noted, p[0]) || !slices.Contains(h.Noted, p[1]) {
			t.Errorf("second target received %q, hint = %+v; want one delivery and its ack", env.sentTo(p[1]), h)
		}
	})
}

func TestHandoff_CloseCancelsDeliveries(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.blockUntil(p[0], make(chan struct{}))
		env.storeHint(k, "v", 1, 2, p[0])
		env.handoff.Kick()
		synctest.Wait()
		before := time.Now()
		env.handoff.Close()
		if time.Since(before) > 0 || env.readHint(k) == nil {
			t.Errorf("Close took %v, hint = %+v; want no delay and the hint kept", time.Since(before), env.readHint(k))
		}
	})
}
