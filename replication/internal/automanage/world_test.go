package automanage

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/rebalance"
	"github.com/hengedb/henge/ring"
)

// This file models what surrounds the decisions: pods, their orchestrator, faults and time. The decisions, the rebalance
// driver and the transitions of the cluster state are the real ones.
//
// N is 3, the settings have their defaults, and there are no zones or network partitions. A new pod may take a tick to
// start. Whatever else the cluster can do, including a copy, precedes the next tick.

const (
	tick       = 5 * time.Minute
	graceTicks = 4 // the 20 minutes that the manual recommends
	maxPods    = 12
)

type podPhase uint8

const (
	deleted podPhase = iota
	pending
	running
	terminating
	diskFailed // the orchestrator does not replace it
)

// pod is a replica with one node ID.
type pod struct {
	phase   podPhase
	name    uint8
	age     uint8 // ticks since it became pending or terminating
	blocked uint8 // see Self.BlockedFor
	turn    uint8 // orders the terminating pods

	keepsVolume       bool // only its container is being restarted
	wasLeavingAtStart bool
	// sharesWithExpelled means that it may have the last copy of a write, because it served with a member whose expulsion
	// is not complete.
	sharesWithExpelled bool
}

// world is a state of the search.
type world struct {
	state  *ring.State  // from search.intern
	pods   [maxPods]pod // by node ID, from 1
	lastID ring.NodeID

	outage  ring.NodeID
	elapsed uint8 // ticks on its countdown

	operations, failures uint8 // how many may still happen
	failedName           uint8
	isSurging            bool // a rollout has created a pod, and has yet to stop one
}

func (w *world) isUp(id ring.NodeID) bool {
	return w.pods[id].phase == running || w.pods[id].phase == terminating
}

func (w *world) isReady(id ring.NodeID) bool {
	return w.pods[id].phase == running && w.state.IsMember(id) && !w.state.IsJoining(id)
}

// podsIn returns the IDs of the pods that are in one of the phases.
func (w *world) podsIn(phases ...podPhase) (ids []ring.NodeID) {
	for id := ring.NodeID(1); id <= w.lastID; id++ {
		if slices.Contains(phases, w.pods[id].phase) {
			ids = append(ids, id)
		}
	}
	return ids
}

// create adds a pending pod. Name 0 selects a new name.
func (w *world) create(name uint8) {
	w.lastID++
	if name == 0 {
		name = uint8(w.lastID)
	}
	w.pods[w.lastID] = pod{phase: pending, name: name}
}

func (w *world) delete(id ring.NodeID) {
	w.pods[id] = pod{sharesWithExpelled: w.pods[id].sharesWithExpelled}
}

func (w *world) terminate(id ring.NodeID) {
	for _, p := range w.pods {
		w.pods[id].turn = max(w.pods[id].turn, p.turn+1)
	}
	w.pods[id].phase = terminating
}

func (w *world) startOver(id ring.NodeID) {
	w.create(w.pods[id].name)
	w.delete(id)
}

// exit ends the process of a terminating pod.
func (w *world) exit(id ring.NodeID) {
	p := w.pods[id]
	switch m, isMember := w.state.Member(id); {
	case !p.keepsVolume:
		w.delete(id)
	case !isMember:
		w.startOver(id)
	default:
		w.pods[id] = pod{phase: running, name: p.name, wasLeavingAtStart: m.Going == ring.Leaves, sharesWithExpelled: p.sharesWithExpelled}
	}
}

func newMember(id ring.NodeID, name uint8) ring.Member {
	return ring.Member{ID: id, Name: fmt.Sprint("n", name), Weight: 100}
}

// observe returns what the layout leader knows after a poll.
func (w *world) observe() Cluster {
	c := Cluster{
		Outage: w.outage, HealthyTime: time.Duration(w.elapsed) * tick,
		State: w.state, Liveness: map[ring.NodeID]Liveness{}, Reports: map[ring.NodeID]Report{},
	}
	down := filter(w.podsIn(deleted, diskFailed), w.state.IsMember)
	for _, m := range w.state.Members {
		switch p := w.pods[m.ID]; p.phase {
		case running:
			c.Reports[m.ID] = Report{StateName: w.state.Name(), SeesDown: down}
		case terminating:
			c.Reports[m.ID] = Report{StateName: w.state.Name(), SeesDown: down, StoppingSince: time.Unix(int64(p.turn), 0)}
		case diskFailed:
			c.Liveness[m.ID] = StoreFailed
		default:
			c.Liveness[m.ID] = Absent
		}
	}

	for _, id := range slices.Backward(w.podsIn(running)) {
		if !w.state.IsMember(id) && !slices.Contains(w.state.Left, id) {
			c.Candidates = append(c.Candidates, newMember(id, w.pods[id].name))
		}
	}
	return c
}

// trackOutage restarts the countdown unless its member is still down.
func (w *world) trackOutage() {
	isDown := func(id ring.NodeID) bool { return w.state.IsMember(id) && !w.state.IsExpelled(id) && !w.isUp(id) }
	if isDown(w.outage) {
		return
	}
	w.outage, w.elapsed = 0, 0
	if i := slices.IndexFunc(w.state.Members, func(m ring.Member) bool { return isDown(m.ID) }); i >= 0 {
		w.outage = w.state.Members[i].ID
	}
}

// leaderEvents adds the edits of the layout leader and the rebalance driver.
func (s *search) leaderEvents(w *world, c Cluster, d Decision) {
	if len(d.Steps) > 0 {
		step := d.Steps[0]
		key := editKey{state: w.state, kind: "decision", node: step.Node}
		for _, step := range d.Steps {
			if step.Member != nil {
				key.nodes[step.Member.ID] = w.pods[step.Member.ID].name
			}
		}
		next := s.edit(key, func() (*ring.State, error) { return Apply(w.state, d.Steps) })
		if next == nil {
			s.fail("the steps %+v cannot be applied", d.Steps)
		}

		n := s.add(w, string(step.Verb), step.Node)
		n.state = next
		if step.Going == ring.Expelled {
			s.checkExpulsion(w, c, step.Node)
			for _, m := range w.state.Members {
				n.pods[m.ID].sharesWithExpelled = true
			}
		}
	}
	if !w.state.HasVoterMajority(w.isUp) {
		return
	}

	key := editKey{state: w.state, kind: "voters"}
	for id := range c.Reports {
		key.nodes[id] = 1
	}
	isDown := func(id ring.NodeID) bool { return !w.isUp(id) }
	if next := s.edit(key, func() (*ring.State, error) { return w.state.WithVoters(w.isUp, isDown) }); next != nil {
		s.add(w, "replace voters", 0).state = next
	}

	key.kind = "rebalance"
	if next := s.edit(key, w.advanceChange); next != nil {
		n := s.add(w, "next phase", 0)
		n.state = next
		for id := range n.pods {
			n.pods[id].sharesWithExpelled = n.pods[id].sharesWithExpelled && next.Change != nil
		}
	}

	// The driver gives up on a joiner that has been silent for a tick and serves nothing yet.
	isServing := slices.ContainsFunc(w.state.Layout, func(e ring.Entry) bool { return slices.Contains(e.Serving, w.outage) })
	if w.elapsed > 0 && !isServing {
		key := editKey{state: w.state, kind: "abandon", node: w.outage}
		if next := s.edit(key, func() (*ring.State, error) { return w.state.WithoutJoiner(w.outage) }); next != nil {
			s.add(w, "give up on joiner", w.outage).state = next
		}
	}
}

// advanceChange returns the driver's next cluster state after all possible transfers, or nil.
func (w *world) advanceChange() (*ring.State, error) {
	if w.state.Change == nil {
		return nil, nil
	}

	report := &rebalance.Report{StateVersion: w.state.Version}
	if w.outage != 0 {
		report.Hints = 1
	}
	for i, e := range w.state.Layout {
		p := ring.Partition(i)
		up := filter(e.Serving, w.isUp)
		report.Copied = append(report.Copied, rebalance.CopyReport{Partition: p, Changed: e.Changed, Sources: up})
		if len(up) == len(e.Serving) { // a former replica pushes to all current ones
			report.Dropped = append(report.Dropped, rebalance.DropReport{Partition: p, Changed: e.Changed})
		}
	}

	reports := make(map[ring.NodeID]*rebalance.Report)
	for _, id := range w.podsIn(running, terminating) {
		reports[id] = report
	}
	if edit := rebalance.NextEdit(w.state, w.isUp, reports); edit != nil {
		return edit(w.state)
	}
	return nil, nil
}

// nodeEvents adds what a node does about itself.
func (s *search) nodeEvents(w *world, v View, id ring.NodeID) {
	p := w.pods[id]
	self := Self{
		View: v, ID: id, WantsToLeave: p.phase == terminating, StoppingSince: v.Reports[id].StoppingSince,
		LeavesOnShutdown: true, WasLeavingAtStart: p.wasLeavingAtStart, HasHandedOver: true,
		BlockedFor: time.Duration(p.blocked)*tick + time.Minute, // other events may come that much later within a tick
	}

	action, _ := self.Decide()
	if action == BeginLeave {
		next := s.edit(editKey{state: w.state, kind: "leave", node: id}, func() (*ring.State, error) {
			return w.state.ApplySteps(ring.Step{Verb: ring.VerbRemove, Node: id, Going: ring.Leaves})
		})
		if next != nil && w.state.HasVoterMajority(w.isUp) {
			s.add(w, "begin the leave of", id).state = next
			return
		}
		self.Refusal = &Wait{Reason: PlanRefused}
		action, _ = self.Decide()
	}

	if action == FinishLeave || action == StartOver {
		s.checkDeparture(self)
	}
	switch {
	case action == StartOver:
		s.add(w, "start over", id).startOver(id)
	case action == FinishLeave && self.WantsToLeave:
		s.add(w, "exit", id).exit(id)
	case action == GiveUp:
		s.add(w, "give up the leave of", id).exit(id)
	case p.age >= graceTicks:
		s.add(w, "end the grace period of", id).exit(id)
	}
}

// targets returns the pods that an operation or a fault may hit. Of the first replicas to which nothing has happened, it
// returns only one, because they differ only in the partitions that they have.
func (s *search) targets(w *world) []ring.NodeID {
	hasUntouched := false
	return filter(w.podsIn(running, terminating), func(id ring.NodeID) bool {
		isUntouched := int(id) <= s.replicas && w.isReady(id) && !w.pods[id].wasLeavingAtStart
		isRepeated := isUntouched && hasUntouched
		hasUntouched = hasUntouched || isUntouched
		return !isRepeated
	})
}

// orchestratorEvents adds the next step of a rollout, the starts of pods, and the passing of time.
func (s *search) orchestratorEvents(w *world, effect CountdownEffect) {
	if ready := filter(w.podsIn(running), w.isReady); w.isSurging && len(ready) >= len(w.podsIn(pending, running, diskFailed)) {
		n := s.add(w, "SIGTERM", ready[0])
		n.terminate(ready[0])
		n.isSurging = false
	}

	canWait := len(s.successors) == 0
	for _, id := range w.podsIn(pending) {
		s.add(w, "start", id).pods[id] = pod{phase: running, name: w.pods[id].name}
		canWait = canWait && w.pods[id].age == 0
	}

	aging := w.podsIn(pending, terminating)
	if !canWait || len(aging) == 0 && effect != Advances {
		return
	}
	n := s.add(w, "five minutes pass", 0)
	if effect == Advances {
		n.elapsed++
	}
	for _, id := range aging {
		n.pods[id].age++
		n.pods[id].blocked++
	}
}

// operationEvents adds the planned operations. A disruption budget allows one only while all pods that are not
// terminating are ready.
func (s *search) operationEvents(w *world) {
	wanted := w.podsIn(pending, running, diskFailed)
	if w.operations == 0 || w.isSurging || len(filter(wanted, w.isReady)) < len(wanted) {
		return
	}
	begin := func(what string, id ring.NodeID) *world {
		n := s.add(w, what, id)
		n.operations--
		return n
	}

	begin("scale up", 0).create(0)
	if !s.hasStableNames {
		n := begin("roll out", 0)
		n.create(0)
		n.isSurging = true
	}
	for _, id := range filter(s.targets(w), w.isReady) {
		n := begin("restart the container of", id)
		n.terminate(id)
		n.pods[id].keepsVolume = true

		if len(wanted) > minMembersAfterRemoval {
			begin("scale down", id).terminate(id)
		}
		if !s.hasStableNames {
			n := begin("evict", id)
			n.terminate(id)
			n.create(0)
		}
	}
}

// faultEvents adds the failure of one replica. With stable names, its successor may be lost too, until it is ready.
func (s *search) faultEvents(w *world) {
	for _, id := range s.targets(w) {
		p := w.pods[id]
		isSuccessor := w.failedName == p.name && p.phase == running && !w.isReady(id)
		if w.failures == 0 || w.failedName != 0 && !isSuccessor {
			continue
		}

		n := s.add(w, "lose the machine of", id)
		n.failures--
		n.delete(id)
		switch {
		case p.phase == terminating && !p.keepsVolume:
			n.failures = 0
		case s.hasStableNames:
			n.failedName = p.name
			n.create(p.name)
		default:
			n.failures = 0
			n.create(0)
		}

		switch {
		case w.failedName != 0:
		case p.phase == running:
			n := s.add(w, "fail the disk of", id)
			n.failures = 0
			n.pods[id].phase = diskFailed
		case p.keepsVolume:
			n := s.add(w, "kill", id)
			n.failures = 0
			n.exit(id)
		}
	}
}

func (s *search) firstWorld(operations uint8) world {
	w := world{operations: operations, failures: 2, lastID: ring.NodeID(s.replicas)}
	w.state = must.Get(firstState(s.replicas))(s.t)
	for _, m := range w.state.Members {
		w.pods[m.ID] = pod{phase: running, name: uint8(m.ID)}
	}
	return w
}

func firstState(members int) (*ring.State, error) {
	o := ring.FirstOptions{
		Cluster: fmt.Sprintf("%032d", 1), Secret: make([]byte, 32), Partitions: 8, Replicas: 3,
		Settings: ring.Settings{AutoManage: true}, Levels: map[ring.NodeID]int{},
	}
	for id := ring.NodeID(1); int(id) <= members; id++ {
		o.Members = append(o.Members, newMember(id, uint8(id)))
		o.Levels[id] = ring.Level
	}
	return ring.First(o)
}
