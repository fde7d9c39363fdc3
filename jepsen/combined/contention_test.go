package combined

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// This file has the presets that concentrate on one mechanism, under plans of their own.

// drawFocusedConfig draws a run that has only the given features and traits, and no faults.
func drawFocusedConfig(seed uint64, nodes int, names ...string) config {
	forced := only()
	for _, f := range faultKinds() {
		forced[f.name] = false
	}
	for trait := range traitChances {
		forced[trait] = false
	}
	for _, name := range append(names, withoutBursts) {
		forced[name] = true
	}
	return drawShapedConfig(seed, shape{nodes: nodes, replicas: 3}, forced)
}

// newPlanner returns a planner that adds to the plan of c, in any order of time.
func newPlanner(c *config) *planner {
	p := &planner{config: c, r: draw.NewRand(c.Seed, "focused plan")}
	p.members = p.newNodes(c.options.Nodes)
	return p
}

func (p *planner) millis(low, high int) time.Duration {
	return draw.Between(p.r, time.Duration(low)*time.Millisecond, time.Duration(high)*time.Millisecond)
}

// flapLinks cuts links in turn, for too short a time to be detected, which often gives a key two coordinators.
func (p *planner) flapLinks(in incident) {
	for at := in.from; at < in.to; {
		period := incident{from: at, to: at + p.millis(100, 1500)}
		p.add(at, sim.Step{Do: sim.FaultStall, Node: draw.Pick(p.r, p.members...), Delay: p.millis(0, 1000)})
		for range 1 + p.r.IntN(len(p.members)-1) {
			p.cutOneLink(period)
		}
		p.add(period.to, sim.Step{Do: sim.FaultReset, Node: draw.Pick(p.r, p.members...)})
		at = period.to
	}
}

func (p *planner) cutOneLink(in incident) {
	pair := p.shuffledMembers()
	p.during(in, sim.Step{Do: sim.FaultOneWay, From: pair[0], To: pair[1]}, sim.Step{Do: sim.EndHeal})
	if p.r.IntN(3) > 0 {
		p.add(in.from, sim.Step{Do: sim.FaultOneWay, From: pair[1], To: pair[0]})
	}
}

// starve stalls some nodes for half of the time.
func (p *planner) starve(in incident) {
	for _, name := range p.members[:1+p.r.IntN(len(p.members))] {
		for at := in.from; at < in.to; at += p.millis(1, 250) {
			delay := p.millis(1, 250)
			p.add(at, sim.Step{Do: sim.FaultStall, Node: name, Delay: delay})
			at += delay
		}
	}
}

// spreadOut gives all links round trips of 80 to 220 ms.
func (p *planner) spreadOut(in incident) {
	for _, name := range p.members {
		p.during(in, sim.Step{Do: sim.FaultSlow, Node: name, Delay: p.millis(40, 110)}, sim.Step{Do: sim.EndHeal})
	}
}

func delaySyncs(lowMillis, highMillis int) func(*planner, incident) {
	return func(p *planner, in incident) {
		p.during(in, sim.Step{Do: sim.FaultSlowDisk, Node: in.victim, Delay: p.millis(lowMillis, highMillis)}, sim.Step{Do: sim.FaultSlowDisk, Node: in.victim})
	}
}

// drawClockPlan draws the lab's basic faults, while one clock at a time is wrong by up to five minutes.
func drawClockPlan(c config) sim.Plan {
	nodes := newPlanner(&c).members
	return sim.Draw(c.Seed, nodes, runLength, sim.AllFaults()).With(sim.DrawClocks(c.Seed, nodes, runLength))
}

var lockEvents = []string{"locks: grants", "a lock holder died", "a lock had concurrent claims"}

// Tokens grow and leases do not overlap while keys have two coordinators.
func TestLockSimulation_CutLinks(t *testing.T) {
	checkPreset(t, lockEvents, func(seed uint64) config {
		c := drawFocusedConfig(seed, 5, "locks")
		c.Speedup = 4
		newPlanner(&c).flapLinks(incident{to: runLength})
		c.plan = c.plan.With(nil)
		return c
	})
}

// Contenders and nodes have wrong clocks. Leases may then overlap, but tokens still grow.
func TestLockSimulation_Clocks(t *testing.T) {
	checkPreset(t, slices.Concat(lockEvents, []string{"fault clock"}), func(seed uint64) config {
		c := drawFocusedConfig(seed, 5, "locks", features.WithContenderClocks)
		c.Speedup = 4
		c.plan = drawClockPlan(c)
		return c
	})
}

// Expired values are reclaimed during faults while one clock at a time is ahead. No value is lost before its expiry. The
// other presets cannot show that, because their TTLs end either before the final read or long after any clock error.
func TestSimulation_ReclaimExpired(t *testing.T) {
	checkPreset(t, []string{valuesReclaimed, "progress: renewals ok", "progress: deletes ok", "lost: required"}, func(seed uint64) config {
		c := drawFocusedConfig(seed, 4, "puts", "contexts", "renewals", "deletes", withGC, features.WithMediumTTLs)
		c.plan = drawClockPlan(c)
		for i := range c.plan {
			c.plan[i].Offset = c.plan[i].Offset.Abs()
		}
		return c
	})
}

// raceFaults strike in turn, each at the start of its racePeriod.
var raceFaults = []struct {
	name   string
	minWon float64 // the share of the races that must have a winner
	draw   func(*planner, incident)
}{
	{"no fault", 1, func(*planner, incident) {}},
	{"slow disk", 0.95, delaySyncs(50, 300)},
	{"CPU starvation", 0.95, (*planner).starve},
	{"distance", 0.95, (*planner).spreadOut},
	{"cut link", 0.95, (*planner).cutOneLink},
	{"stalled disk", 0.95, delaySyncs(1500, 8000)},
	{"flapping links", 0.5, (*planner).flapLinks}, // the others rarely give a key two coordinators
}

const (
	raceFaultLength = 3 * time.Second
	racePeriod      = 8 * time.Second // TCP may take as long as an outage to resume
)

// Of the conditional writes on one version, at most one succeeds, and its value is never lost. Most races have a
// winner, and without faults all do.
func TestConditionalWrites_NoDoubleGrant(t *testing.T) {
	must.SkipUnlessLong(t)
	races, won := make([]int, len(raceFaults)), make([]int, len(raceFaults))
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) {
		c := drawFocusedConfig(seed, 3, features.Races, "updates")
		if seed%2 == 0 {
			c = drawFocusedConfig(seed, 5, features.Races, "updates", features.WithStrict)
		}
		c.Length = time.Duration(len(raceFaults)) * racePeriod
		c.options.Detect = time.Second

		p := newPlanner(&c)
		for i, f := range raceFaults {
			from := time.Duration(i) * racePeriod
			f.draw(p, incident{from, from + raceFaultLength, draw.Pick(p.r, p.members...)})
		}
		c.plan = c.plan.With(nil)

		out := runSeed(t, c, (*capture.Log).Save)
		if out.Report.Valid() != checker.Valid {
			t.Errorf("seed %d, %s:\n%v", seed, out.Facts["cluster"], out.Report)
		}
		countRaces(out, races, won)
	})

	for i, f := range raceFaults {
		t.Logf("%s: %d of %d races have a winner", f.name, won[i], races[i])
		if races[i] == 0 || won[i] < int(f.minWon*float64(races[i])) {
			t.Errorf("%s: too few winners; want %.0f%%", f.name, 100*f.minWon)
		}
	}
}

// countRaces adds the races that began during each of raceFaults, and those with a winner.
func countRaces(out evidence.Run, races, won []int) {
	startsAt := out.Faults[0].From - racePeriod
	began, hasWinner := make(map[string]time.Duration), make(map[string]bool)
	for _, op := range out.History.Pairs() {
		if op.Invoke.Writes() && strings.HasPrefix(op.Invoke.Detail, features.Races) {
			race := fmt.Sprint(op.Invoke.Key, op.Invoke.Saw)
			began[race] = cmp.Or(began[race], op.Invoke.T-startsAt)
			hasWinner[race] = hasWinner[race] || op.End.Type == history.OK
		}
	}

	for race, at := range began {
		if i := int(at / racePeriod); i < len(races) && at%racePeriod < raceFaultLength {
			races[i]++
			if hasWinner[race] {
				won[i]++
			}
		}
	}
}
