package gc

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// A key whose trims fail is reported after a day, or sooner if it is large, and no longer once it has been trimmed.
func TestUntrimmed_Reported(t *testing.T) {
	for actors, delay := range map[int]time.Duration{30: untrimmedReportDelay, 80: largeKeyReportDelay} {
		synctest.Test(t, func(t *testing.T) {
			if delay == untrimmedReportDelay && !must.IsLong(t) { // even an idle store takes seconds for a day
				return
			}

			c := newCluster(t)
			c.Install(c.Next(func(d *ring.State) { d.Settings.GraceMillis = time.Hour.Milliseconds() }))
			k := c.defaultKey()
			leader := k.replicas[0]
			reportAfter := func(d time.Duration) Report {
				time.Sleep(d)
				clear(leader.nextScan)
				must.Do(t, leader.runPass())
				return leader.Report()
			}

			// No repair runs, so the replicas keep differing by one actor.
			grown := *expiringObject(365 * 24 * time.Hour)
			for actor := range actors {
				if actor == actors-1 {
					k.storeOnReplicas(t, new(grown))
				}
				grown.Context = grown.Context.Join(causal.NewContext(0, causal.Dot{Actor: causal.Actor(100 + actor), Counter: 1}))
			}
			leader.storeObject(t, k, &grown, false)

			reportAfter(0)
			if r := reportAfter(delay - time.Minute); r.Untrimmed != 0 || len(r.Blockers) != 0 {
				t.Errorf("%d actors: reported too early: %q", actors, r.Blockers)
			}
			if r := reportAfter(time.Minute); r.Untrimmed != 1 || !strings.Contains(strings.Join(r.Blockers, ""), `bucket "default"`) {
				t.Errorf("%d actors: %d partitions are reported, with %q", actors, r.Untrimmed, r.Blockers)
			}

			k.storeOnReplicas(t, &grown)
			reportAfter(time.Minute)
			if r := reportAfter(time.Minute); r.Trimmed != 1 || r.Untrimmed != 0 {
				t.Errorf("%d actors: after %d trims, %d partitions are reported", actors, r.Trimmed, r.Untrimmed)
			}
		})
	}
}
