package combined

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// With the trait withAutoManage, no operator changes the layout. The cluster expels members whose crashes and network
// partitions outlast removeAfter, and a supervisor restarts them until they have joined again as new nodes.

const (
	removeAfter = 3 * time.Second
	// superviseInterval is shorter than any layout change.
	superviseInterval = 200 * time.Millisecond
	// startOverWrites is about how often a store writes to the file system before it has started over.
	startOverWrites = 12
	// settleTimeout limits each wait for the cluster after the faults have ended.
	settleTimeout = 5 * time.Minute
)

// The cluster manages its own membership during faults, with any of the other features.
func TestSimulation_AutoManage(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := preset{withAutoManage: true, "isolation": true, "kill": true, "power": true}
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}

// operatorKinds lists the faults, traits and interruptions that a run with withAutoManage omits, because they need an
// operator. A rolled-back disk is among them, because together with a removal it would lose two copies.
func operatorKinds() []string {
	kinds := []string{withLateChange, "pause", "revert", "restore"}
	for _, f := range faultKinds() {
		if f.isChange {
			kinds = append(kinds, f.name)
		}
	}
	return kinds
}

func init() {
	for _, kind := range operatorKinds() {
		impossiblePairs[[2]string{withAutoManage, kind}] = "it needs an operator"
	}
}

// drawAutoManage adapts a configuration to the trait, and returns the size of its cluster. Presets have the trait only
// if they force it, and it does not displace expulsions by an operator, which are rare already.
func (c *config) drawAutoManage(cluster shape, forced preset) shape {
	isAllowed := forced[withAutoManage] || forced == nil && !c.Enabled[withFlapping] && !c.Enabled["expulsion"]
	c.Enabled[withAutoManage] = c.Enabled[withAutoManage] && isAllowed
	if !c.Enabled[withAutoManage] {
		return cluster
	}

	for _, kind := range operatorKinds() {
		c.Enabled[kind] = false
	}

	// Most clusters have a member to spare.
	r := draw.NewRand(c.Seed, "managed cluster")
	return draw.Pick(r, shape{4, 3}, shape{4, 3}, shape{4, 3}, shape{5, 3}, shape{5, 3}, shape{5, 3}, shape{3, 3}, shape{4, 1}, shape{7, 5})
}

// loseMachine sometimes cuts a member's power until the cluster has removed it, after the load.
func (p *planner) loseMachine() {
	isRemovable := p.replicas >= 2 && len(p.members) > max(p.replicas, 3)
	if !isRemovable || p.r.IntN(3) > 0 || !p.mayLoseDisk() {
		return
	}

	at := draw.Between(p.r, 3*time.Second, runLength)
	p.lostMachine = draw.Pick(p.r, p.members...)
	p.plan = slices.DeleteFunc(p.plan, func(s sim.Step) bool { return s.Do == sim.EndStart && s.Node == p.lostMachine && s.At >= at })
	p.add(at, sim.Step{Do: sim.FaultPower, Node: p.lostMachine})
}

// supervisor restarts the nodes that the cluster has removed, records the layout changes for the model, and checks each
// removal against what the lab knows. Only its run method accesses it.
type supervisor struct {
	*simulation
	r         *rand.Rand
	clusterID string

	layout      henge.Layout // the newest that any node has had
	change      *evidence.Fault
	absentSince map[ring.NodeID]time.Duration
	aloneFor    map[ring.NodeID]time.Duration // how long, in total, each member has been the only one that was absent
	expulsions  map[ring.NodeID]*evidence.Fault
	formerPeers map[ring.NodeID][]request.LayoutNode // the members just before each expulsion
}

// supervise runs until all faults have ended.
func (s *simulation) supervise() {
	v := &supervisor{
		simulation: s, r: draw.NewRand(s.Seed, "supervisor"), layout: s.newestLayout(), formerPeers: map[ring.NodeID][]request.LayoutNode{},
		absentSince: map[ring.NodeID]time.Duration{}, aloneFor: map[ring.NodeID]time.Duration{}, expulsions: map[ring.NodeID]*evidence.Fault{},
	}
	v.clusterID = v.layout.Cluster
	for ; s.recovered.Err() == nil; time.Sleep(superviseInterval) {
		v.trackAbsences()
		v.trackLayout()
		for _, n := range s.lab.Members() {
			v.checkProcess(n)
		}
	}
	v.endChange()

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range v.expulsions {
		f.To = cmp.Or(f.To, s.Now())
		s.expulsions = append(s.expulsions, *f)
	}
	slices.SortFunc(s.expulsions, func(a, b evidence.Fault) int { return cmp.Compare(a.From, b.From) })
}

func (s *simulation) newestLayout() (newest henge.Layout) {
	for _, n := range s.lab.Members() {
		if p := n.Process(); p != nil {
			if layout := p.Layout(); layout.Document.Compare(newest.Document) > 0 {
				newest = layout
			}
		}
	}
	return newest
}

// processOf returns the running process of a member, or nil.
func (s *simulation) processOf(member request.LayoutNode) *henge.Node {
	if p := s.lab.Node(member.Name).Process(); p != nil && p.ID() == member.ID {
		return p
	}
	return nil
}

// trackAbsences notes the members that some running member cannot reach, and whether it can reach all others.
func (v *supervisor) trackAbsences() {
	absent, alone := map[ring.NodeID]bool{}, map[ring.NodeID]bool{}
	for _, from := range v.layout.Nodes {
		missing := slices.DeleteFunc(slices.Clone(v.layout.Nodes), func(to request.LayoutNode) bool {
			_, isConnected := v.lab.Net.Good(from.Name, to.Name)
			return v.processOf(to) != nil && (isConnected || from.ID == to.ID)
		})
		for _, m := range missing {
			absent[m.ID] = true
			isSecondOutage := func(other request.LayoutNode) bool {
				return other.ID != m.ID && !v.hasJoinedAfterExpulsion(m.ID, other.ID)
			}
			alone[m.ID] = alone[m.ID] || !slices.ContainsFunc(missing, isSecondOutage) && v.processOf(from) != nil
		}
	}

	for _, m := range v.layout.Nodes {
		if alone[m.ID] {
			v.aloneFor[m.ID] += superviseInterval
		}
		if !absent[m.ID] {
			v.absentSince[m.ID] = v.Now()
		}
	}
}

// hasJoinedAfterExpulsion reports whether two members have never served together, so that no write can be on only them.
func (v *supervisor) hasJoinedAfterExpulsion(joiner, expelled ring.NodeID) bool {
	peers, isExpelled := v.formerPeers[expelled]
	return isExpelled && !slices.ContainsFunc(peers, func(m request.LayoutNode) bool { return m.ID == joiner })
}

// trackLayout records the layout changes that the cluster makes.
func (v *supervisor) trackLayout() {
	if layout := v.newestLayout(); layout.Document.Compare(v.layout.Document) > 0 {
		if layout.Change != nil && v.change == nil {
			v.change = &evidence.Fault{Kind: "growth", Text: "in progress: a layout change by the cluster", From: v.Now() - superviseInterval}
		}
		for _, m := range v.layout.Nodes {
			if v.expulsions[m.ID] == nil && v.hasUnrecordedExpulsion(layout, m.Name) {
				v.recordExpulsion(m)
			}
		}
		v.layout = layout
	}

	if v.isStable(v.layout) {
		v.endChange()
	}
}

// hasUnrecordedExpulsion reports whether a layout change expels more members of a name than have been recorded. Steps
// have only names, which a member shares with its successors.
func (v *supervisor) hasUnrecordedExpulsion(layout henge.Layout, name string) bool {
	if layout.Change == nil {
		return false
	}
	steps := slices.DeleteFunc(slices.Clone(layout.Change.Steps), func(s henge.LayoutStep) bool { return !s.Expel || s.Node != name })
	recorded := slices.DeleteFunc(slices.Clone(layout.Nodes), func(m request.LayoutNode) bool { return m.Name != name || v.expulsions[m.ID] == nil })
	return len(steps) > len(recorded)
}

// isStable reports whether a layout has no change in progress, and all its members run with it.
func (s *simulation) isStable(layout henge.Layout) bool {
	return layout.Change == nil && !slices.ContainsFunc(layout.Nodes, func(m request.LayoutNode) bool {
		p := s.processOf(m)
		return p == nil || p.Layout().Document != layout.Document
	})
}

// recordExpulsion records an expulsion as the same fault as one by an operator.
func (v *supervisor) recordExpulsion(m request.LayoutNode) {
	v.lab.Sometimes.Saw("a member was expelled automatically")
	v.change.Kind = "expulsion"
	v.formerPeers[m.ID] = v.layout.Nodes
	v.expulsions[m.ID] = &evidence.Fault{
		Kind: string(sim.ChangeSwap), Text: m.Name + " is expelled automatically", From: v.absentSince[m.ID], Nodes: []string{m.Name}, Down: true,
	}

	// The cluster polls about once a second, and so can miss a short fault of a second member.
	if alone := v.aloneFor[m.ID]; alone < removeAfter/3 {
		v.AddAnomaly("recovers", nil, "%s was expelled at %v, but had been the only unreachable member for just %v", m.Name, v.Now(), alone)
	}
}

func (v *supervisor) endChange() {
	if v.change == nil {
		return
	}
	v.change.To = v.Now()
	v.sampleLayout()

	v.mu.Lock()
	defer v.mu.Unlock()
	v.changes = append(v.changes, *v.change)
	if v.change.Kind == "expulsion" {
		v.removals = append(v.removals, v.change.From)
	}
	v.change = nil
}

// checkProcess restarts a node that has stopped because it was expelled, and notes when it has started over.
func (v *supervisor) checkProcess(n *sim.Node) {
	p := n.Process()
	if p == nil {
		return
	}
	if cluster := p.Layout().Cluster; cluster != "" && cluster != v.clusterID {
		v.AddAnomaly("recovers", nil, "%s is in a second cluster, %s", n.Name(), cluster)
	}
	for id, f := range v.expulsions {
		if f.To == 0 && f.Nodes[0] == n.Name() && id != p.ID() {
			f.To = v.Now()
			v.lab.Sometimes.Saw("an expelled node started over")
		}
	}
	if !errors.Is(p.Err(), henge.ErrExpelled) {
		return
	}

	r := rand.New(rand.NewPCG(v.r.Uint64(), 0))
	v.do(sim.Step{Do: sim.FaultPower, Node: n.Name()})
	v.tasks.Go(func() { v.restart(n, r) })
}

// restart starts a node again. Its power may fail while it sets its store aside, and again before it has joined.
func (s *simulation) restart(n *sim.Node, r *rand.Rand) {
	time.Sleep(time.Second)
	for range r.IntN(3) {
		if err := n.InterruptStartOver(r.IntN(startOverWrites), 100*r.IntN(2)); err != nil {
			s.AddAnomaly("recovers", nil, "%v", err)
		}
	}
	s.do(sim.Step{Do: sim.EndStart, Node: n.Name()})

	if r.IntN(3) == 0 {
		time.Sleep(draw.Between(r, 0, 2*time.Second))
		s.do(sim.Step{Do: sim.FaultPower, Node: n.Name()})
		s.do(sim.Step{Do: sim.EndStart, Node: n.Name()})
	}
}

func (s *simulation) do(step sim.Step) {
	if err := s.lab.Do(s.ctx, step); err != nil {
		s.AddAnomaly("recovers", nil, "%v: %v", step, err)
	}
}

// awaitSelfRepair ends the faults, and waits until the cluster has all its members again. If a machine was lost, the
// cluster must first restore the copies without it.
func (s *simulation) awaitSelfRepair() error {
	s.do(sim.Step{Do: sim.EndHeal})
	for _, n := range s.lab.Members() {
		if n.Name() != s.lostMachine && n.Process() == nil {
			s.do(sim.Step{Do: sim.EndStart, Node: n.Name()})
		}
	}

	if s.lostMachine != "" && s.lab.Node(s.lostMachine).Process() == nil {
		isExcused := func() bool {
			wasRestarted := s.lab.Node(s.lostMachine).Process() != nil // by a call of restart that was still running
			return wasRestarted || isBlocked(s.newestLayout(), s.lostMachine) || s.isZoneLost()
		}
		if err := s.awaitMembers(s.options.Nodes-1, isExcused); err != nil {
			return fmt.Errorf("after the loss of %s: %w", s.lostMachine, err)
		}
		s.do(sim.Step{Do: sim.EndStart, Node: s.lostMachine})
	}
	return s.awaitMembers(s.options.Nodes, func() bool { return false })
}

// isBlocked reports whether a member must not be removed because it served together with one that is still being
// expelled. That does not excuse a member that was added in or after the last expulsion.
func isBlocked(layout henge.Layout, name string) bool {
	if layout.Change == nil || !slices.ContainsFunc(layout.Nodes, func(m request.LayoutNode) bool { return m.Name == name }) {
		return false
	}

	isServing, hasServedWithExpelled := true, false
	for _, step := range layout.Change.Steps {
		switch {
		case step.With == name, step.Verb == ring.VerbAdd && step.Node == name:
			isServing, hasServedWithExpelled = true, false
		case step.Expel && step.Node == name:
			isServing = false
		case step.Expel:
			hasServedWithExpelled = true
		}
	}
	return isServing && hasServedWithExpelled
}

// isZoneLost reports whether the lost machine was the only one in its zone. The lab has at most as many zones as replicas.
func (s *simulation) isZoneLost() bool {
	i, zones := slices.Index(s.lab.Names(), s.lostMachine), s.options.Zones
	return i < zones && i+zones >= s.options.Nodes
}

// awaitMembers waits until the layout has been stable for a while, with the given number of members and all replicas, or
// until isExcused returns true.
func (s *simulation) awaitMembers(count int, isExcused func() bool) error {
	const quietPolls = 4 // longer than the delay of the last power cut of restart
	lacksReplicas := func(set []int) bool { return len(set) != min(count, s.options.Replicas) }

	for began, quiet := s.Now(), 0; quiet < quietPolls && !isExcused(); time.Sleep(time.Second) {
		layout := s.newestLayout()
		quiet++
		if len(layout.Nodes) != count || !s.isStable(layout) || slices.ContainsFunc(layout.Replicas, lacksReplicas) {
			quiet = 0
		}

		if s.Now()-began > settleTimeout {
			var notices []string
			for _, n := range s.lab.Members() {
				if p := n.Process(); p != nil {
					status := p.Status(s.ctx)
					notices = append(notices, n.Name()+": "+status.Waiting+status.AutoManage)
				}
			}
			return fmt.Errorf("the cluster has not settled with %d members, but has %+v and the change %+v: %q", count, layout.Nodes, layout.Change, notices)
		}
	}
	return nil
}
