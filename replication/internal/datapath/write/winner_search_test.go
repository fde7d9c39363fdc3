//go:build long

package write

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This test searches every short history of one key in a siblings bucket, in which updates without a merge function meet
// puts, deletes and updates with one, on three primaries and a fallback. It checks the claims of "Hiding a loser" in package
// causal, and allows no exception.
//
// A step runs the product's plan, mutation, proposer, acceptor and merge. As in search_test.go, a coordinator may have merged
// any of the objects that were stored so far. An exclusive write prepares one other primary, and is acknowledged with the
// vote of one. Any other write is acknowledged at once, because fallbacks can complete its quorum. A merging update is a put
// with any context, which includes all that its condition would accept.
//
// The model leaves out wrong clocks and restarts, which the search of package ballot has, and the retries and follow-ups of
// ordinary writes, which search_test.go has. The primaries count as interchangeable.

const (
	winnerFallback = numNodes
	winnerAttempts = 4
)

// A winnerKind is a kind of write.
type winnerKind struct {
	name, op                string
	hasContext, isExclusive bool
}

var (
	soleUpdate    = &winnerKind{name: "update", op: datapath.OpPut, isExclusive: true}
	soleDelete    = &winnerKind{name: "deleting update", op: datapath.OpDelete, isExclusive: true}
	mergingUpdate = &winnerKind{name: "merging update", op: datapath.OpPut, hasContext: true}
	sloppyPut     = &winnerKind{name: "put", op: datapath.OpPut}
	sloppyDelete  = &winnerKind{name: "delete", op: datapath.OpDelete}
)

// A winnerScope bounds the histories of one search.
type winnerScope struct {
	name    string
	isQuick bool // it runs without HENGE_SEARCH too
	kinds   []*winnerKind

	attempts   int8
	hasRetry   bool // the last attempt repeats the first write
	hasValue   bool // the first write is a put that all primaries store
	splitsOnce bool // other steps can come between the phases of the first exclusive write
}

func TestSearch_Winners(t *testing.T) {
	type kinds = []*winnerKind
	all := kinds{soleUpdate, soleDelete, mergingUpdate, sloppyPut, sloppyDelete}
	for _, sc := range []winnerScope{
		{name: "mixed", isQuick: true, attempts: 3, kinds: all},
		{name: "phases", isQuick: true, attempts: 3, kinds: kinds{soleUpdate, sloppyDelete}, splitsOnce: true},
		{name: "updates", isQuick: true, attempts: 4, kinds: kinds{soleUpdate}, hasValue: true},
		{name: "retry", isQuick: true, attempts: 4, kinds: kinds{soleUpdate, sloppyPut}, hasRetry: true},
		{name: "mixed-value", attempts: 4, kinds: all, hasValue: true},
		{name: "mixed-phases", attempts: 3, kinds: all, splitsOnce: true},
		{name: "mixed-retry", attempts: 4, kinds: all, hasRetry: true},
		{name: "four-updates", attempts: 4, kinds: kinds{soleUpdate, soleDelete}},
		{name: "four-writes", attempts: 4, kinds: kinds{soleUpdate, sloppyPut, mergingUpdate}},
	} {
		if !sc.isQuick && statespace.Depth() == statespace.Quick {
			continue
		}
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			s := &winnerSearch{winnerScope: sc, t: t, actors: statespace.Actors()}
			s.model().Explore().Report(t)
			if !s.hasHiddenLoser {
				t.Error("no history hides a loser")
			}
		})
	}
}

// A winnerWrite is a client's write.
type winnerWrite struct {
	*winnerKind
	etag    string   // what an exclusive write requires
	content writeSet // itself, and the contents of the values that it has read or, if it is blind, found
	isAcked bool
}

// A winnerAttempt is one sending of a write. The attempts begin in the order of their timestamps.
type winnerAttempt struct {
	write, node, peer int8
	promise           ballot.Ballot // what peer has promised
	proposer          ballot.Proposer
	read              *causal.Object // what peer has returned, until the write is stored
	isPrepared        bool
	stored            *causal.Object
}

// winnerFacts identifies a state.
type winnerFacts struct {
	nodes                   [numNodes + 1]*causal.Object
	writes                  [maxWrites]winnerWrite
	attempts                [winnerAttempts]winnerAttempt
	begun, tried, nodesUsed int8
}

// A winnerState is a state with the step that has led to it.
type winnerState struct {
	winnerFacts
	verb        string
	slot        int8
	found, read *causal.Object // by the coordinator and by the client, if the step has stored a write
}

type winnerSearch struct {
	winnerScope
	objectCache
	t              testing.TB
	actors         [numNodes]uint64
	hasHiddenLoser bool
}

func (s *winnerSearch) model() statespace.Model[winnerState] {
	s.seed = maphash.MakeSeed()
	s.reset()

	var initial winnerState
	if s.hasValue {
		initial = initial.begin(sloppyPut, winnerFallback)
		s.storeOrdinary(initial, nil, nil, func(st winnerState) { initial = st })
		initial.nodes = [...]*causal.Object{initial.attempts[0].stored, initial.attempts[0].stored, initial.attempts[0].stored, initial.attempts[0].stored}
	}
	key := func(st winnerState) uint64 {
		if st.tried == s.attempts && !s.splitsOnce { // only votes can follow, so remembering these would cost more than it saves
			return 0
		}

		// The cache forgets its objects when it is full, so their addresses do not identify them.
		facts := st.winnerFacts
		var hashes [len(facts.nodes) + 2*winnerAttempts]uint64
		objects := []**causal.Object{&facts.nodes[0], &facts.nodes[1], &facts.nodes[2], &facts.nodes[3]}
		for i := range facts.attempts {
			objects = append(objects, &facts.attempts[i].read, &facts.attempts[i].stored)
		}
		for i, o := range objects {
			hashes[i] = s.hash(*o)
			*o = nil
		}
		return maphash.Comparable(s.seed, facts) ^ maphash.Comparable(s.seed, hashes)
	}
	return statespace.Model[winnerState]{Initial: initial, Next: s.next, Key: key, Check: s.check, Describe: s.describe}
}

func (s *winnerSearch) describe(st winnerState) string {
	a := st.attempts[st.slot]
	text := fmt.Sprintf("%c (%s) %s n%d", writeNames[a.write], st.writes[a.write].name, st.verb, a.node+1)
	if st.writes[a.write].isExclusive {
		text += fmt.Sprintf(", prepared with n%d", a.peer+1)
	}
	return text + fmt.Sprintf(": %s; all merged: %s", describeObject(a.stored), describeObject(s.merged(&st)))
}

// views returns every merge of the given object with objects that have been stored.
func (s *winnerSearch) views(st *winnerState, least *causal.Object) []*causal.Object {
	views := []*causal.Object{least}
	for _, a := range st.attempts {
		for _, v := range views {
			if joined := s.join(v, a.stored); !slices.Contains(views, joined) {
				views = append(views, joined)
			}
		}
	}
	return views
}

func (s *winnerSearch) merged(st *winnerState) (all *causal.Object) {
	for _, a := range st.attempts {
		all = s.join(all, a.stored)
	}
	return all
}

// begin returns a state with a new write and its first attempt.
func (st winnerState) begin(kind *winnerKind, node int8) winnerState {
	st.writes[st.begun].winnerKind = kind
	st.begun++
	return st.try(st.begun-1, node)
}

func (st winnerState) try(write, node int8) winnerState {
	st.slot = st.tried
	st.attempts[st.slot] = winnerAttempt{write: write, node: node}
	st.tried++
	if node != winnerFallback {
		st.nodesUsed = max(st.nodesUsed, node+1)
	}
	return st
}

func (s *winnerSearch) next(st winnerState, visit func(winnerState)) {
	st.found, st.read = nil, nil
	for st.slot = range st.tried {
		if st.attempts[st.slot].isPrepared {
			s.storeExclusive(st, visit)
		}
		s.vote(st, visit)
	}
	if st.tried == s.attempts {
		return
	}

	// Of the primaries that have not acted yet, only one is tried.
	for node := range int8(winnerFallback + 1) {
		switch {
		case node > st.nodesUsed && node != winnerFallback:
		case s.hasRetry && st.tried == s.attempts-1:
			s.prepare(st.try(0, node), visit)
		default:
			s.beginWrites(st, node, visit)
		}
	}
}

func (s *winnerSearch) beginWrites(st winnerState, node int8, visit func(winnerState)) {
	for _, kind := range s.kinds {
		if kind.isExclusive {
			s.prepare(st.begin(kind, node), visit)
			continue
		}
		if s.hasRetry && st.begun == 0 {
			continue
		}

		reads := []*causal.Object{nil}
		if kind.hasContext {
			reads = s.views(&st, nil)
		}
		for _, found := range s.views(&st, st.nodes[node]) {
			for _, clientRead := range reads {
				s.storeOrdinary(st.begin(kind, node), found, clientRead, visit)
			}
		}
	}
}

func (s *winnerSearch) actorOf(node int8) causal.Actor {
	if node == winnerFallback {
		return numNodes + 1
	}
	return causal.Actor(s.actors[node])
}

func stampOfAttempt(slot int8) causal.Stamp { return causal.StampOf(timeAt(2*int(slot) + 2)) }

// mutationOf stands for Path.Begin, Path.newMutation and Tx.NextDot.
func (s *winnerSearch) mutationOf(st *winnerState, found *causal.Object) mutation {
	a := &st.attempts[st.slot]
	w := &st.writes[a.write]
	req := &writeRequest{op: w.op, opID: opOfWrite(a.write), value: []byte(writeNames[a.write:][:1])}
	if w.hasContext || w.isExclusive {
		req.options.Context = "token"
		req.clientContext = new(st.read.Seen())
	}
	if w.isExclusive {
		req.options.OneWinner = true
		req.options.IfMatch = w.etag
		if w.etag == "" {
			req.options.IfNoneMatch = "*"
		}
	}

	// A node's counters rise in the order in which it stores, and not in that in which the attempts begin.
	dot := causal.Dot{Actor: s.actorOf(a.node)}
	for _, other := range st.attempts {
		dot.Counter += uint64(datapath.BoolToInt(other.stored != nil && other.node == a.node))
	}
	dot.Counter++
	nextDot := func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
		return dot, max(stampOfAttempt(st.slot), max(seen.Stamp(), found.MaxStamp()).Next()), nil
	}

	bucket := ring.Bucket{Policy: ring.PolicySiblings, Generation: 1}
	plan := must.Get(newPlan(req, &planInput{bucket: bucket, replicas: numNodes}))(s.t)
	return mutation{
		req: req, protocol: plan.Protocol, isExclusive: plan.isExclusive, bucket: bucket, now: timeAt(0), nextDot: nextDot,
		mayHaveCopy: s.hasRetry && st.slot == s.attempts-1,
	}
}

func (s *winnerSearch) storeOrdinary(st winnerState, found, clientRead *causal.Object, visit func(winnerState)) {
	st.read = found
	if st.writes[st.begun-1].hasContext {
		st.read = clientRead
	}

	m := s.mutationOf(&st, found)
	object, _, err := m.run(found, applyAndComplete)
	must.Do(s.t, err)
	st.writes[st.begun-1].isAcked = true
	visit(s.afterStore(st, found, object))
}

func (s *winnerSearch) afterStore(st winnerState, found, object *causal.Object) winnerState {
	a := &st.attempts[st.slot]
	a.stored = s.intern(object)
	st.nodes[a.node] = a.stored
	st.found = found
	st.verb = "is stored on"

	w := &st.writes[a.write]
	w.content |= 1<<a.write | st.contentOf(shownWrites(st.read))
	return st
}

// acceptorOf returns a primary's acceptor with all its promises.
func (st *winnerState) acceptorOf(node int8) *ballot.Acceptor {
	acceptor := new(ballot.Acceptor)
	for _, a := range st.attempts {
		if a.peer == node && !a.promise.IsZero() {
			acceptor.Promise(0, a.promise, 0)
		}
	}
	return acceptor
}

// prepare runs the first phase of the latest attempt, with each other primary.
func (s *winnerSearch) prepare(st winnerState, visit func(winnerState)) {
	node := st.attempts[st.slot].node
	if node == winnerFallback {
		return
	}

	for peer := range min(st.nodesUsed+1, numNodes) {
		if peer == node {
			continue
		}

		next := st
		next.nodesUsed = max(st.nodesUsed, peer+1)
		a := &next.attempts[st.slot]
		a.peer = peer
		a.promise = a.proposer.Begin(stampOfAttempt(st.slot), s.actorOf(node), opOfWrite(a.write))
		a.proposer.ObserveRival(st.acceptorOf(peer).Rival(0, a.promise))
		a.read = st.nodes[peer]
		a.isPrepared = true
		must.Do(s.t, a.proposer.CheckRank()) // the clocks are right

		isFirst := !slices.ContainsFunc(st.attempts[:], func(a winnerAttempt) bool { return !a.promise.IsZero() })
		if s.splitsOnce && isFirst {
			next.verb = "begins on"
			visit(next)
		} else {
			s.storeExclusive(next, visit)
		}
	}
}

// storeExclusive stores a prepared attempt. The client of a first attempt has read what makes its condition true.
func (s *winnerSearch) storeExclusive(st winnerState, visit func(winnerState)) {
	prepared := st.attempts[st.slot]
	localRival := func(b ballot.Ballot) causal.Stamp { return st.acceptorOf(prepared.node).Rival(0, b) }

	for _, found := range s.views(&st, s.join(st.nodes[prepared.node], prepared.read)) {
		next := st
		a, w := &next.attempts[st.slot], &next.writes[prepared.write]
		a.isPrepared = false
		a.read = nil
		if w.content == 0 {
			w.etag = read.ETagOf(found.Live(0))
			next.read = found
		}

		m := s.mutationOf(&next, found)
		m.read = found
		object, _, err := m.run(found, func(m mutation, stored *causal.Object) (*causal.Object, effect, error) {
			return m.applyAsProposer(&a.proposer, stored, localRival)
		})
		switch {
		case err == nil:
			visit(s.afterStore(next, found, object))
		case !slices.ContainsFunc(rejections, func(target error) bool { return errors.Is(err, target) }):
			s.t.Fatal(err)
		}
	}
}

var rejections = []error{request.ErrPrecondition, ballot.ErrOutranked, ballot.ErrMayHaveLost}

// vote sends an attempt's version to each primary that votes for it. What the others store, a later write can merge anyway.
func (s *winnerSearch) vote(st winnerState, visit func(winnerState)) {
	a := st.attempts[st.slot]
	if a.stored == nil || st.writes[a.write].isAcked {
		return
	}

	for voter := range min(st.nodesUsed+1, numNodes) {
		if voter == a.node || st.acceptorOf(voter).VotesAgainst(0, a.proposer.Ballot(), a.stored, st.nodes[voter]) {
			continue
		}

		next := st
		next.verb = fmt.Sprintf("wins the vote of n%d for", voter+1)
		next.nodesUsed = max(st.nodesUsed, voter+1)
		next.nodes[voter] = s.join(st.nodes[voter], a.stored)
		next.writes[a.write].isAcked = true
		visit(next)
	}
}

// shownWrites returns the writes whose values a read of o returns.
func shownWrites(o *causal.Object) writeSet {
	if o == nil {
		return 0
	}
	return readValues(o).entries[fieldF]
}

func (st *winnerState) contentOf(writes writeSet) (content writeSet) {
	for write := range st.begun {
		if writes.has(write) {
			content |= st.writes[write].content
		}
	}
	return content
}

// check judges what the replicas converge to. A read of fewer objects is the end of another history.
func (s *winnerSearch) check(st winnerState) statespace.Verdict {
	merged := s.merged(&st)
	shown := shownWrites(merged)

	var acked, deletes writeSet
	hasOrdinary := false
	for i, w := range st.writes[:st.begun] {
		acked |= writeSet(datapath.BoolToInt(w.isAcked)) << i
		deletes |= writeSet(datapath.BoolToInt(w.op == datapath.OpDelete)) << i
		hasOrdinary = hasOrdinary || !w.isExclusive && (i > 0 || !s.hasValue)
	}

	step := st.attempts[st.slot]
	switch {
	case acked&^st.contentOf(shown|deletes) != 0:
		return violation("lost: neither a visible value nor a delete includes an acknowledged write")
	case st.hasTwoWinners():
		return violation("two winners: neither of two acknowledged updates has seen the other")
	case !hasOrdinary && bits.OnesCount8(uint8(shown)) > 1:
		return violation("unreadable: updates without a merge function have left siblings")
	case st.found != nil && shownWrites(step.stored)&^shownWrites(st.found)&^(1<<step.write) != 0:
		return violation("returned: a write has revealed a loser")
	}
	return s.checkCollection(merged, shown)
}

func (st *winnerState) hasTwoWinners() bool {
	hasSeen := func(write, other int8) bool {
		return slices.ContainsFunc(st.attempts[:], func(a winnerAttempt) bool { return a.write == write && a.stored.HasRecord(opOfWrite(other)) })
	}
	isWinner := func(write int8) bool { return st.writes[write].isExclusive && st.writes[write].isAcked }

	for a := range st.begun {
		for b := range a {
			if isWinner(a) && isWinner(b) && !hasSeen(a, b) && !hasSeen(b, a) {
				return true
			}
		}
	}
	return false
}

// checkCollection runs a GC round on the converged object, which any replica may miss.
func (s *winnerSearch) checkCollection(merged *causal.Object, shown writeSet) statespace.Verdict {
	// Without a retry there are no duplicates, so whatever is hidden has lost.
	hidesValue := func(o *causal.Object) bool {
		return slices.ContainsFunc(o.Siblings, func(v causal.Sibling) bool { return !v.Tombstone && !shown.has(writeOf(v.Op)) })
	}
	if merged == nil || len(merged.Siblings) == 1 {
		return statespace.Verdict{}
	}
	s.hasHiddenLoser = s.hasHiddenLoser || hidesValue(merged)

	task := gc.Criteria{Now: timeAt(0), Replicas: numNodes}.TaskAtRest(merged)
	collected := must.Get(task.Apply(merged, gc.Round{}))(s.t)
	switch {
	case shownWrites(collected) != shown || shownWrites(causal.Join(collected, merged)) != shown:
		return violation("collection changes what is read")
	case !s.hasRetry && collected != nil && (shown == 0 || hidesValue(collected)):
		return violation("collection keeps a loser or a deleted key")
	}
	return statespace.Verdict{}
}
