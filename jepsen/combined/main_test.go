package combined

import (
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// TestMain uses one CPU, because a simulation's goroutines mostly wait for each other.
func TestMain(m *testing.M) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	must.RaiseGOGC()
	os.Exit(m.Run())
}

// Every guarantee of the manual holds for any combination of features, settings and faults.
func TestSimulation_Combined(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 0, 3, func(t *testing.T, seed uint64) { checkSeed(t, seed, nil) })
}

// Documents are updated through all nodes, with retries, during faults, layout changes and garbage collection.
func TestSimulation_Documents(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, only("documents")) })
}

// Documents that have one client each behave as on a single server, also after quiet periods.
func TestSimulation_SequentialDocuments(t *testing.T) {
	forced := only(features.SequentialDocuments)
	forced[features.WithQuietPeriods] = true
	checkPreset(t, []string{"sequential: reads", wroteAfterQuiet, features.UndoSaved}, func(seed uint64) config { return drawConfig(seed, forced) })
}

// Puts are sent just after network partitions that strike during layout changes, and must succeed on any side with
// enough nodes. This preset also runs at the default level.
func TestSimulation_Partitions(t *testing.T) {
	forced := only("puts")
	for _, f := range faultKinds() {
		forced[f.name] = f.isChange || f.name == "split"
	}
	for _, trait := range []string{features.WithStrict, features.WithWeakQuorums, withLateChange, features.WithLargeValues, features.WithLinearizable, features.WithHTTP} {
		forced[trait] = false
	}
	seeds.Over(t, 0, 1, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}

// Locks are contended, and ranges scanned, during faults, layout changes and garbage collection.
func TestSimulation_LocksAndScans(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 0, 1, func(t *testing.T, seed uint64) { checkSeed(t, seed, only("locks", "scans", "puts", "deletes")) })
}

// Batches, pipelines, MSET and MGET run as units, during faults, layout changes and garbage collection.
func TestSimulation_Units(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := only("batches", "pipelines", "redis", "gets")
	forced[features.WithLinearizable] = false
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}

// Linearizable buckets, with any of the other features.
func TestSimulation_Linearizable(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := preset{features.WithLinearizable: true, "conditions": true, "counters": true, "redis": true}
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}

// Writes of every kind are retried, delayed and replayed between their clients and the nodes.
func TestSimulation_Retries(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, preset{withFlapping: true}) })
}

// only returns the preset with just the given features.
func only(names ...string) preset {
	forced := make(preset)
	for _, f := range features.All() {
		forced[f.Name] = slices.Contains(names, f.Name)
	}
	return forced
}

func checkSeed(t *testing.T, seed uint64, forced preset) {
	t.Helper()
	c := drawConfig(seed, forced)
	switch {
	case forced == nil && hasRollouts(seed):
		c = drawRolloutConfig(seed)
	case forced == nil && hasRenewalSplits(seed):
		c = drawRenewalConfig(seed)
	}
	c.plan = capture.PlanOrOverride(t, c.plan)

	if out := runSeed(t, c, (*capture.Log).Save); out.Report.Valid() != checker.Valid {
		t.Errorf("seed %d, %s:\n%v", seed, out.Facts["cluster"], out.Report)
	}
}

// runSeed simulates a configuration. It passes the results to save, unless that is nil.
func runSeed(t *testing.T, c config, save func(*capture.Log, *testing.T, evidence.Run)) (out evidence.Run) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, c.Seed) // lock holders and backups draw their IDs from crypto/rand

	var log capture.Log
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var err error
		if out, err = simulate(t.Context(), c, dir, log.Logger()); err != nil {
			t.Fatalf("seed %d: %v", c.Seed, err)
		}

		// Save inside the bubble, because it panics if a goroutine is left.
		if save != nil {
			save(&log, t, out)
		}
	})
	return out
}
