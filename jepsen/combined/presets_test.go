package combined

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/storage"
)

// This file has the presets that add causal clients; see runCausalClients.

// The events that the presets share. Those about background work are named after its metrics.
const (
	keysCollected   = "henge_reaped_keys_total rose during faults"
	contextsPruned  = "henge_narrowed_contexts_total rose during faults"
	roundsAborted   = "henge_reap_rounds_ended_total rose during faults"
	valuesReclaimed = "henge_expired_values_reclaimed_total rose during faults"
	keysDeleted     = "a delete was acknowledged"
)

// Laws 1 to 4 (durability, convergence, no resurrection, availability) hold on five nodes, with any subset of the basic
// faults.
func TestSimulation_Swarm(t *testing.T) {
	events := []string{
		"a write was acknowledged with a hint", "a write left siblings", "a write that had found nothing left siblings",
		"a write without context was acknowledged", "a write with an ETag was acknowledged", keysDeleted,
		"a read showed siblings", "fault split", "fault kill",
	}
	checkPreset(t, events, func(seed uint64) config {
		return drawCausalConfig(seed, shape{nodes: 5, replicas: 3}, nil, sim.Workload{})
	})
}

// Laws 1 to 4 hold on a side of a network partition that has only fallbacks for a key.
func TestSimulation_FallbacksOnly(t *testing.T) {
	forced := preset{withBadMachine: false}
	for _, name := range basicFaults {
		forced[name] = name == "split"
	}

	events := []string{"a write was acknowledged by fallbacks alone", "a read rested on fallbacks alone"}
	checkPreset(t, events, func(seed uint64) config {
		return drawCausalConfig(seed, shape{nodes: 5, replicas: 3}, forced, sim.Workload{Keys: 16})
	})
}

// Laws 1 to 4 and 6 (safe membership changes) hold while nodes are added, removed and replaced, and some die meanwhile.
// In half of the seeds, keys also expire and are collected, and neither a former owner nor the target of an abandoned
// move may resurrect them. Some seeds have seven members, of which five vote.
func TestSimulation_LayoutChanges(t *testing.T) {
	events := []string{
		"a layout change completed: members", "a layout change completed: swap", "growth", "shrinkage",
		"a layout change was interrupted: pause", "a layout change was interrupted: revert", "a layout change was amended",
		"an expelled node came back and shut down: start", "an expelled node came back and shut down: link",
		"stale: strict reads", keysCollected,
		"a node crashed before it ingested an sstable", "a node crashed after it ingested an sstable",
	}
	checkPreset(t, events, func(seed uint64) config {
		forced := preset{
			"growth": true, "shrinkage": true, "replacement": true, "expulsion": seed%2 == 1,
			withInterruptions: true, withIngestionCrashes: seed%4 != 0,
		}
		clients := sim.Workload{Strict: seed%2 == 0}
		if seed%4 >= 2 {
			forced[withGC] = true
			clients = deletingClients
			clients.Strict = true
		}

		clients.Careful = true
		nodes := draw.Pick(draw.NewRand(seed, "nodes"), 4, 4, 5, 7)
		c := drawCausalConfig(seed, shape{nodes: nodes, replicas: 3}, forced, clients)

		// Take the ways in which an expelled node returns in turn, so that a few seeds cover them.
		for i, step := range c.plan {
			if step.Do == sim.ChangeSwap {
				c.plan[i].Return = []sim.Return{sim.ReturnStart, sim.ReturnLink, ""}[seed/2%3]
			}
		}
		return c
	})
}

// Garbage collection and context pruning run continuously during faults, including the loss of a disk, while clients
// delete and rewrite keys. Laws 1 to 4 hold, and the cluster then becomes quiescent, with no tombstones left.
func TestSimulation_GC(t *testing.T) {
	events := []string{keysCollected, contextsPruned, roundsAborted, keysDeleted, "fault wipe", "fault restore", "a value that expires was acknowledged"}
	checkPreset(t, events, func(seed uint64) config {
		forced := preset{withGC: true, "wipe": seed%3 == 1, "restore": seed%3 == 2}
		clients := deletingClients
		clients.Careful = seed%2 == 0
		clients.Strict = seed%4 == 0 && !forced["restore"] // a rollback suspends law 5
		return drawCausalConfig(seed, shape{nodes: 5, replicas: 3}, forced, clients)
	})
}

// Like TestSimulation_GC, but with more than 3N nodes, so that each GC round omits some members. Odd seeds roll back a
// disk, and even seeds change the layout, and with it the preference lists. The values are large enough to be reclaimed
// when they expire.
func TestSimulation_LimitedFallbacks(t *testing.T) {
	events := []string{keysCollected, roundsAborted, valuesReclaimed, keysDeleted, "fault restore", "a layout change completed: members"}
	checkPreset(t, events, func(seed uint64) config {
		forced := preset{withGC: true, "restore": seed%2 == 1, "replacement": seed%2 == 0, "shrinkage": seed%2 == 0}
		clients := deletingClients
		clients.Careful, clients.Size = true, storage.MinReclaimBytes
		return drawCausalConfig(seed, shape{nodes: 8, replicas: 2}, forced, clients)
	})
}

// deletingClients leave each key alone for long enough that its tombstone is collected.
var deletingClients = sim.Workload{Clients: 5, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true}

// basicFaults are those that a preset with causal clients may draw without listing them.
var basicFaults = []string{"split", "isolation", "oneway", "slow", "reset", "kill", "power", "clock"}

// drawCausalConfig draws a run with causal clients, the operations on plain keys, and whatever forced adds.
func drawCausalConfig(seed uint64, cluster shape, forced preset, clients sim.Workload) config {
	all := only("puts", "gets", "contexts", "deletes")
	for _, f := range faultKinds() {
		if !slices.Contains(basicFaults, f.name) {
			all[f.name] = false
		}
	}

	// In particular, leave out the model's TTLs: a value with LongTTL is pending work, which rules out quiescence.
	for trait := range traitChances {
		if trait != features.WithStrict && trait != withBadMachine {
			all[trait] = false
		}
	}
	maps.Copy(all, forced)

	c := drawShapedConfig(seed, cluster, all)
	c.causal = &clients

	// Two nodes that reach only each other judge expiry by the earlier of their clocks. If none is behind, a read of an
	// expired value is always a bug.
	if clients.Mortal {
		for i := range c.plan {
			c.plan[i].Offset = c.plan[i].Offset.Abs()
		}
	}
	return c
}

// checkPreset checks one seed, or with HENGE_LONG as many as it takes for all the given events to occur, because a run
// that never reaches the situation under test passes vacuously.
func checkPreset(t *testing.T, events []string, drawSeed func(seed uint64) config) {
	t.Helper()
	must.SkipUnlessLong(t)
	_, isSingleSeed := seeds.Single()
	if drawSeed(1).causal != nil {
		events = append(events, "available: causal judged")
	}
	if isSingleSeed || !must.IsLong(t) {
		events = nil
	}

	var seen sim.Sometimes
	seeds.OverUntil(t, 0, 1, func() bool { return len(seen.Missing(events...)) == 0 }, func(t *testing.T, seed uint64) {
		c := drawSeed(seed)
		c.plan = capture.PlanOrOverride(t, c.plan)
		out := runSeed(t, c, (*capture.Log).Save)
		if out.Report.Valid() != checker.Valid {
			t.Errorf("seed %d, %s:\n%v", seed, out.Facts["cluster"], out.Report)
		}

		seen.Add(out.Events)
		for _, f := range out.Faults {
			seen.Saw(f.Kind)
		}
		for _, result := range out.Report {
			for name, count := range result.Stats {
				seen.SawIf(count > 0, result.Checker+": "+name)
			}
		}
	})

	for _, event := range events {
		t.Logf("%d times: %s", seen.Counts()[event], event)
	}
	if missing := seen.Missing(events...); len(missing) > 0 {
		t.Errorf("events never occurred: %q", missing)
	}
}
