package combined

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// faultKind is a fault or a layout change that a plan may contain.
type faultKind struct {
	name   string
	chance float64 // the share of the seeds that may use it
	// draw adds the fault to the plan, or does nothing if the cluster cannot tolerate it.
	draw      func(*planner, incident)
	isChange  bool
	losesDisk bool // possible only before the first layout change
}

func faultKinds() []faultKind {
	return []faultKind{
		{name: "split", chance: 0.7, draw: (*planner).split},
		{name: "isolation", chance: 0.8, draw: (*planner).isolate},
		{name: "oneway", chance: 0.4, draw: (*planner).cutLinks},
		{name: "slow", chance: 0.25, draw: (*planner).slowLinks},
		{name: "reorder", chance: 0.25, draw: (*planner).reorder},
		{name: "reset", chance: 0.25, draw: (*planner).reset},
		{name: "kill", chance: 0.3, draw: (*planner).kill},
		{name: "power", chance: 0.3, draw: (*planner).powerOff},
		{name: "zone loss", chance: 0.2, draw: (*planner).loseZone},
		{name: "stall", chance: 0.25, draw: (*planner).stall},
		{name: "slowdisk", chance: 0.25, draw: (*planner).slowDisk},
		{name: "full", chance: 0.25, draw: (*planner).fillDisk},
		{name: "clock", chance: 0.65, draw: (*planner).stepClock},
		{name: model.ClientLinkFault, chance: 0.4, draw: (*planner).cutClientLink},
		{name: longStall, chance: 0.3, draw: (*planner).stallLong},
		{name: allClocks, chance: 0.6, draw: (*planner).stepAllClocks},
		{name: "wipe", chance: 0.14, draw: (*planner).wipeDisk, losesDisk: true},
		{name: "restore", chance: 0.14, draw: (*planner).rollBackDisk, losesDisk: true},
		{name: "growth", chance: 0.5, draw: (*planner).grow, isChange: true},
		{name: "shrinkage", chance: 0.6, draw: (*planner).shrink, isChange: true},
		{name: "replacement", chance: 0.4, draw: (*planner).replaceOne, isChange: true},
		{name: "replacement of many", chance: 0.75, draw: (*planner).replaceMany, isChange: true},
		{name: resizing, chance: 0.5, draw: (*planner).resize, isChange: true},
		{name: "expulsion", chance: 0.26, draw: (*planner).expel, isChange: true, losesDisk: true},
	}
}

type drawnFault struct {
	name string
	from time.Duration // relative to the start of the plan
}

// incident is a period in which one or more faults strike the same node.
type incident struct {
	from, to time.Duration
	victim   string
}

// planner draws a plan. It tracks the members that the cluster will have if no layout change is reverted.
type planner struct {
	*config
	r        *rand.Rand
	members  []string
	replicas int
	named    int // the number of nodes that the plan has used

	lostDisk     bool          // at most one disk is lost, because one of two acknowledging replicas must survive
	isFixed      bool          // no further layout change is possible
	wasSmall     bool          // writes may have had only one copy, or a change may have been reverted
	clockRightAt time.Duration // from then on, no node remembers a wrong clock
}

func (c *config) drawPlan(r *rand.Rand) {
	p := &planner{config: c, r: r, replicas: c.options.Replicas}
	p.members = p.newNodes(c.options.Nodes)

	var faults, changes []faultKind
	for _, k := range faultKinds() {
		switch {
		case c.Enabled[k.name] && k.isChange:
			changes = append(changes, k)
		case c.Enabled[k.name]:
			faults = append(faults, k)
		}
	}

	switch {
	case c.Enabled[withFlapping]:
		p.drawFlapping(faults)
	case c.Enabled[withRollouts]:
		p.drawRollouts(faults, changes)
	default:
		p.drawIncidents(faults, changes)
	}

	if c.Enabled[withAutoManage] {
		p.loseMachine()
	}
	if c.Enabled[withLastingFaults] {
		p.healOneQuorum()
	}

	c.options.Spares = p.named - c.options.Nodes
	c.plan = c.plan.With(nil)

	p.expandClockSteps()

	// The nodes that join later are not known when a split is drawn, so assign them to its sides now.
	for _, s := range c.plan {
		for i := 1; s.Do == sim.FaultSplit && i <= p.named; i++ {
			if name := nodeName(i); !slices.Contains(slices.Concat(s.Groups...), name) {
				side := r.IntN(2)
				if len(s.Groups[0]) == 1 {
					side = 1
				}
				s.Groups[side] = append(s.Groups[side], name)
			}
		}
	}

	// A cluster can be too small to have two sides.
	c.plan = slices.DeleteFunc(c.plan, func(s sim.Step) bool { return s.Do == sim.FaultSplit && len(s.Groups[1]) == 0 })
}

// drawIncidents adds a series of incidents. Layout changes begin near an incident, because they take only seconds.
func (p *planner) drawIncidents(faults, changes []faultKind) {
	// Often leave all spares to the late change.
	if p.Enabled[withLateChange] && p.r.IntN(3) > 0 {
		changes = nil
	}

	// A bad machine suffers most incidents, and its clock may be wrong from the start.
	badMachine := draw.Pick(p.r, p.members...)
	if p.Enabled[withBadMachine] && p.Enabled["clock"] {
		p.stepClock(incident{time.Second, runLength, badMachine})
	}

	// The run begins without faults, because some guarantees hold only then.
	for at := draw.Between(p.r, 3*time.Second, 9*time.Second); at < runLength-2*time.Second; {
		length := draw.Pick(p.r, draw.Between(p.r, 100*time.Millisecond, time.Second), draw.Between(p.r, time.Second, 5*time.Second), draw.Between(p.r, 5*time.Second, 15*time.Second), draw.Between(p.r, 8*time.Second, 15*time.Second))
		in := incident{from: at, to: min(at+length, runLength), victim: draw.Pick(p.r, p.members...)}
		if p.Enabled[withBadMachine] && slices.Contains(p.members, badMachine) {
			in.victim = badMachine
		}
		p.wasSmall = p.wasSmall || !p.hasSecondCopy()
		at = p.drawIncident(in, faults, changes) + draw.Between(p.r, 1600*time.Millisecond, 5*time.Second)
	}

	if p.Enabled[withLateChange] && !p.isFixed {
		late := incident{from: runLength + draw.Between(p.r, time.Second, 2*time.Second)} // see simulation.awaitCollection
		draw.Pick(p.r, p.replaceAll, p.replaceAll, p.grow)(late)
	}
}

// minRebalanceTime is about how long a cluster takes to declare a node down and move its partitions without it.
const minRebalanceTime = 9 * time.Second

// drawIncident adds the faults of an incident, mostly with a layout change, and returns when it ends.
func (p *planner) drawIncident(in incident, faults, changes []faultKind) time.Duration {
	hasChange := len(changes) > 0 && p.r.IntN(4) > 0
	changeDelay := draw.Pick(p.r, draw.Between(p.r, -time.Second, 0), draw.Between(p.r, 0, time.Second), draw.Between(p.r, 0, time.Second))
	count := draw.Pick(p.r, 1, 1, 1, 2, 3) // mostly one fault, because a crash hides the effects of the others

	// Most incidents of a cluster that manages itself are long enough for it to expel the victim.
	if p.Enabled[withAutoManage] && p.r.IntN(4) > 0 {
		in.to = min(max(in.to, in.from+2*p.options.Detect+2*removeAfter), runLength)
	}

	// A cluster with fewer nodes than replicas grows first, because only then do the sizes of its quorums change.
	growth := kindsNamed(changes, "growth")
	isGrowing := len(growth) > 0 && len(p.members) < p.replicas
	if isGrowing {
		changes = growth
	}

	// Most other changes happen entirely while the victim is isolated. It then keeps acting on replica sets that
	// no longer exist, and returns with state that none of the new replicas has seen.
	isolation := kindsNamed(faults, "isolation")
	mayIsolate := hasChange && len(isolation) > 0 && !isGrowing
	if mayIsolate && !p.isFixed && p.r.IntN(3) > 0 {
		faults, changeDelay, count = isolation, changeDelay.Abs(), 1
		in.to = min(max(in.to, in.from+minRebalanceTime), runLength)
		if many := kindsNamed(changes, "replacement of many"); len(many) > 0 && p.r.IntN(4) > 0 {
			changes = many
		}
	}

	for _, name := range p.drawSome(faults, count, in) {
		p.drawnFaults = append(p.drawnFaults, drawnFault{name, in.from})
	}
	if hasChange && !p.isFixed {
		p.drawSome(changes, 1, incident{in.from + changeDelay, in.to, in.victim})
	}
	return in.to
}

func kindsNamed(kinds []faultKind, names ...string) []faultKind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k faultKind) bool { return !slices.Contains(names, k.name) })
}

// drawSome adds up to count of the given kinds to the plan, skipping those that are impossible now, and returns their
// names. It tries those that lose a disk first, because they would otherwise be rare.
func (p *planner) drawSome(kinds []faultKind, count int, in incident) (names []string) {
	var first, others []int
	for _, i := range p.r.Perm(len(kinds)) {
		if kinds[i].losesDisk {
			first = append(first, i)
		} else {
			others = append(others, i)
		}
	}

	for _, i := range append(first, others...) {
		steps := len(p.plan)
		kinds[i].draw(p, in)
		if len(p.plan) > steps {
			names = append(names, kinds[i].name)
		}
		if len(names) == count {
			break
		}
	}
	return names
}

func nodeName(i int) string { return fmt.Sprintf("n%d", i) }

func (p *planner) newNodes(count int) (names []string) {
	for range count {
		p.named++
		names = append(names, nodeName(p.named))
	}
	return names
}

func (p *planner) add(at time.Duration, s sim.Step) {
	s.At = at
	p.plan = append(p.plan, s)
}

// during adds a fault and the step that ends it.
func (p *planner) during(in incident, fault, end sim.Step) {
	p.add(in.from, fault)
	p.add(in.to, end)
}

func (p *planner) shuffledMembers() []string {
	names := slices.Clone(p.members)
	p.r.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

func without(names []string, omit ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(omit, name) })
}

func (p *planner) cutOff(in incident, side ...string) {
	p.during(in, sim.Step{Do: sim.FaultSplit, Groups: [][]string{slices.Clone(side), without(p.members, side...)}}, sim.Step{Do: sim.EndHeal})
}

func (p *planner) split(in incident) {
	others := without(p.shuffledMembers(), in.victim)
	p.cutOff(in, append([]string{in.victim}, others[:max(0, len(p.members)/2-1)]...)...)
}

func (p *planner) isolate(in incident) { p.cutOff(in, in.victim) }

func (p *planner) cutLinks(in incident) {
	others := without(p.shuffledMembers(), in.victim)
	for _, other := range others[:min(len(others), 1+p.r.IntN(2))] {
		cut := draw.Pick(p.r, sim.Step{From: in.victim, To: other}, sim.Step{From: other, To: in.victim})
		cut.Do = sim.FaultOneWay
		p.during(in, cut, sim.Step{Do: sim.EndHeal})
	}
}

func (p *planner) slowLinks(in incident) {
	slow := sim.Step{Do: sim.FaultSlow, Node: in.victim, Delay: draw.Between(p.r, time.Millisecond, 80*time.Millisecond), Loss: draw.PacketLoss(p.r)}
	p.during(in, slow, sim.Step{Do: sim.EndHeal})
}

func (p *planner) reorder(in incident) {
	maxDelay := draw.Pick(p.r, 100*time.Millisecond, 400*time.Millisecond, 800*time.Millisecond, 800*time.Millisecond, 3*time.Second)
	step := sim.Step{Do: sim.FaultReorder, Node: draw.Pick(p.r, "", in.victim, in.victim, in.victim), Delay: maxDelay, Loss: draw.Pick(p.r, 0.02, 0.1, 0.2)}
	step.To = draw.Pick(p.r, "", draw.Pick(p.r, p.members...)) // a second backlogged node, which may be the victim's successor
	p.during(in, step, sim.Step{Do: sim.EndHeal})
}

func (p *planner) reset(in incident) {
	p.add(draw.Pick(p.r, in.from, in.to-1), sim.Step{Do: sim.FaultReset, Node: in.victim})
}

func (p *planner) kill(in incident) {
	p.during(in, sim.Step{Do: sim.FaultKill, Node: in.victim}, sim.Step{Do: sim.EndStart, Node: in.victim})
}

func (p *planner) powerOff(in incident) {
	p.during(in, sim.Step{Do: sim.FaultPower, Node: in.victim}, sim.Step{Do: sim.EndStart, Node: in.victim})
}

// loseZone cuts off all members of one zone, or their power. Without zones, all members lose power.
func (p *planner) loseZone(in incident) {
	zones := max(1, p.options.Zones)
	var lost []string
	for i := 1 + p.r.IntN(zones); i <= p.named; i += zones {
		lost = append(lost, nodeName(i))
	}

	if len(lost) > 0 && zones > 1 && p.r.IntN(2) == 0 {
		p.cutOff(in, lost...)
		return
	}
	if zones == 1 {
		in.to = min(in.to, in.from+time.Second)
	}
	for i, name := range lost {
		p.powerOff(incident{in.from, in.to + time.Duration(i)*time.Millisecond, name})
	}
}

func (p *planner) stall(in incident) {
	p.add(in.from, sim.Step{Do: sim.FaultStall, Node: in.victim, Delay: min(in.to-in.from, 5*time.Second)})
}

func (p *planner) slowDisk(in incident) {
	slow := sim.Step{Do: sim.FaultSlowDisk, Node: in.victim, Delay: draw.Pick(p.r, 20*time.Millisecond, 200*time.Millisecond, model.MaxSyncDelay)}
	p.during(in, slow, sim.Step{Do: sim.FaultSlowDisk, Node: in.victim})
}

// fillDisk fills a disk to one of its watermarks, or so far that writes fail.
func (p *planner) fillDisk(in incident) {
	used := draw.Pick(p.r, 95, 99, 100, 100)
	p.options.DiskBytes = 64 << 20
	p.during(in, sim.Step{Do: sim.FaultFull, Node: in.victim, Used: used}, sim.Step{Do: sim.FaultFull, Node: in.victim})
}

// stepClock makes one clock wrong, mostly by less than the skew that the cluster tolerates.
func (p *planner) stepClock(in incident) {
	if in.from < p.clockRightAt {
		return
	}
	p.clockRightAt = in.to + 20*time.Second

	offset := draw.Pick(p.r, 3*time.Second, -3*time.Second, -50*time.Second, 3*time.Minute, -3*time.Minute)
	if p.r.IntN(4) < 3 {
		offset = 50 * time.Second // the worst case, in which the node's writes are accepted and win
	}
	in.from -= features.BurstLead + time.Millisecond // so that the burst of requests before the incident's other faults sees the wrong clock
	p.during(in, sim.Step{Do: sim.FaultClock, Node: in.victim, Offset: offset}, sim.Step{Do: sim.FaultClock, Node: in.victim})
}

// hasSecondCopy reports whether a write with a majority is stored twice. Only presets have two replicas, in clusters
// large enough to have them from the start.
func (p *planner) hasSecondCopy() bool { return len(p.members) >= 3 && p.replicas >= 2 }

// mayLoseDisk reports whether every acknowledged write has a second copy, and if so, rules out further losses.
func (p *planner) mayLoseDisk() bool {
	if p.lostDisk || p.wasSmall {
		return false
	}
	p.lostDisk = true
	return true
}

// wipeDisk relies on auto_join to replace the node, which would also add the spares of a layout change.
func (p *planner) wipeDisk(in incident) {
	mayBeRemoving := p.Enabled[withAutoManage] && len(p.drawnFaults) > 0 // that would be a second lost disk
	if p.hasChanges() || mayBeRemoving || !p.mayLoseDisk() {
		return
	}
	p.isFixed = true
	p.options.GC.Silent = 10 * time.Second

	p.kill(in)
	p.add(in.from+time.Millisecond, sim.Step{Do: sim.FaultWipe, Node: in.victim})
}

func (p *planner) rollBackDisk(in incident) {
	if p.hasChanges() || !p.mayLoseDisk() {
		return
	}
	p.isFixed = true

	p.add(draw.Between(p.r, 0, in.from), sim.Step{Do: sim.FaultCopy, Node: in.victim})
	p.kill(in)
	p.add(in.from+time.Millisecond, sim.Step{Do: sim.FaultRestore, Node: in.victim})
}

func (p *planner) hasChanges() bool { return slices.ContainsFunc(p.plan, isLayoutChange) }

func isLayoutChange(s sim.Step) bool { return s.Do == sim.ChangeMembers || s.Do == sim.ChangeSwap }

// changeMembers adds a layout change, unless there are too few spares for it. The cluster rejects a change that
// leaves fewer members than replicas.
func (p *planner) changeMembers(in incident, joining int, leaving []string) {
	size := len(p.members) + joining - len(leaving)
	isTooLarge := p.named+joining > max(maxNodes, p.options.Nodes+1) || size > max(maxNodes-1, p.options.Nodes)
	if isTooLarge || size < min(len(p.members), p.replicas) {
		return
	}

	step := sim.Step{Do: sim.ChangeMembers, Joining: p.newNodes(joining), Leaving: leaving}
	p.members = append(without(p.members, leaving...), step.Joining...)

	// Only the node of a plain addition or removal dies here. For a replacement, see expel.
	mayLoseNode := len(leaving) == 0 || joining == 0 && len(leaving) == 1
	if mayLoseNode && p.drawDeath() && p.mayLoseDisk() {
		step.Node = slices.Concat(step.Joining, leaving)[0]
		p.addFatalChange(in, step, step.Node)
		return
	}

	if p.r.IntN(4) == 0 || p.Enabled[withInterruptions] && p.r.IntN(2) == 0 {
		step.Interruption = draw.Pick(p.r, sim.InterruptPause, sim.InterruptRevert)
	}
	if step.Interruption == sim.InterruptRevert && p.lostDisk {
		step.Interruption = ""
	}
	p.wasSmall = p.wasSmall || step.Interruption == sim.InterruptRevert
	p.add(in.from, step)
}

// drawDeath decides whether a node of a layout change dies, if enough members would be left.
func (p *planner) drawDeath() bool {
	return p.Enabled[withInterruptions] && len(p.members) > p.replicas && p.r.IntN(2) == 0
}

// addFatalChange adds a last layout change, during which a node fails permanently. Either the operator amends the
// change, or the cluster must give up the joining node by itself.
func (p *planner) addFatalChange(in incident, step sim.Step, victim string) {
	step.Interruption = sim.InterruptAmend
	if len(step.Leaving) == 0 && p.r.IntN(3) == 0 {
		step.Interruption = sim.InterruptSilent
	}
	p.members = without(p.members, victim)
	p.isFixed = true

	// The lab delays an interruption by the step's time modulo this period. After a long delay, the change would be complete.
	const interruptionPeriod = 3 * time.Second
	p.add(in.from.Truncate(interruptionPeriod)+interruptionPeriod+draw.Between(p.r, 0, 200*time.Millisecond), step)
}

func (p *planner) grow(in incident) { p.changeMembers(in, draw.Pick(p.r, 1, 2, 2), nil) }

func (p *planner) shrink(in incident) {
	p.changeMembers(in, 0, p.shuffledMembers()[:min(len(p.members), draw.Pick(p.r, 1, 2, 2))])
}

// replaceOne spares the incident's victim if it can, because the cluster does not decommission a node that is down.
func (p *planner) replaceOne(in incident) {
	p.changeMembers(in, 1, append(without(p.shuffledMembers(), in.victim), in.victim)[:1])
}

// replaceMany mostly spares the victim too, and replaces as many of the others as there are spares.
func (p *planner) replaceMany(in incident) {
	others := without(p.shuffledMembers(), in.victim)
	others = others[:min(len(others), maxNodes-p.named)]
	if len(others) < 2 || p.r.IntN(5) == 0 {
		p.replaceAll(in)
		return
	}
	p.changeMembers(in, len(others), others)
}

func (p *planner) replaceAll(in incident) { p.changeMembers(in, len(p.members), p.members) }

// expel replaces a member that has died, and may bring it back later. It comes first, because the member could
// otherwise die while an earlier change still needs it.
func (p *planner) expel(in incident) {
	if p.hasChanges() || !p.mayLoseDisk() {
		return
	}

	dead, spare := draw.Pick(p.r, p.members...), p.newNodes(1)[0]
	p.members = append(without(p.members, dead), spare)
	step := sim.Step{Do: sim.ChangeSwap, Node: dead, To: spare, Return: draw.Pick(p.r, "", sim.ReturnStart, sim.ReturnLink)}
	if p.drawDeath() {
		p.addFatalChange(in, step, spare)
		return
	}
	p.add(in.from, step)
}

// drawDropTime mostly returns a time near the start of a fault or layout change. A run has only one drop, so it prefers
// the kinds that few runs have; the others last long enough to overlap with it anyway.
func (c *config) drawDropTime(r *rand.Rand) time.Duration {
	var common, rare []time.Duration
	for _, step := range c.plan {
		switch {
		case step.At >= runLength, step.Do == sim.EndHeal, step.Do == sim.EndStart, step.Do == sim.FaultCopy:
		case slices.Contains([]string{"split", "clock", "replacement of many"}, kindOf(step)):
			common = append(common, step.At)
		default:
			rare = append(rare, step.At)
		}
	}

	starts := common
	if len(rare) > 0 && r.IntN(5) > 0 {
		starts = rare
	}
	if len(starts) == 0 || r.IntN(8) == 0 {
		return draw.Between(r, time.Second, runLength*3/4)
	}
	return min(runLength-time.Second, draw.Pick(r, starts...)+draw.Between(r, -200*time.Millisecond, 200*time.Millisecond))
}

// drawCreationTime returns the start of a network partition, if one leaves time to use the new bucket.
func (c *config) drawCreationTime(r *rand.Rand) time.Duration {
	splits := slices.DeleteFunc(slices.Clone(c.plan), func(s sim.Step) bool { return s.Do != sim.FaultSplit || s.At > runLength/2 })
	if len(splits) == 0 {
		return draw.Between(r, time.Second, runLength/2)
	}

	// Prefer one whose minority has a sloppy quorum.
	r.Shuffle(len(splits), func(i, j int) { splits[i], splits[j] = splits[j], splits[i] })
	return slices.MaxFunc(splits, func(a, b sim.Step) int { return len(a.Groups[0]) - len(b.Groups[0]) }).At + time.Millisecond
}
