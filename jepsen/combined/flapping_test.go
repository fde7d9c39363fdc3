package combined

import (
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

// A request is retried or fails over mostly in the moments before a fault is detected. An ordinary plan has four such
// moments, so some seeds have dozens of short faults instead.

const (
	// withFlapping selects such a plan. It is not drawn like other traits, because it changes their chances.
	withFlapping   = "flapping"
	flappingChance = 0.33

	// withKeyIsolation replaces the short faults of such a plan by one long sim.FaultKeyIsolation.
	withKeyIsolation = "key isolation"
	// keyIsolationLength is how long sequences start under that fault. It lasts until they have completed.
	keyIsolationLength = 25 * time.Second
	// keyIsolationBursts yields about a thousand keys, which double the cost of a seed.
	keyIsolationBursts = 120

	// sequenceLead is how long before a fault sequences start, so that it can strike any of their steps.
	sequenceLead = 12 * time.Millisecond
	// reorderLength is how long messages are reordered at a time. Sequences start throughout.
	reorderLength = 2500 * time.Millisecond
)

// flappingChances favors what causes retries, at the expense of what the allowances excuse and what is slow with many keys.
var flappingChances = map[string]float64{
	features.Sequences: 1, features.WithFavorites: 1, features.WithHTTP: 1, features.WithProxy: 0.9, features.Races: 0.6,
	features.OverlappingWrites: 0.6, features.RenewedUpdates: 0.2,
	features.WithWeakQuorums: 0.5, features.WithStrict: 0.65, withKeyIsolation: 0.65, "reorder": 0.6, "new bucket": 0.6,
	"split": 0.9, "redis": 0.8, "hashes": 0.7, "documents": 0.7, "reset": 0.6, "slow": 0.5, "oneway": 0.7, "stall": 0.4, longStall: 0.4,

	features.WithTTLs: 0.15, features.WithDefaultTTL: 0, features.WithLinearizable: 0.1, features.WithLargeValues: 0,
	"clock": 0, allClocks: 0.25, "kill": 0.15, "power": 0.1, "bucket drops": 0, "setting changes": 0,
	"hot keys": 0.1, "batches": 0.15, "pipelines": 0.15, "transactions": 0, "scans": 0.05, "range deletes": 0.05, "scripts": 0.1, "updates": 0.2,
	"feeds": 0.05, "backups": 0, "near caches": 0, "locks": 0.1, "quotas": 0, withGC: 0.15, withLateChange: 0,
}

// drawFlapping adds many short faults, and then a few long ones, because the model excuses much from their start.
func (p *planner) drawFlapping(faults []faultKind) {
	if p.Enabled[withKeyIsolation] {
		step := sim.Step{Do: sim.FaultKeyIsolation, Delay: 3200 * time.Millisecond}
		step.KeyPrefixes = []string{features.SequencePrefix, features.RacePrefix}
		p.during(incident{from: 2 * time.Second, to: keyIsolationLength + 6*time.Second}, step, sim.Step{Do: sim.EndHeal})
	} else {
		p.drawShortIncidents(faults)
	}

	p.drawSome(kindsNamed(faults, allClocks), 1, incident{from: runLength - 8*time.Second, to: runLength - 4*time.Second})
	p.drawSome(kindsNamed(faults, longStall), 1, incident{from: runLength - 2*time.Second, victim: draw.Pick(p.r, p.members...)})
}

// drawShortIncidents adds incidents in quick succession, each with a victim of its own.
func (p *planner) drawShortIncidents(faults []faultKind) {
	brief := kindsNamed(faults, "split", "isolation", "oneway", "slow", "reset", "stall", "kill", "power", model.ClientLinkFault)
	for at := 2 * time.Second; at < runLength-3*time.Second; {
		in := incident{from: at, to: at + p.millis(50, draw.Pick(p.r, 400, 1000, 2500)), victim: draw.Pick(p.r, p.members...)}
		if p.Enabled["reorder"] && p.r.IntN(3) > 0 {
			in.to = at + reorderLength
			p.reorder(in)
			at = in.to + p.millis(30, 300)
			continue
		}
		p.drawSome(draw.Pick(p.r, brief, brief, kindsNamed(brief, "split", "isolation")), draw.Pick(p.r, 1, 1, 1, 2), in)

		// A second fault strikes the requests that are failing over from the first.
		if second := in.from + p.millis(30, 200); second < in.to && p.r.IntN(3) == 0 {
			p.drawSome(kindsNamed(brief, "isolation", "oneway", "slow", "reset"), 1, incident{second, in.to, draw.Pick(p.r, p.members...)})
		}
		at = in.to + p.millis(30, 1200)
	}
}

// victimOf returns the node that a step affects most, or nil if there is none.
func (s *simulation) victimOf(step sim.Step) *sim.Node {
	if step.Do == sim.FaultSplit && len(step.Groups[0]) > 0 {
		return s.lab.Node(step.Groups[0][0])
	}
	return s.lab.Node(step.Node + step.From)
}

// startSequences starts sequences that mostly depend on the victim. The layout does not change in such a plan.
func (s *simulation) startSequences(r *rand.Rand, victim *sim.Node, within time.Duration) {
	layout := s.layouts[0]
	s.workload.StartSequences(r, labNode{victim, s.cluster}, within, func(bucket, key string) bool {
		replicas := layout.Replicas[ring.PositionOf(bucket, key).Partition(layout.Partitions)]
		return layout.Nodes[replicas[0]].Name == victim.Name()
	})
}
