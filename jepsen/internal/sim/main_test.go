package sim

import (
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// TestMain tunes the runtime for simulations. Their goroutines mostly wait for each other, so a second CPU doubles the
// CPU time in wakeups for almost no speedup; extra CPUs are better spent on more processes.
func TestMain(m *testing.M) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	must.RaiseGOGC()
	os.Exit(m.Run())
}

// coverage collects the events of a test's simulation runs, and checks that the required ones occur.
type coverage struct {
	Sometimes
	required []string
}

func requireEvents(events ...string) *coverage { return &coverage{required: events} }

// overSeeds is like seeds.Over, but adds seeds while a required event is missing, and fails the test if one never
// occurs. Runs with a single seed or at the default level are exempt, because they have too few seeds for all events.
func (c *coverage) overSeeds(t *testing.T, budget time.Duration, minSeeds uint64, try func(t *testing.T, seed uint64)) {
	t.Helper()
	seeds.OverUntil(t, budget, minSeeds, func() bool { return len(c.Missing(c.required...)) == 0 }, try)
	t.Log(c.Counts())
	if _, alone := seeds.Single(); alone || !must.IsLong(t) {
		return
	}
	if missing := c.Missing(c.required...); len(missing) > 0 {
		t.Errorf("events never occurred: %q", missing)
	}
}
