//go:build long

package write

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the states of the search of lifetimes, and the steps that are neither writes nor collection.

// Nodes 0 to 2 are the key's replicas, of which node 0 leads the GC rounds.
const (
	lifetimeLeader   = 0
	lifetimeReplicas = 3
	lifetimeFallback = 3
)

// Time passes in ticks. A short TTL ends before the next tick, and a long one before the tick after that. A document keeps
// an expired entry for one tick.
const (
	lifetimeTick     = 20 * time.Hour
	lifetimeShortTTL = 10 * time.Hour
	lifetimeLongTTL  = 30 * time.Hour
)

func timeOfTick(tick int8) time.Time { return mutationTime.Add(time.Duration(tick) * lifetimeTick) }

// The actor IDs, apart from the replicas' first ones, which are those of statespace.Actors.
const (
	lifetimeSerialActor = 9
	lifetimeRestartStep = 10 // what a restart adds to a replica's actor ID
	lifetimePrefixActor = 40 // and upwards
	lifetimeHintActor   = 50 // and upwards, because each hint has its own
)

// A lifetimePair is an object, together with what it would be if nothing were ever collected. Both are interned.
type lifetimePair struct{ actual, uncollected *causal.Object }

// A lifetimeNode is a replica, the fallback with its hint, or the sender of a delayed message when it sent that.
type lifetimeNode struct {
	lifetimePair
	actor      causal.Actor
	promised   causal.Stamp // the highest ballot of a linearizable key that it has promised
	epoch      int8         // its raised GC epoch
	floor      causal.Stamp // the causal.Epoch.Floor of that epoch, if the node is a replica and the scope needs it
	generation int8         // of the bucket, in its cluster state
	isCurrent  bool         // it has every acknowledged write
}

// lifetimeFacts identifies a state.
type lifetimeFacts struct {
	left    lifetimeBudget
	now     int8 // in ticks
	written int8
	nodes   [lifetimeReplicas + 1]lifetimeNode
	message lifetimeNode
	round   lifetimeRound

	clientRead lifetimePair   // the source of the client's causal context
	numberRead string         // the field n, as that read has returned it
	serialRead *causal.Object // what the client would have read from serial

	// No single server returns what a replica has that has missed a write.
	isReadStale, hasUsedStaleRead bool

	// The checks compare the nodes with these.
	serial                *causal.Object // the key on a single server that never restarts or collects
	latestObject          *causal.Object // what the latest write of a sloppy scope has stored
	latestKind            *lifetimeWrite
	latestRenewal         *causal.Object // what that has stored, if the scope has only renewals and updates
	removedNames          uint8          // has a bit for each of lifetimeNames whose value has been removed
	hasMissedEntry        bool           // an update's coordinator has lacked an entry that its client had read
	beforeFold, afterFold *causal.Object // on the replica that has folded last

	// These are for a linearizable key.
	delayed  [maxDelayedProposals]delayedProposal
	possible *serialValueSet
}

// A lifetimeState is a state with the step that has led to it, which is formatted only for a report.
type lifetimeState struct {
	lifetimeFacts
	format string
	args   [3]any
}

// after returns a successor of st, which the caller then modifies.
func (st *lifetimeState) after(format string, args ...any) lifetimeState {
	next := lifetimeState{lifetimeFacts: st.lifetimeFacts, format: format}
	copy(next.args[:], args)
	return next
}

func (st *lifetimeState) replicas() []lifetimeNode { return st.nodes[:lifetimeReplicas] }

// generation returns the bucket's latest generation, which only node 0 can have missed.
func (st *lifetimeState) generation() int8 { return st.nodes[1].generation }

// A lifetimeSearch is the search of one scope.
type lifetimeSearch struct {
	lifetimeScope
	lifetimeCache
	t                testing.TB
	purge            gc.Task // the Reclaimer compares the same digests
	hasReachedAction bool    // see lifetimeScope.reaches
}

func newLifetimeSearch(t testing.TB, sc lifetimeScope) *lifetimeSearch {
	return &lifetimeSearch{lifetimeScope: sc, t: t, purge: gc.Task{Kind: gc.Purge}}
}

func (s *lifetimeSearch) model() statespace.Model[lifetimeState] {
	seed := maphash.MakeSeed()
	return statespace.Model[lifetimeState]{
		Initial:  s.initial(),
		Next:     func(st lifetimeState, visit func(lifetimeState)) { s.next(&st, visit) },
		Key:      func(st lifetimeState) uint64 { return maphash.Comparable(seed, st.lifetimeFacts) },
		Check:    func(st lifetimeState) statespace.Verdict { return statespace.Verdict{Cause: s.violation(&st)} },
		Describe: s.describe,
	}
}

// describe returns a step, and what a read of all nodes returns after it.
func (s *lifetimeSearch) describe(st lifetimeState) string {
	step := fmt.Sprintf(st.format, st.args[:strings.Count(st.format, "%")]...)
	shown := s.show(s.converge(&st, lifetimeLeader).actual, st.now)
	return fmt.Sprintf("%-100s %s", step, cmp.Or(shown, "absent"))
}

func (s *lifetimeSearch) initial() lifetimeState {
	st := lifetimeState{left: s.budget}

	// Apply the prefix, also to the single server.
	var o *causal.Object
	var value serialValue
	for i, kind := range s.prefix {
		in := lifetimeInput{kind: kind, stored: o, actor: causal.Actor(lifetimePrefixActor + i), index: int8(i - len(s.prefix)), generation: 1}
		if kind.isRival {
			in.stored = nil
			o = s.join(o, s.write(in))
		} else {
			o = s.write(in)
		}

		in.stored = st.serial
		in.actor = lifetimeSerialActor
		st.serial = s.write(in)
		value = value.after(kind, in.index, 0)
	}

	// An actor is not obsolete while it has a recent operation, so we assume that those of the prefix have been evicted.
	if s.usage != keyAtRest {
		withoutOps := *o
		withoutOps.Ops = nil
		o = s.intern(&withoutOps)
	}

	st.nodes[lifetimeFallback].generation = 1
	for i, actor := range statespace.Actors() {
		st.nodes[i] = lifetimeNode{actor: causal.Actor(actor), generation: 1, isCurrent: true}
		if s.bucket.Linearizable {
			s.accept(&st, i, o)
		} else {
			st.nodes[i].lifetimePair = lifetimePair{o, o}
		}
	}
	if s.bucket.Linearizable {
		st.possible = s.internValues([]serialValue{value})
	}
	return st
}

func (s *lifetimeSearch) next(st *lifetimeState, visit func(lifetimeState)) {
	if s.bucket.Linearizable {
		s.registerSteps(st, visit)
	} else if st.left.writes > 0 {
		s.writeSteps(st, visit)
	}

	s.repairSteps(st, visit)
	s.messageSteps(st, visit)
	s.collectionSteps(st, visit)
	s.restartSteps(st, visit)
	s.passTime(st, visit)
	s.recreateBucket(st, visit)
}

func (s *lifetimeSearch) passTime(st *lifetimeState, visit func(lifetimeState)) {
	if st.left.ticks == 0 {
		return
	}

	next := st.after("20 hours pass")
	next.left.ticks--
	next.now++
	s.addDelayedEffects(&next)
	visit(next)
}

// restartSteps retire an actor that has written the key. A restart also keeps its node from purging, but every purge is
// optional anyway.
func (s *lifetimeSearch) restartSteps(st *lifetimeState, visit func(lifetimeState)) {
	canBeNoticed := st.left.writes > 0 || s.reaches == gcFold && !st.round.isCommitted
	if st.left.restarts == 0 || !canBeNoticed {
		return
	}

	for i, n := range st.replicas() {
		if n.actual != nil && n.actual.Context.Covers(causal.Dot{Actor: n.actor, Counter: 1}) {
			next := st.after("n%d restarts", i)
			next.left.restarts--
			next.nodes[i].actor += lifetimeRestartStep
			visit(next)
		}
	}
}

// recreateBucket edits the cluster state, which needs a majority. Objects, hints and messages stay where they are.
func (s *lifetimeSearch) recreateBucket(st *lifetimeState, visit func(lifetimeState)) {
	if s.recreatedAs == nil || st.generation() > 1 {
		return
	}

	next := st.after("the bucket is dropped and created again, and n0 does not know")
	next.serial = nil
	next.round = lifetimeRound{}
	for i := range next.nodes {
		next.nodes[i].isCurrent = true
		if i != lifetimeLeader {
			next.nodes[i].generation++
		}
	}
	visit(next)
}

// acceptsEpoch reports whether a node stores an object that was read in the given epoch.
func (s *lifetimeSearch) acceptsEpoch(to *lifetimeNode, epoch int8) bool {
	return epoch >= to.epoch || s.fault == ignoresEpochs
}

// receive merges the sender's object into a node, which first catches up with the sender's cluster state. It reports false
// if the node rejects the object.
func (s *lifetimeSearch) receive(to *lifetimeNode, from lifetimeNode) bool {
	generation := max(to.generation, from.generation)
	isDropped := from.actual != nil && from.actual.Generation != uint64(generation)
	if isDropped || !s.acceptsEpoch(to, from.epoch) {
		return false
	}

	to.generation = generation
	to.lifetimePair = s.joinPairs(to.lifetimePair, from.lifetimePair)
	to.isCurrent = to.isCurrent || from.isCurrent
	return true
}

// readIn returns what a read in the given generation of the bucket finds of p. It omits only older generations.
func (p lifetimePair) readIn(generation int8) lifetimePair {
	read := func(o *causal.Object) *causal.Object {
		if o == nil || o.Generation < uint64(generation) {
			return nil
		}
		return o
	}
	return lifetimePair{read(p.actual), read(p.uncollected)}
}

// repairSteps merge one replica's object into another's, as anti-entropy, read repair and the read before a write do.
func (s *lifetimeSearch) repairSteps(st *lifetimeState, visit func(lifetimeState)) {
	// After the last write, repairs matter only to a round. Unless that trims, it needs equal replicas.
	canNoticeOrder := st.left.writes > 0 || s.bucket.Linearizable || s.usage != keyAtRest && st.left.rounds > 0
	if !canNoticeOrder {
		s.repairAll(st, visit)
		return
	}

	senders := st.replicas()
	if s.sharesHints {
		senders = st.nodes[:]
	}

	for from, sender := range senders {
		for to, n := range st.replicas() {
			if from != to && s.receive(&n, sender) && n != st.nodes[to] {
				next := st.after("n%d repairs n%d, or is read by it", from, to)
				next.nodes[to] = n
				visit(next)
			}
		}
	}
}

func (s *lifetimeSearch) repairAll(st *lifetimeState, visit func(lifetimeState)) {
	if st.left.rounds == 0 {
		return
	}

	next := st.after("the replicas converge")
	leader := &next.nodes[lifetimeLeader]
	for _, n := range next.replicas() {
		s.receive(leader, n)
	}
	for i := range lifetimeReplicas {
		s.receive(&next.nodes[i], *leader)
	}
	if next.nodes != st.nodes {
		visit(next)
	}
}

// messageSteps send a delayed message, deliver it to a replica or as a hint to the fallback, and hand off the hint.
func (s *lifetimeSearch) messageSteps(st *lifetimeState, visit func(lifetimeState)) {
	for i, n := range st.replicas() {
		if st.left.messages > 0 && st.left.writes > 0 && n.actual != nil {
			next := st.after("n%d sends a message that is delayed", i)
			next.left.messages--
			next.message = lifetimeNode{lifetimePair: n.lifetimePair, epoch: n.epoch, generation: n.generation}
			visit(next)
		}
	}

	for i, n := range st.nodes {
		if st.message.actual != nil && s.receive(&n, st.message) && n != st.nodes[i] {
			next := st.after("the delayed message reaches n%d", i)
			next.nodes[i] = n
			next.message = lifetimeNode{}
			visit(next)
		}
	}

	fallback := st.nodes[lifetimeFallback]
	for i, n := range st.replicas() {
		if fallback.actual != nil && s.receive(&n, fallback) {
			next := st.after("the fallback delivers its hint to n%d", i)
			next.nodes[i] = n
			next.nodes[lifetimeFallback] = lifetimeNode{epoch: fallback.epoch, generation: fallback.generation}
			visit(next)
		}
	}
}
