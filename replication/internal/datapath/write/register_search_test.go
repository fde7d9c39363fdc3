//go:build long

package write

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/storage/causal"
)

// registerKind is a kind of attempt.
type registerKind string

const (
	registerPut      registerKind = "put"
	registerDelete   registerKind = "delete"
	registerCreate   registerKind = "create" // a put with If-None-Match: *
	registerSwap     registerKind = "swap"   // a put with If-Match on any version that has been proposed
	registerGet      registerKind = "get"
	registerQuickGet registerKind = "quickget" // a get that only reads votes, and gives up if it would have to propose

	// These are further attempts of a scope's first write.
	registerRetry    registerKind = "retry"    // by its client
	registerFailover registerKind = "failover" // by the node that has received it
	registerRepeat   registerKind = "repeat"   // unchanged, as after a lost ballot
)

func (k registerKind) isGet() bool { return k == registerGet || k == registerQuickGet }

// A registerScope bounds a search.
type registerScope struct {
	depth     statespace.Level
	attempts  string // their kinds, separated by commas; they run in any order
	isAbsent  bool   // the key has never been written
	hasGroups bool   // a waiting request may share the proposal of another
	repairs   int8
	powerCuts int8 // each undoes the votes that one node has cast since its disk stalled
}

func (s registerScope) String() string {
	name := s.attempts
	if s.isAbsent {
		name += ",absent"
	}
	if s.hasGroups {
		name += ",groups"
	}
	return fmt.Sprintf("%s,repairs=%d,cuts=%d", name, s.repairs, s.powerCuts)
}

var registerScopes = []registerScope{
	{depth: statespace.Quick, attempts: "put,put,quickget", repairs: 1, powerCuts: 1},
	{depth: statespace.Quick, attempts: "swap,failover,swap", hasGroups: true},
	{depth: statespace.Quick, attempts: "create,repeat,delete"},

	{depth: statespace.Full, attempts: "put,retry,put", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "swap,retry,swap", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "swap,failover,swap", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "swap,repeat,put", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "create,retry,create", isAbsent: true, hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "create,repeat,delete", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "create,failover,delete", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "delete,retry,create", hasGroups: true, repairs: 1},

	{depth: statespace.Full, attempts: "swap,swap,get", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "put,get,get", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "create,get,get", isAbsent: true, hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "delete,create,get", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "swap,failover,get", hasGroups: true, repairs: 1},

	{depth: statespace.Full, attempts: "swap,swap,put", hasGroups: true, repairs: 1},
	{depth: statespace.Full, attempts: "create,delete,create", isAbsent: true, hasGroups: true, repairs: 1},

	{depth: statespace.Full, attempts: "swap,swap,get", repairs: 1, powerCuts: 1},
	{depth: statespace.Full, attempts: "swap,failover,swap", repairs: 1, powerCuts: 1},
	{depth: statespace.Full, attempts: "put,retry,get", repairs: 1, powerCuts: 1},

	{depth: statespace.Deeper, attempts: "swap,failover,swap,get"},
	{depth: statespace.Deeper, attempts: "create,retry,create,get", isAbsent: true},
	{depth: statespace.Deeper, attempts: "create,retry,create,delete", isAbsent: true},
}

// Every history of one linearizable key on three replicas is linearizable, each write takes effect at most once, and
// every result that a client receives is true.
//
// A step is one message, or one action under a key lock. An attempt has any coordinator and any clock, and may stop at any
// step. Its proposal reaches each replica at any time, or never. registerScopes lists the attempts and bounds the faults.
//
// The steps call package ballot, causal.Join, causal.Object.WithoutVote, mutation.propose, mutation.proposedObject,
// unchangedProposal, writeRequest.checkStaleETag, prepareRound.allVotedFor and Operation.ClientError. They copy what the
// product decides between calls to its store and its peers:
//
//   - the order of the phases, and when a request may skip them (collectPromises, readValue, confirmChosen and
//     rejectStaleETag);
//   - the flags of a retry (setRetryState and BeginForwarded);
//   - which requests share a proposal (claimGroup and chosenAfter), and the timestamp of a version (acceptLocally);
//   - that a replica merges repairs and refused proposals (storage.Tx.Join), reports only durable votes (DurableVote), and
//     keeps its promises in a restart (ballotBound), all of which are in package replica.
//
// The search leaves out expiry, eviction from the history, garbage collection, rebalancing, batches, atomic updates,
// scans, and more than three replicas. It also leaves out turns and the coordinator's lock, which only delay steps.
func TestSearch_Registers(t *testing.T) {
	for _, scope := range registerScopes {
		if scope.depth > statespace.Depth() {
			continue
		}
		t.Run(scope.String(), func(t *testing.T) {
			s := newRegisterSearch(scope)
			model := statespace.Model[registerState]{Initial: s.initialState(), Next: s.next, Key: s.key, Check: s.check, Describe: s.describe}
			model.Explore().Report(t)
			if !s.hasCompleted {
				t.Error("no history has a result for every request")
			}
		})
	}
}

// registerHistory is what the clients have observed, followed by a last get.
type registerHistory struct {
	requests [registerMaxAttempts]registerRequest
	chain    string // the writes that lead to the value of the last get; see registerProposal
	last     registerVersion
}

// check adds a last get through each majority, which returns its highest copy, and requires a linearizable history.
func (s *registerSearch) check(w registerState) statespace.Verdict {
	if w.violation != "" {
		return statespace.Verdict{Cause: w.violation}
	}
	for i := range w.attempts {
		if p := w.attempts[i].proposal; p != nil && s.proposalOf(&w, p.object) != p {
			return statespace.Verdict{Cause: "two proposals have one ballot"}
		}
	}

	for i := range w.nodes {
		highest := w.nodes[i].object
		if other := w.nodes[(i+1)%len(w.nodes)].object; other.Ballot() != highest.Ballot() { // merging equal copies is slow
			highest = causal.Join(highest, other)
		}
		if !s.isLinearizable(registerHistory{w.requests, s.proposalOf(&w, highest).chain, registerVersionOf(highest)}) {
			return statespace.Verdict{Cause: "a further get can make the history not linearizable"}
		}
	}
	return statespace.Verdict{}
}

func (s *registerSearch) isLinearizable(h registerHistory) bool {
	isLinearizable, isKnown := s.verdicts[h]
	if isKnown {
		return isLinearizable
	}

	isComplete := true
	for slot := range s.kinds {
		isComplete = isComplete && h.requests[s.requestOf(int8(slot))].result != registerPending
	}
	s.hasCompleted = s.hasCompleted || isComplete

	s.verdicts[h] = s.canOrder(&h, 0, registerVersionOf(s.initial.object), h.chain)
	return s.verdicts[h]
}

// canOrder is the specification. It reports whether the requests that are not in the set done have an order, from the
// version current, in which exactly the writes in chain take effect and every result is true.
func (s *registerSearch) canOrder(h *registerHistory, done uint8, current registerVersion, chain string) bool {
	isComplete := chain == "" && current == h.last
	for i := range int8(len(s.kinds)) {
		r, kind := h.requests[i], s.kinds[i]
		if !r.hasBegun || done&(1<<i) != 0 {
			continue
		}
		isComplete = isComplete && r.result == registerPending
		if r.follows&^done != 0 {
			continue
		}

		// A get or a rejection leaves the value unchanged.
		canApply := !kind.isGet() && (kind != registerCreate || current == registerAbsent) && (kind != registerSwap || current == r.target)
		if r.result == registerResultOfGet(current) || r.result == registerRejected && !canApply {
			if s.canOrder(h, done|1<<i, current, chain) {
				return true
			}
			continue
		}

		// Any other request must be the next write in the chain. One without a result may also be left out.
		mayHaveApplied := r.result == registerSucceeded || r.result == registerPending
		if !mayHaveApplied || !canApply || chain == "" || s.requestOf(int8(chain[0])) != i {
			continue
		}
		written := registerVersionBy(int8(chain[0]))
		if kind == registerDelete {
			written = registerAbsent
		}
		if s.canOrder(h, done|1<<i, written, chain[1:]) {
			return true
		}
	}
	return isComplete
}

// describe returns a state's last step, and the results that the clients have by then.
func (s *registerSearch) describe(w registerState) string {
	nameOf := func(slot int8) string { return fmt.Sprintf("%s %d", s.kinds[slot], slot+1) }
	line := fmt.Sprintf("%c: ", 'a'+w.step.node)
	if w.step.slot != registerNoAttempt {
		line += nameOf(w.step.slot) + " "
	}
	line += w.step.verb
	if strings.HasSuffix(w.step.verb, "ballot") {
		line += fmt.Sprint(" ", w.attempts[w.step.slot].ballot.Time().Sub(registerNow).Milliseconds())
	}

	var results []string
	for slot, r := range w.requests {
		if r.result != registerPending {
			results = append(results, fmt.Sprint(nameOf(int8(slot)), " ", r.result))
		}
	}
	if len(results) > 0 {
		line += " (" + strings.Join(results, ", ") + ")"
	}
	return line
}

// requestOf returns the slot of the first attempt of the same request.
func (s *registerSearch) requestOf(slot int8) int8 {
	if slices.Contains([]registerKind{registerRetry, registerFailover, registerRepeat}, s.kinds[slot]) {
		return 0
	}
	return slot
}

// kindOf returns the kind of an attempt's request.
func (s *registerSearch) kindOf(slot int8) registerKind { return s.kinds[s.requestOf(slot)] }
