package combined

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// This file has the faults that make a request arrive after its client has given up. The proxy of package features adds
// more, for single requests.

const (
	longStall = "long stall"
	allClocks = "all clocks"
)

// cutClientLink holds back the clients' requests to the victim, which TCP delivers once the link has healed. Mostly the
// victim is cut off from the other nodes too, so that it misses the retries.
func (p *planner) cutClientLink(in incident) {
	if p.r.IntN(3) > 0 {
		p.isolate(in)
	}
	p.during(in, sim.Step{Do: sim.FaultOneWay, From: clientHost, To: in.victim}, sim.Step{Do: sim.EndHeal})
}

// stallLong stalls the victim for longer than any timeout. That may outlast the load, so it strikes only in its second half.
func (p *planner) stallLong(in incident) {
	if in.from > runLength/2 {
		in.to = in.from + draw.Pick(p.r, 6*time.Second, time.Minute) // after a minute, most connections have been closed
		p.add(in.from, sim.Step{Do: sim.FaultStall, Node: in.victim, Delay: in.to - in.from})
		p.add(max(in.to, runLength), sim.Step{Do: sim.EndHeal}) // so that the plan lasts until the stall has ended
	}
}

// stepAllClocks steps every clock at once and later back, as a wrong time server does. The cluster time follows.
func (p *planner) stepAllClocks(in incident) {
	if in.from < p.clockRightAt {
		return
	}
	p.clockRightAt = in.to + 20*time.Second

	offset := draw.Pick(p.r, 2*time.Second, 37*time.Second, -37*time.Second)
	p.during(in, sim.Step{Do: sim.FaultClock, Offset: offset}, sim.Step{Do: sim.FaultClock})
}

// expandClockSteps repeats the steps of stepAllClocks for each node, once all nodes are known.
func (p *planner) expandClockSteps() {
	var plan sim.Plan
	for _, step := range p.plan {
		if step.Do != sim.FaultClock || step.Node != "" {
			plan = append(plan, step)
			continue
		}
		for i := range p.named {
			step.Node = nodeName(i + 1)
			plan = append(plan, step)
		}
	}
	p.plan = plan
}

// describeFaults adds to the lab's faults what only the simulation knows about them.
func (s *simulation) describeFaults(faults []evidence.Fault) []evidence.Fault {
	for i, f := range faults {
		switch {
		case slices.Contains(f.Nodes, clientHost):
			faults[i].Kind, faults[i].Nodes = model.ClientLinkFault, without(f.Nodes, clientHost)
		case f.Kind == string(sim.FaultRestore):
			faults[i].To = cmp.Or(s.convergedAt, s.Now()) // only then is the disk known to be repaired
		}
	}
	return slices.Concat(faults, s.changes, s.expulsions)
}
