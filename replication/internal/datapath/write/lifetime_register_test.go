//go:build long

package write

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the requests of a linearizable key in the search of lifetimes. Most run in one step. A delayed one pauses
// between its phases and before each acceptor, and may never end.
//
// A state records the values that the key could have on a single server, given the results so far. The set is empty
// once a result is not linearizable.

const (
	maxDelayedProposals = 2
	maxSerialValues     = 16 // far more than the orders of the delayed requests
)

// lifetimeGet is a read that must propose its result.
var lifetimeGet = &lifetimeWrite{op: datapath.OpGet}

// A delayedProposal belongs to a request that has passed its prepare phase.
type delayedProposal struct {
	kind    *lifetimeWrite // nil if there is no such request
	highest *causal.Object // what the prepare phase has read
	proposalResult
	coordinator, index int8
	epoch              int8 // of the prepare phase
	tick               int8 // of the proposal, from which its TTL runs
}

type proposalResult struct {
	object  *causal.Object
	outcome serialOutcome
}

// A serialOutcome is the result of a request.
type serialOutcome int8

const (
	serialPending serialOutcome = iota
	serialApplied
	serialRejected
)

// A serialValue is the state of a linearizable key on a single server.
type serialValue struct {
	hasValue bool
	index    int8 // of the write that has put the value
	expiry   int8 // the first tick at which the value is absent, or 0 for never
	context  serialContext
	delayed  [maxDelayedProposals]serialOutcome // what has become of the delayed requests
}

// A serialContext is the state of the client's causal context on a single server.
type serialContext int8

const (
	contextUnread serialContext = iota
	contextCurrent
	contextOld // a put or delete has followed its read
)

func (v serialValue) isLive(tick int8) bool { return v.hasValue && (v.expiry == 0 || tick < v.expiry) }

func (v serialValue) isShownAs(shown string, tick int8) bool {
	if !v.isLive(tick) {
		return shown == ""
	}
	return strings.Contains(shown, nameOfWrite(v.index))
}

func (v serialValue) outcomeOf(kind *lifetimeWrite, tick int8) serialOutcome {
	if kind.op == datapath.OpRenew && !v.isLive(tick) {
		return serialRejected
	}
	if kind.hasContext && v.context == contextOld && (kind.op == datapath.OpPut || v.isLive(tick)) {
		return serialRejected
	}
	return serialApplied
}

// after returns the value after a request that is not rejected.
func (v serialValue) after(kind *lifetimeWrite, index, tick int8) serialValue {
	if v.context == contextCurrent && (kind.op == datapath.OpPut || kind.op == datapath.OpDelete) {
		v.context = contextOld
	}

	switch kind.op {
	case datapath.OpGet:
		return v
	case datapath.OpDelete:
		return serialValue{context: v.context, delayed: v.delayed}
	case datapath.OpPut:
		v.hasValue = true
		v.index = index
	}

	v.expiry = 0
	if kind.ttl != 0 {
		v.expiry = tick + int8(kind.ttl/lifetimeTick) + 1
	}
	return v
}

// A serialValueSet is interned, and its values are sorted.
type serialValueSet struct {
	values [maxSerialValues]serialValue
	count  int
}

func (set *serialValueSet) list() []serialValue { return set.values[:set.count:set.count] }

func compareSerialValues(a, b serialValue) int {
	if a.hasValue != b.hasValue {
		if a.hasValue {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.expiry, b.expiry), cmp.Compare(a.context, b.context),
		slices.Compare(a.delayed[:], b.delayed[:]))
}

// internValues reorders its argument.
func (s *lifetimeSearch) internValues(values []serialValue) *serialValueSet {
	slices.SortFunc(values, compareSerialValues)
	values = slices.Compact(values)
	if len(values) > maxSerialValues {
		s.t.Fatalf("%d values are possible; raise maxSerialValues", len(values))
	}

	var set serialValueSet
	set.count = copy(set.values[:], values)
	return s.valueSets.get(set, func() *serialValueSet { return new(set) })
}

// keepPossible reduces the possible values to those that explain a result.
func (s *lifetimeSearch) keepPossible(st *lifetimeState, explains func(serialValue) bool) {
	values := slices.Clone(st.possible.list())
	st.possible = s.internValues(slices.DeleteFunc(values, func(v serialValue) bool { return !explains(v) }))
}

// addDelayedEffects adds the values that the key has if delayed requests take effect now, in any order.
func (s *lifetimeSearch) addDelayedEffects(st *lifetimeState) {
	if !s.bucket.Linearizable {
		return
	}

	// The loop also visits the values that it appends.
	values := slices.Clone(st.possible.list())
	for i := 0; i < len(values); i++ {
		for slot, d := range st.delayed {
			v := values[i]
			if d.object == nil || v.delayed[slot] != serialPending {
				continue
			}
			v.delayed[slot] = v.outcomeOf(d.kind, st.now)
			if v.delayed[slot] == serialApplied {
				v = v.after(d.kind, d.index, d.tick)
			}
			values = append(values, v)
		}
	}
	st.possible = s.internValues(values)
}

// recordRead records that a client has seen o.
func (s *lifetimeSearch) recordRead(st *lifetimeState, o *causal.Object) {
	shown := s.show(o, st.now)
	s.keepPossible(st, func(v serialValue) bool { return v.isShownAs(shown, st.now) })
	s.addDelayedEffects(st)
}

// recordChosen records the result of a request that has run in one step.
func (s *lifetimeSearch) recordChosen(st *lifetimeState, in lifetimeInput, result proposalResult) {
	var values []serialValue
	for _, v := range st.possible.list() {
		switch {
		case v.outcomeOf(in.kind, st.now) != result.outcome:
		case result.outcome == serialRejected:
			values = append(values, v)
		default:
			values = append(values, v.after(in.kind, in.index, st.now))
		}
	}
	st.possible = s.internValues(values)
	s.recordRead(st, result.object)
}

// ballotOfWrite returns a ballot that is above those of all earlier requests, including the prefix.
func ballotOfWrite(index int8) causal.Stamp { return causal.Stamp(10 + int(index)) }

// propose returns the proposal of a request whose prepare phase has read in.stored.
func (s *lifetimeSearch) propose(in lifetimeInput) proposalResult {
	return s.proposals.get(in, func() proposalResult {
		in.read = in.stored
		m := s.mutationOf(in)
		m.protocol = ProtocolRegister

		p := unchangedProposal(m.read, m.now)
		var err error
		if in.kind != lifetimeGet {
			p, err = m.propose()
		}
		o, objectErr := m.proposedObject(&p, ballotOfWrite(in.index))
		if err := cmp.Or(err, objectErr); err != nil {
			s.t.Fatalf("propose %v: %v", in.kind, err)
		}

		if p.verdict != nil {
			return proposalResult{s.intern(o), serialRejected}
		}
		return proposalResult{s.intern(o), serialApplied}
	})
}

// accept reports whether a replica votes for a proposal, and stores it if so.
func (s *lifetimeSearch) accept(st *lifetimeState, node int, proposed *causal.Object) bool {
	n := &st.nodes[node]
	var acceptor ballot.Acceptor
	acceptor.RaiseRegisterFloor(n.promised)

	vote := acceptor.Accept(0, ring.NodeID(node+1), proposed, n.actual)
	n.actual = cmp.Or(s.intern(vote), n.actual)
	return vote != nil
}

func (s *lifetimeSearch) registerSteps(st *lifetimeState, visit func(lifetimeState)) {
	for coordinator := range lifetimeReplicas {
		for peer := range lifetimeReplicas {
			if peer == coordinator || st.isMirrored(coordinator, peer) {
				continue
			}
			s.readRegister(st, coordinator, peer, visit)
			for _, kind := range s.kinds {
				s.runProposal(st, kind, coordinator, peer, visit)
			}
		}
	}

	for slot, d := range st.delayed {
		if d.object != nil {
			s.deliverProposal(st, slot, visit)
		} else if d.kind != nil {
			s.createProposal(st, slot, visit)
		}
	}
}

// readRegister returns the coordinator's value if both nodes have voted for it and it has not expired. Otherwise the read
// needs a proposal, and counts as a write.
func (s *lifetimeSearch) readRegister(st *lifetimeState, coordinator, peer int, visit func(lifetimeState)) {
	own := st.nodes[coordinator].actual
	vote := ballot.VoteIn(own, ring.NodeID(coordinator+1))
	isChosen := vote != ballot.NoVote && vote == ballot.VoteIn(st.nodes[peer].actual, ring.NodeID(peer+1))
	hasExpired := own != nil && own.Siblings[0].Expiry != 0 && s.show(own, st.now) == ""
	if !isChosen || hasExpired && s.fault != readsExpiredValue {
		s.runProposal(st, lifetimeGet, coordinator, peer, visit)
		return
	}

	next := st.after("n%d and n%d return their chosen value", coordinator, peer)
	s.recordRead(&next, own)
	if next.possible != st.possible {
		visit(next)
	}
	s.keepContext(st, own, visit)
}

// keepContext gives the client the one causal context that all its later writes use, from a read of a chosen value.
func (s *lifetimeSearch) keepContext(st *lifetimeState, chosen *causal.Object, visit func(lifetimeState)) {
	shown := s.show(chosen, st.now)
	if !s.usesContext() || st.clientRead.actual != nil || shown == "" {
		return
	}

	var values []serialValue
	for _, v := range st.possible.list() {
		if v.isShownAs(shown, st.now) {
			v.context = contextCurrent
			values = append(values, v)
		}
	}

	next := st.after("the client reads the chosen value")
	next.clientRead.actual = chosen
	next.possible = s.internValues(values)
	s.addDelayedEffects(&next)
	visit(next)
}

// runProposal prepares a request on two replicas, and then either completes it on the same two or delays it.
func (s *lifetimeSearch) runProposal(st *lifetimeState, kind *lifetimeWrite, coordinator, peer int, visit func(lifetimeState)) {
	if st.left.writes == 0 || kind.hasContext && st.clientRead.actual == nil {
		return
	}

	in := st.inputFor(coordinator, kind)
	in.seen = st.clientRead.actual
	in.stored = s.join(st.nodes[coordinator].actual, st.nodes[peer].actual)
	epoch := st.nodes[coordinator].epoch

	prepared := st.after("n%d prepares with n%d, and is delayed: %v", coordinator, peer, kind)
	prepared.nodes[coordinator].promised = ballotOfWrite(in.index)
	prepared.nodes[peer].promised = ballotOfWrite(in.index)
	prepared.left.writes--
	prepared.written++

	next := prepared.after("n%d and n%d choose: %v", coordinator, peer, kind)
	result := s.propose(in)
	if s.accept(&next, coordinator, result.object) && s.accept(&next, peer, result.object) {
		s.recordChosen(&next, in, result)
		visit(next)
	}

	if st.left.proposals > 0 {
		prepared.left.proposals--
		prepared.delayed[prepared.left.proposals] = delayedProposal{kind: kind, highest: in.stored, coordinator: int8(coordinator), index: in.index, epoch: epoch}
		visit(prepared)
	}
}

// createProposal resumes a delayed request on its coordinator, which is the first to accept the proposal.
func (s *lifetimeSearch) createProposal(st *lifetimeState, slot int, visit func(lifetimeState)) {
	d := st.delayed[slot]
	coordinator := int(d.coordinator)
	if !s.acceptsEpoch(&st.nodes[coordinator], d.epoch) {
		return
	}

	in := st.inputFor(coordinator, d.kind)
	in.stored = d.highest
	in.seen = st.clientRead.actual
	in.index = d.index
	d.proposalResult = s.propose(in)
	d.tick = st.now

	next := st.after("n%d accepts its delayed proposal: %v", coordinator, d.kind)
	next.delayed[slot] = d
	if s.accept(&next, coordinator, d.object) {
		s.addDelayedEffects(&next)
		visit(next)
	}
}

// deliverProposal lets a delayed proposal reach another replica. With that vote it is chosen, and its request returns.
func (s *lifetimeSearch) deliverProposal(st *lifetimeState, slot int, visit func(lifetimeState)) {
	d := st.delayed[slot]
	for i, n := range st.replicas() {
		if i == int(d.coordinator) || !s.acceptsEpoch(&n, d.epoch) {
			continue
		}

		next := st.after("the delayed proposal of n%d reaches n%d: %v", d.coordinator, i, d.kind)
		if s.accept(&next, i, d.object) {
			s.keepPossible(&next, func(v serialValue) bool { return v.delayed[slot] == d.outcome })
		} else {
			next.nodes[i].actual = s.join(n.actual, d.object)
		}
		if next.lifetimeFacts != st.lifetimeFacts {
			visit(next)
		}
	}
}
