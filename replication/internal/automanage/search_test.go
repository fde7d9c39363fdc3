package automanage

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// In every order of planned operations and one replica's failure, no write is given up, and all running replicas end as
// ready members. The only exception is a cluster in which the orchestrator does not replace the failed replica, and
// fewer than three others stay.
func TestSearch_OneOperation(t *testing.T) { searchAll(t, 1, []int{3, 4}) }

func TestSearch_TwoOperations(t *testing.T) {
	must.SkipUnlessLong(t)
	searchAll(t, 2, []int{3, 4, 5})
}

func searchAll(t *testing.T, operations uint8, sizes []int) {
	for _, replicas := range sizes {
		for _, names := range []string{"new", "stable"} {
			t.Run(fmt.Sprintf("%d replicas with %s names", replicas, names), func(t *testing.T) {
				t.Parallel()
				s := &search{
					t: t, replicas: replicas, hasStableNames: names == "stable",
					states: map[string]*ring.State{}, edits: map[editKey]*ring.State{}, stuck: map[Reason]int{},
				}
				s.run(s.firstWorld(operations))
				t.Logf("%d states, %d expulsions checked; states that need an operator: %v", len(s.visits), s.expulsions, s.stuck)
			})
		}
	}
}

// search is a breadth-first search of worlds, so that it finds the shortest schedule to each.
type search struct {
	t              *testing.T
	replicas       int
	hasStableNames bool

	visits     []visit
	current    int // index in visits
	successors []visit

	states map[string]*ring.State
	edits  map[editKey]*ring.State

	expulsions int
	stuck      map[Reason]int
}

// visit is a world, with the event that first led to it.
type visit struct {
	world  world
	parent int
	event  string
	node   ring.NodeID
}

func (s *search) run(first world) {
	s.visits = []visit{{world: first}}
	seen := map[world]int{first: 0}
	var edges [][]int
	for ; s.current < len(s.visits); s.current++ {
		s.expand(&s.visits[s.current].world)

		var targets []int
		for _, v := range s.successors {
			v.world.trackOutage()
			if v.world.state.Change != nil {
				for id := range v.world.pods {
					v.world.pods[id].blocked = 0
				}
			}

			i, isKnown := seen[v.world]
			if !isKnown {
				i = len(s.visits)
				seen[v.world] = i
				s.visits = append(s.visits, v)
			}
			targets = append(targets, i)
		}
		edges = append(edges, targets)
	}
	s.checkTermination(edges)
}

// expand checks a world and lists its successors.
func (s *search) expand(w *world) {
	for p, e := range w.state.Layout {
		if !slices.ContainsFunc(e.Serving, w.isUp) {
			s.fail("partition %d has no copy", p)
		}
	}

	s.successors = s.successors[:0]
	c := w.observe()
	d := c.Decide()
	s.leaderEvents(w, c, d)
	for _, id := range w.podsIn(running, terminating) {
		s.nodeEvents(w, c.View, id)
	}
	s.orchestratorEvents(w, d.Countdown)

	// Neither an operation nor a fault has to happen.
	if len(s.successors) == 0 {
		s.checkSettled(w, d)
	}
	s.operationEvents(w)
	s.faultEvents(w)
}

// add returns a copy of w, which the caller turns into the result of an event before it adds another.
func (s *search) add(w *world, event string, node ring.NodeID) *world {
	s.successors = append(s.successors, visit{world: *w, parent: s.current, event: event, node: node})
	return &s.successors[len(s.successors)-1].world
}

// editKey identifies an edit of the cluster state with all its inputs.
type editKey struct {
	state *ring.State
	kind  string
	node  ring.NodeID
	nodes [maxPods]uint8
}

// edit returns the result of f, or nil if it changes nothing or is refused. It caches the results, because many worlds
// share a cluster state.
func (s *search) edit(key editKey, f func() (*ring.State, error)) *ring.State {
	next, isCached := s.edits[key]
	if isCached {
		return next
	}

	next, err := f()
	if err != nil && !errors.Is(err, ring.ErrStep) && !errors.Is(err, ring.ErrNoChange) {
		s.fail("%s: %v", key.kind, err)
	}
	if next != nil {
		next = s.intern(next)
	}
	s.edits[key] = next
	return next
}

// intern returns the same pointer for cluster states that differ only in their version numbers and plan hashes.
func (s *search) intern(state *ring.State) *ring.State {
	plain := state.Clone()
	plain.Version = 0
	for p := range plain.Layout {
		plain.Layout[p].Changed = 0
	}
	if plain.Change != nil {
		plain.Change.Applied = 0
		plain.Change.Plan = ""
	}

	key := string(must.Get(json.Marshal(plain))(s.t))
	if s.states[key] == nil {
		s.states[key] = state
	}
	return s.states[key]
}

// checkExpulsion checks that an expulsion loses no write that two nodes had, and that any doubt would have prevented it.
func (s *search) checkExpulsion(w *world, c Cluster, gone ring.NodeID) {
	s.expulsions++
	if w.isUp(gone) || w.elapsed == 0 || w.pods[gone].sharesWithExpelled {
		s.fail("node %d is expelled after %d ticks, as %+v", gone, w.elapsed, w.pods[gone])
	}

	for _, m := range w.state.Members {
		if m.ID == gone || m.Going == ring.Expelled {
			continue
		}
		doubting := c
		doubting.Reports = maps.Clone(c.Reports)
		doubting.Reports[m.ID] = Report{}
		if doubting.Decide().Steps != nil {
			s.fail("node %d would be expelled although node %d reaches it", gone, m.ID)
		}
		delete(doubting.Reports, m.ID)
		if doubting.Decide().Steps != nil {
			s.fail("node %d would be expelled without the report of node %d", gone, m.ID)
		}
	}
}

// checkDeparture checks that a node gives up its directory only once the members know that it has left.
func (s *search) checkDeparture(self Self) {
	self.Reports = map[ring.NodeID]Report{}
	if action, _ := self.Decide(); self.State.IsMember(self.ID) || action != KeepWaiting {
		s.fail("node %d gives up its directory too early", self.ID)
	}
}

// manualEntries has the reasons for which a cluster without a third machine may wait, as the manual lists them.
var manualEntries = map[Reason]string{TooFewMembers: "fewer than 3 members would remain", OtherMemberDown: "is down too"}

// checkSettled checks a world in which nothing more happens by itself.
func (s *search) checkSettled(w *world, d Decision) {
	replicas := w.podsIn(running)
	if w.outage == 0 && w.state.Change == nil && len(filter(replicas, w.isReady)) == len(replicas) {
		return
	}

	// A replica that was restarted during its leave must finish that, and so cannot be the third.
	staying := filter(replicas, func(id ring.NodeID) bool { return !w.pods[id].wasLeavingAtStart })
	if len(staying) >= minMembersAfterRemoval || len(d.Waits) == 0 || manualEntries[d.Waits[0].Reason] == "" {
		s.fail("the cluster is stuck with %d running replicas, and waits for %v", len(replicas), d.Waits)
	}
	wait := d.Waits[0]
	s.stuck[wait.Reason]++
	if !strings.Contains(wait.Cause, manualEntries[wait.Reason]) {
		s.fail("the manual does not list the reason %q", wait.Cause)
	}
	if s.stuck[wait.Reason] == 1 {
		s.t.Logf("%v: %s", wait, s.schedule())
	}
}

func TestManual_ListsReasons(t *testing.T) {
	manual := string(must.Get(os.ReadFile("../../../docs/membership.md"))(t))
	for _, entry := range manualEntries {
		if !strings.Contains(manual, entry) {
			t.Errorf("the manual does not list the reason %q", entry)
		}
	}
}

// checkTermination checks that no schedule is a cycle, so that each ends in a world that checkSettled has seen.
func (s *search) checkTermination(edges [][]int) {
	isEntered := make([]bool, len(edges))
	isFinished := make([]bool, len(edges))
	var walk func(i int)
	walk = func(i int) {
		if isFinished[i] {
			return
		}
		if isEntered[i] {
			s.current = i
			s.fail("the cluster can return to this state forever")
		}

		isEntered[i] = true
		for _, next := range edges[i] {
			walk(next)
		}
		isFinished[i] = true
	}
	walk(0)
}

// schedule returns the events that lead to the current world.
func (s *search) schedule() string {
	var events []string
	for i := s.current; i != 0; i = s.visits[i].parent {
		event := s.visits[i].event
		if node := s.visits[i].node; node != 0 {
			event += fmt.Sprintf(" %d", node)
		}
		events = append(events, event)
	}
	slices.Reverse(events)
	return strings.Join(events, ", ")
}

func (s *search) fail(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\nshortest schedule: %s", fmt.Sprintf(format, args...), s.schedule())
}
