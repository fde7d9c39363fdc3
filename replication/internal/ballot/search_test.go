package ballot

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"maps"
	"math/bits"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// A searchScope bounds a search. Each count is for the whole history.
type searchScope struct {
	depth                      statespace.Level
	retries, repairs, restarts int
}

var searchScopes = []searchScope{
	{depth: statespace.Quick, repairs: 2, restarts: 1},
	{depth: statespace.Quick, retries: 1},
	{depth: statespace.Full, retries: 1, repairs: 1, restarts: 1},
	{depth: statespace.Deeper, retries: 2},
}

// The writes X and Y each try to create one key of a last-write-wins bucket on three replicas. In every history at most
// one of them wins, and the replicas converge to its value.
//
// An attempt has any coordinator, and a clock that is below, equal to or above that of each other attempt. It prepares
// one other replica, and may stop at any step. Its version reaches each replica any number of times, or never. A retry
// may begin while an earlier attempt is still running. searchScopes bounds the retries, repairs and restarts.
//
// The steps are those of model_test.go, and call Proposer, Acceptor, Decide and causal.Join. They copy the order of those
// calls from package write, and the floor after a restart from package replica. The search leaves out conditions on a
// version, a retry that is given its earlier version, resends, takeovers, the eviction of promises and of operations,
// rebalancing, and more than three replicas. Package write has the search of linearizable keys.
func TestSearch_Ballots(t *testing.T) {
	for _, scope := range searchScopes {
		if scope.depth > statespace.Depth() {
			continue
		}
		t.Run(fmt.Sprintf("retries=%d,repairs=%d,restarts=%d", scope.retries, scope.repairs, scope.restarts), func(t *testing.T) {
			s := &raceSearch{seed: maphash.MakeSeed(), clocks: len(raceWrites) + scope.retries}
			initial := raceState{left: scope}
			for i, actor := range statespace.Actors() {
				initial.nodes[i].id = ring.NodeID(actor)
			}

			model := statespace.Model[*raceState]{Initial: &initial, Next: s.next, Key: s.key, Check: s.check, Describe: (*raceState).describe}
			model.Explore().Report(t)
			if s.hasWon != [...]bool{true, true} {
				t.Errorf("X and Y must each win in some history, but have %v", s.hasWon)
			}
		})
	}
}

var raceWrites = [...]string{"X", "Y"}

type attemptPhase int

const (
	phaseFailed attemptPhase = iota
	phasePrepared
	phaseStored
)

// raceAttempt is one attempt of a write. Its coordinator and votes are set only during a step; see raceState.resume.
type raceAttempt struct {
	write
	at    int // the index of the coordinator
	phase attemptPhase
}

func (a *raceAttempt) fail() { *a = raceAttempt{name: a.name} }

type raceState struct {
	nodes      [3]node
	attempts   []raceAttempt
	left       searchScope // what the history may still use
	usedNodes  int         // the others have taken no step, and are interchangeable
	usedClocks uint8       // a set
	hasWon     [len(raceWrites)]bool
	step       raceStep
}

// raceStep describes a step without formatting it. Its format refers to the other fields by their positions.
type raceStep struct {
	format, write      string
	node, peer, millis int
}

func (r *raceState) describe() string {
	return fmt.Sprintf(r.step.format, r.step.write, 'a'+r.step.node, 'a'+r.step.peer, r.step.millis)
}

// after returns a copy of r for the given step to modify. The copy shares the acceptors' promises.
func (r *raceState) after(step raceStep) *raceState {
	next := *r
	next.step = step
	next.attempts = append(make([]raceAttempt, 0, len(r.attempts)+1), r.attempts...)
	next.usedNodes = max(r.usedNodes, step.node+1, step.peer+1)
	return &next
}

// resume connects an attempt to this state's copy of its coordinator.
func (r *raceState) resume(attempt int) *raceAttempt {
	a := &r.attempts[attempt]
	a.coordinator = &r.nodes[a.at]
	a.votes = map[ring.NodeID]Vote{}
	return a
}

type raceSearch struct {
	clocks int // enough for each attempt to have its own
	hasWon [len(raceWrites)]bool
	seed   maphash.Seed
	buffer []byte
}

func (s *raceSearch) next(r *raceState, visit func(*raceState)) {
	for _, name := range raceWrites {
		s.begin(r, name, visit)
	}
	for i, a := range r.attempts {
		switch a.phase {
		case phasePrepared:
			visit(r.store(i))
		case phaseStored:
			r.replicate(i, visit)
		case phaseFailed:
		}
	}
	for i := range r.nodes {
		r.repair(i, visit)
		if r.left.restarts > 0 && i < r.usedNodes {
			visit(r.restart(i))
		}
	}
}

// begin starts an attempt on each coordinator, and with each peer and clock. The writes are alike, so X is the first.
func (s *raceSearch) begin(r *raceState, name string, visit func(*raceState)) {
	isRetry := slices.ContainsFunc(r.attempts, func(a raceAttempt) bool { return a.name == name })
	if isRetry && r.left.retries == 0 || len(r.attempts) == 0 && name != raceWrites[0] {
		return
	}

	for at := range min(r.usedNodes+1, len(r.nodes)) {
		for peer := range min(max(r.usedNodes, at+1)+1, len(r.nodes)) {
			if peer == at {
				continue
			}
			for clock := range s.clocks {
				// Only the order of the clocks matters, so skip a choice that leaves a gap which no later attempt can fill.
				used := r.usedClocks | 1<<clock
				if gaps := bits.Len8(used) - bits.OnesCount8(used); gaps >= s.clocks-len(r.attempts) {
					continue
				}

				next := r.prepare(name, at, peer, 10*(clock+1))
				next.usedClocks = used
				if isRetry {
					next.left.retries--
				}
				visit(next)
			}
		}
	}
}

func (r *raceState) prepare(name string, at, peer, millis int) *raceState {
	next := r.after(raceStep{"%[1]s begins on %[2]c at %[4]d ms, and prepares %[3]c", name, at, peer, millis})
	acceptor := &next.nodes[peer].acceptor
	if acceptor.current != nil {
		acceptor.current = maps.Clone(acceptor.current)
		acceptor.current[testKey] = slices.Clone(acceptor.current[testKey])
	}

	a := raceAttempt{name: name, at: at, phase: phasePrepared}
	a.begin(&next.nodes[at], millis)
	if a.prepare(&next.nodes[peer]) != nil {
		a.fail()
	}
	next.attempts = append(next.attempts, a)
	return next
}

func (r *raceState) store(attempt int) *raceState {
	next := r.after(raceStep{format: "%[1]s is stored on %[2]c", write: r.attempts[attempt].name, node: r.attempts[attempt].at})
	a := next.resume(attempt)
	if a.store() != nil {
		next.step.format = "%[1]s fails on %[2]c"
		a.fail()
		return next
	}

	a.phase = phaseStored
	a.read = nil
	return next
}

// replicate delivers an attempt's version to each other replica, even if that has it already.
func (r *raceState) replicate(attempt int, visit func(*raceState)) {
	sent := &r.attempts[attempt]
	for peer := range r.nodes {
		if peer == sent.at {
			continue
		}

		next := r.after(raceStep{format: "%[1]s from %[2]c reaches %[3]c, and gets no vote", write: sent.name, node: sent.at, peer: peer})
		a := next.resume(attempt)
		a.votes[a.coordinator.id] = For // cast when the version was stored
		a.send(&next.nodes[peer], nil)

		if a.decide([]ring.NodeID{next.nodes[0].id, next.nodes[1].id, next.nodes[2].id}) == Won {
			next.step.format = "%[1]s from %[2]c reaches %[3]c, and wins"
			next.hasWon[slices.Index(raceWrites[:], a.name)] = true
		}
		if next.hasWon != r.hasWon || next.nodes[peer].object != r.nodes[peer].object {
			visit(next)
		}
	}
}

// repair merges each other node's copy into that of the given node.
func (r *raceState) repair(to int, visit func(*raceState)) {
	stored := r.nodes[to].object
	for from := range r.nodes {
		if r.left.repairs == 0 || causal.Join(stored, r.nodes[from].object) == stored {
			continue
		}

		next := r.after(raceStep{format: "%[2]c is repaired from %[3]c", node: to, peer: from})
		next.left.repairs--
		next.nodes[to].repairFrom(&next.nodes[from])
		visit(next)
	}
}

// restart gives a node a new actor ID, and ends the attempts that it has not stored. The others may still be in flight.
func (r *raceState) restart(at int) *raceState {
	next := r.after(raceStep{format: "%[2]c restarts", node: at})
	next.left.restarts--
	next.nodes[at].restart()
	next.nodes[at].id += ring.NodeID(len(r.nodes))

	for i := range next.attempts {
		if a := &next.attempts[i]; a.at == at && a.phase == phasePrepared {
			a.fail()
		}
	}
	return next
}

func (s *raceSearch) check(r *raceState) statespace.Verdict {
	winner := slices.Index(r.hasWon[:], true)
	if winner < 0 {
		return statespace.Verdict{}
	}
	if !slices.Contains(r.hasWon[:], false) {
		return statespace.Verdict{Cause: "both writes have won"}
	}

	s.hasWon[winner] = true
	var merged node
	for i := range r.nodes {
		merged.repairFrom(&r.nodes[i])
	}
	if merged.value() != raceWrites[winner] {
		return statespace.Verdict{Cause: "the winner's value is lost"}
	}
	return statespace.Verdict{}
}

func (s *raceSearch) key(r *raceState) uint64 {
	s.buffer = s.buffer[:0]
	s.addNumbers(uint64(r.left.repairs), uint64(r.left.restarts), uint64(r.usedNodes))
	s.addFlags(r.hasWon[:])
	if len(r.attempts) < s.clocks { // only a further attempt reads them
		s.addNumbers(uint64(r.usedClocks))
	}

	for i := range r.nodes {
		n := &r.nodes[i]
		promises := n.acceptor.current[testKey]
		s.addObject(n.object)
		s.addNumbers(uint64(n.id), uint64(n.acceptor.floor), uint64(len(promises)))
		for _, p := range promises {
			s.addNumbers(uint64(p.Stamp), uint64(p.Actor), uint64(p.Op[0]), uint64(p.earlier))
		}
		if r.left.restarts > 0 { // only a restart reads the bound
			s.addNumbers(uint64(n.bound))
		}
	}
	key := maphash.Bytes(s.seed, s.buffer)

	// The order in which the attempts began does not matter, so add up their hashes.
	for i := range r.attempts {
		a := &r.attempts[i]
		s.buffer = s.buffer[:0]
		s.addNumbers(uint64(a.name[0]), uint64(a.at), uint64(a.phase), uint64(a.proposer.ballot.Stamp), uint64(a.proposer.ballot.Actor))
		s.addObject(a.read)
		s.addObject(a.written)
		key += maphash.Bytes(s.seed, s.buffer)
	}
	return key
}

func (s *raceSearch) addNumbers(numbers ...uint64) {
	for _, n := range numbers {
		s.buffer = binary.AppendUvarint(s.buffer, n)
	}
}

func (s *raceSearch) addFlags(flags []bool) {
	var set uint64
	for i, isSet := range flags {
		if isSet {
			set |= 1 << i
		}
	}
	s.addNumbers(set)
}

func (s *raceSearch) addObject(o *causal.Object) {
	s.addFlags([]bool{o != nil})
	if o != nil {
		s.buffer = o.Append(s.buffer)
	}
}
