//go:build long

package write

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the states of TestSearch_Registers. An attempt is identified by its slot, which is its index in the scope.

const (
	registerMaxAttempts               = 4
	registerNoAttempt   int8          = -1
	registerNoNode      int8          = -1
	registerPosition    ring.Position = 1
)

var registerNow = time.UnixMilli(1e12)

func registerStampAt(millis int) causal.Stamp {
	return causal.StampOf(registerNow.Add(time.Duration(millis) * time.Millisecond))
}

func registerNodeID(node int8) ring.NodeID { return ring.NodeID(node + 1) }

// registerVersion identifies a value, and is also its only byte.
type registerVersion int8

const (
	registerAbsent  registerVersion = 0
	registerInitial registerVersion = registerMaxAttempts + 1
)

func registerVersionBy(slot int8) registerVersion { return registerVersion(slot + 1) }

func registerVersionOf(o *causal.Object) registerVersion {
	if o == nil || o.Siblings[0].Tombstone {
		return registerAbsent
	}
	return registerVersion(o.Siblings[0].Value[0])
}

// registerResult is what a client has received.
type registerResult int8

const (
	registerPending registerResult = iota
	registerSucceeded
	registerRejected
	registerNotFound // followed by the results of the other gets; see registerResultOfGet
)

func registerResultOfGet(v registerVersion) registerResult {
	return registerNotFound + registerResult(v)
}

func (r registerResult) String() string {
	switch {
	case r <= registerNotFound:
		return [...]string{"is pending", "has succeeded", "was rejected", "has found nothing"}[r]
	case r == registerResultOfGet(registerInitial):
		return "has returned the initial value"
	}
	return fmt.Sprint("has returned the value of attempt ", int8(r-registerNotFound))
}

type registerPhase int8

const (
	registerUnsent   registerPhase = iota
	registerVoteRead               // it has read its own vote, and needs no ballot if one peer has the same
	registerPromised               // by its own node
	registerPrepared               // by a majority
	registerProposed               // and accepted by its own node
	registerEnded                  // its proposal, if any, can still arrive
)

// A registerProposal is immutable.
type registerProposal struct {
	object  *causal.Object
	chain   string // the slots of the attempts whose writes lead to it, a byte each
	results [registerMaxAttempts]registerResult
	content uint16 // identifies all that matters of the other fields, except for the ballot
}

type registerNode struct {
	promised causal.Stamp
	object   *causal.Object
	durable  *causal.Object // set only while the node's disk is stalled
}

type registerAttempt struct {
	phase    registerPhase
	at       int8  // the coordinator
	votes    uint8 // the set of nodes whose votes count
	unsynced uint8 // the set of nodes that have accepted the proposal without an fsync, as long as a repair may follow
	ballot   causal.Stamp
	read     *causal.Object
	proposal *registerProposal
	dot      causal.Dot // of the version that it has created
}

// A registerRequest is a client's view of all attempts of one request.
type registerRequest struct {
	hasBegun bool
	follows  uint8           // the set of requests that had a result when it began
	target   registerVersion // of a swap
	result   registerResult
}

type registerStep struct {
	verb       string
	slot, node int8
}

type registerState struct {
	nodes    [3]registerNode
	attempts [registerMaxAttempts]registerAttempt
	requests [registerMaxAttempts]registerRequest // by the slot of the first attempt

	repairs, powerCuts int8 // that the history may still use
	stalled            int8 // the node whose fsyncs will not end before it loses power
	restarted          int8
	dots               uint8 // created so far

	step      registerStep // that has led here
	violation string       // that the step has found
}

// registerSearch is the model of one scope.
type registerSearch struct {
	registerScope
	kinds        []registerKind
	initial      *registerProposal
	visit        func(registerState)
	hasCompleted bool // some history has a result for every request

	seed     maphash.Seed
	contents map[string]uint16 // see registerProposal
	verdicts map[registerHistory]bool
	promises map[[2]causal.Stamp]registerPromise // by the earlier promise and the ballot
}

func newRegisterSearch(scope registerScope) *registerSearch {
	s := &registerSearch{
		registerScope: scope, initial: &registerProposal{}, seed: maphash.MakeSeed(),
		contents: map[string]uint16{}, verdicts: map[registerHistory]bool{}, promises: map[[2]causal.Stamp]registerPromise{},
	}
	for kind := range strings.SplitSeq(scope.attempts, ",") {
		s.kinds = append(s.kinds, registerKind(kind))
	}

	if !scope.isAbsent {
		first := causal.Write{
			Dot: causal.Dot{Actor: 9, Counter: 1}, Stamp: registerStampAt(0), Op: causal.OpID{1, 9},
			Policy: causal.LWW, Generation: 1, Value: []byte{byte(registerInitial)},
		}
		s.initial.object = s.initial.object.Put(first).WithRegister(causal.RegisterState{Ballot: registerStampAt(0)})
	}
	return s
}

func (s *registerSearch) initialState() registerState {
	w := registerState{repairs: s.repairs, powerCuts: s.powerCuts, stalled: registerNoNode, restarted: registerNoNode}
	for i := range w.nodes {
		w.nodes[i].promised = registerStampAt(0)
		if !s.isAbsent {
			w.nodes[i].object = new(ballot.Acceptor).Accept(registerPosition, registerNodeID(int8(i)), s.initial.object, nil)
		}
	}
	return w
}

// proposalOf returns the proposal of which o is a copy.
func (s *registerSearch) proposalOf(w *registerState, o *causal.Object) *registerProposal {
	for i := range w.attempts {
		if p := w.attempts[i].proposal; p != nil && p.object.Ballot() == o.Ballot() {
			return p
		}
	}
	return s.initial
}

// contentOf numbers the proposals by what later steps can observe of them.
func (s *registerSearch) contentOf(p *registerProposal) uint16 {
	const separator = 0xff
	content := append(make([]byte, 0, 64), p.chain...)
	content = append(content, separator, byte(registerVersionOf(p.object)))
	for _, result := range p.results {
		content = append(content, byte(result))
	}
	for _, outcome := range p.object.Register.History {
		content = append(content, outcome.Op[:2]...)
	}
	for _, ops := range [...][]causal.Operation{p.object.Ops, p.object.Pins} {
		content = append(content, separator, byte(len(ops)))
		for _, op := range ops {
			content = append(content, op.Op[:2]...)
		}
	}

	if s.contents[string(content)] == 0 {
		s.contents[string(content)] = uint16(len(s.contents) + 1)
	}
	return s.contents[string(content)]
}

// appendBallots appends the ballots in use to an empty slice, in order.
func (w *registerState) appendBallots(all []causal.Stamp) []causal.Stamp {
	all = append(all, registerStampAt(0))
	add := func(b causal.Stamp) {
		if b != 0 && !slices.Contains(all, b) {
			all = append(all, b)
		}
	}
	for i := range w.attempts {
		add(w.attempts[i].ballot)
	}
	for i := range w.nodes {
		add(w.nodes[i].promised)
	}
	slices.Sort(all)
	return all
}

// hasCoordinator reports whether the attempt's later steps depend on its coordinator.
func (a *registerAttempt) hasCoordinator() bool { return a.ballot != 0 || a.phase == registerVoteRead }

// key identifies a state up to the names of the nodes, the dots, and the distances between ballots.
func (s *registerSearch) key(w registerState) uint64 {
	if w.violation != "" {
		return 0
	}
	ballots := w.appendBallots(make([]causal.Stamp, 0, registerMaxAttempts+1))
	rank := func(b causal.Stamp) byte { return byte(slices.Index(ballots, b) + 1) }
	copyOf := func(o *causal.Object, node int8) byte {
		if ballot.VoteIn(o, registerNodeID(node)) == ballot.NoVote {
			return rank(o.Ballot()) | 0x80
		}
		return rank(o.Ballot())
	}

	// Each node's record has all that the state says about it, so that sorting the records removes the nodes' names.
	var nodes [len(w.nodes)]uint64
	for node := range int8(len(w.nodes)) {
		n := &w.nodes[node]
		record := uint64(rank(n.promised))<<16 | uint64(copyOf(n.object, node))<<8 | uint64(copyOf(n.durable, node))
		for i := range s.kinds {
			a := &w.attempts[i]
			record = record<<3 | uint64(a.votes>>node&1)<<2 | uint64(a.unsynced>>node&1)<<1
			if a.hasCoordinator() && a.at == node {
				record |= 1
			}
		}
		if w.stalled == node {
			record |= 1 << 63
		}
		nodes[node] = record
	}
	slices.Sort(nodes[:])

	var attempts [registerMaxAttempts][8]byte
	for i := range s.kinds {
		a, r := &w.attempts[i], &w.requests[i]
		var content uint16
		if a.proposal != nil {
			content = a.proposal.content
		}
		attempts[i] = [8]byte{byte(a.phase), rank(a.ballot), rank(a.read.Ballot()), byte(content), byte(content >> 8), r.follows, byte(r.target), byte(r.result)}
	}
	return maphash.Comparable(s.seed, registerKey{nodes, attempts, [8]int8{w.repairs, w.powerCuts}})
}

// registerKey is the canonical form of a registerState. It has no padding, which makes it quick to hash.
type registerKey struct {
	nodes    [3]uint64
	attempts [registerMaxAttempts][8]byte
	faults   [8]int8
}
