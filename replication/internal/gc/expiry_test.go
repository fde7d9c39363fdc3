package gc

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/ring"
)

// A value may be collected only after the clock has shown it as expired for a full period.
func TestExpiryHorizon_NeedsFullGracePeriod(t *testing.T) {
	const year = 365 * 24
	for name, tc := range map[string]struct {
		clock []int64 // hourly readings, in hours; the grace period is 3
		want  int64   // the final horizon
	}{
		"first reading":                     {[]int64{100}, 0},
		"less than a period":                {[]int64{100, 101, 102}, 0},
		"one period":                        {[]int64{100, 101, 102, 103}, 100},
		"two periods":                       {[]int64{100, 101, 102, 103, 104, 105, 106}, 103},
		"clock ahead at startup":            {[]int64{year, 101, 102, 103}, 101},
		"clock ahead at end of period":      {[]int64{100, 101, 102, year}, 100},
		"clock ahead across two periods":    {[]int64{100, 101, 102, year, year, 105, 106}, 105},
		"clock ahead for a full period":     {[]int64{year, year, year, year, 104}, 104},
		"clock corrected, then ahead again": {[]int64{year, year, year, year, 104, year}, 104},
		"clock briefly behind":              {[]int64{100, 1, 102, 103}, 1},
	} {
		var e expiryHorizon
		for i, now := range tc.clock {
			ran := time.Hour
			if i == 0 {
				ran = 0
			}
			e.observe(now, ran, 3*time.Hour)
		}
		if e.Before != tc.want {
			t.Errorf("%s: horizon = %d, want %d: %+v", name, e.Before, tc.want, e)
		}
	}
}

// Uptime accumulates across restarts, so a node that is never up for a full grace period still collects expired values.
func TestExpiryHorizon_SurvivesRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.Install(c.Next(func(d *ring.State) { d.Settings.GraceMillis = (4 * time.Minute).Milliseconds() }))
		k := c.defaultKey()
		k.storeOnReplicas(t, expiringObject(time.Minute))
		leader, ran := k.replicas[0], 0
		for ; leader.hasKey(t, k) && ran < 24; ran++ {
			leader.restart()
			_ = leader.runPass()
			time.Sleep(time.Minute)
			_ = leader.runPass()
			time.Sleep(10 * time.Minute) // downtime
		}
		if ran < 4 || ran > 9 {
			t.Errorf("collected after %d minutes of uptime, want 4 to 9", ran)
		}
	})
}

// A new store continues the most advanced count of the other members, so that it need not run for a grace period itself.
func TestExpiryHorizon_NewStoreContinuesCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace = time.Hour
		c := newCluster(t)
		c.Install(c.Next(func(d *ring.State) { d.Settings.GraceMillis = grace.Milliseconds() }))
		k := c.defaultKey()
		k.storeOnReplicas(t, expiringObject(time.Minute))

		// One member has seen the value expired for a whole period, and another has only begun to count.
		k.replicas[1].updateHorizon(grace)
		time.Sleep(2 * time.Minute)
		k.replicas[2].horizonUpdated = time.Now()
		k.replicas[2].updateHorizon(grace)
		time.Sleep(grace)
		k.replicas[2].updateHorizon(grace)

		leader := k.replicas[0]
		if err := leader.runPass(); err != nil || leader.hasKey(t, k) {
			t.Errorf("the new leader has not collected the value: %v, with the horizon %+v", err, leader.horizon)
		}
	})
}

// A value is not collected while the leader's clock is a year ahead and the other replicas' clocks are correct.
func TestExpiry_NeedsAllReplicaClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		k := c.defaultKey()
		k.storeOnReplicas(t, expiringObject(time.Hour))
		leader := k.replicas[0]
		leader.clockOffset.Store((365 * 24 * time.Hour).Milliseconds())
		passes := func() {
			for range 5 {
				_ = leader.runPass()
				time.Sleep(time.Minute)
			}
		}
		passes()
		if !leader.hasKey(t, k) {
			t.Fatal("collected a value that is live by two of three clocks")
		}
		time.Sleep(time.Hour)
		passes()
		if leader.hasKey(t, k) {
			t.Errorf("value has expired by all clocks but was not collected: %q", leader.Report().Blockers)
		}
	})
}
