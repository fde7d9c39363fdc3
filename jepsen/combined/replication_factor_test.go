package combined

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// resizing is the name of the layout change that sets the replication factor.
const resizing = "replication factor"

// The replication factor changes repeatedly, with any features and faults. TestSimulation_Combined draws such changes
// among all others.
func TestSimulation_ReplicationFactor(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := preset{withLateChange: false}
	for _, f := range faultKinds() {
		if f.isChange && !f.losesDisk {
			forced[f.name] = f.name == resizing
		}
	}
	seeds.Over(t, 0, 1, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}

// resize changes the replication factor. It adds the members that this needs, and sometimes removes one.
func (p *planner) resize(in incident) {
	factors := slices.DeleteFunc([]int{1, 1, 2, 3, 3, 4, 5, 5}, func(n int) bool { return n == p.replicas })
	replicas := draw.Pick(p.r, factors...)
	joining := max(0, replicas-len(p.members))
	if p.named+joining > maxNodes {
		return
	}

	step := sim.Step{Do: sim.ChangeMembers, Replicas: replicas, Joining: p.newNodes(joining)}
	if len(p.members) > replicas && p.r.IntN(4) == 0 {
		step.Leaving = without(p.shuffledMembers(), in.victim)[:1]
	}
	if p.r.IntN(3) == 0 && !p.lostDisk {
		step.Interruption = draw.Pick(p.r, sim.InterruptPause, sim.InterruptRevert, sim.InterruptRevert)
	}

	p.members = append(without(p.members, step.Leaving...), step.Joining...)
	p.replicas = replicas
	p.wasSmall = true
	p.add(in.from, step)
}
