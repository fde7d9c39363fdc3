package rebalance_test

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math/bits"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file defines the states of TestSearch_Layouts, and connects them to the engine.

const (
	numNodes    = 5
	maxAttempts = 3
)

// A node is one of a to e.
type node uint8

func (n node) id() ring.NodeID { return ring.NodeID(n + 1) }
func (n node) set() nodeSet    { return 1 << n }
func (n node) String() string  { return string(rune('a' + n)) }

func nodeOf(id ring.NodeID) node { return node(id - 1) }

// A nodeSet has one bit per node.
type nodeSet uint8

const numSets nodeSet = 1 << numNodes

func (s nodeSet) has(n node) bool { return s&n.set() != 0 }
func (s nodeSet) size() int       { return bits.OnesCount8(uint8(s)) }

func (s nodeSet) ids() (ids []ring.NodeID) {
	for n := range node(numNodes) {
		if s.has(n) {
			ids = append(ids, n.id())
		}
	}
	return ids
}

func (s nodeSet) String() string {
	var names strings.Builder
	for _, id := range s.ids() {
		names.WriteString(nodeOf(id).String())
	}
	return names.String()
}

func setOf(ids []ring.NodeID) (s nodeSet) {
	for _, id := range ids {
		s |= nodeOf(id).set()
	}
	return s
}

func parseSet(names string) (s nodeSet) {
	for _, name := range names {
		s |= node(name - 'a').set()
	}
	return s
}

// A write is one of X, Y and Z.
type write uint8

func (w write) set() writeSet   { return 1 << w }
func (w write) op() causal.OpID { return causal.OpID{'X' + byte(w)} }
func (w write) String() string  { return string(rune('X' + w)) }

// A writeSet has one bit per write.
type writeSet uint8

// nodeState is what one node stores and knows.
type nodeState struct {
	knows    versionID
	object   objectID
	acceptor acceptorID

	hint     objectID
	hintFor  nodeSet
	hintAcks nodeSet

	sources  nodeSet // the old replicas that it has merged in the current copy phase
	restarts uint8
}

type attemptPhase uint8

const (
	ended attemptPhase = iota
	preparing
	stored
	acknowledged // it can still reach the remaining replicas
)

// An attempt is a write on one coordinator.
type attempt struct {
	route    versionID // the cluster state under which it counts its quorums
	proposer proposerID
	object   objectID // what it has read while it is preparing, and then what it has stored

	write       write
	coordinator node
	phase       attemptPhase
	clock       uint8   // the rank of its ballot's time among those of all attempts, from 1
	answered    nodeSet // the nodes that have promised, acknowledged or voted in this phase
	hintedFor   nodeSet // the replicas for which a fallback has stored a hint
}

// end keeps only the clock, which no later attempt may use again.
func (a *attempt) end() { *a = attempt{clock: a.clock} }

// A readLease is valid until a step has to wait for it, or its holder learns another cluster state.
type readLease struct {
	version         versionID
	holder, grantor node
	isHeld          bool
}

func (l readLease) isGrantedBy(n node) bool { return l.isHeld && l.grantor == n }

// A page is what a copier has read from a source, but not merged yet.
type page struct {
	object     objectID
	acceptor   acceptorID
	from, to   node
	isInFlight bool
}

// facts has all that determines a state's verdict and its successors.
type facts struct {
	nodes    [numNodes]nodeState
	attempts [maxAttempts]attempt
	created  [maxAttempts]objectID // by write, what a create has stored, while a retry may follow
	lease    readLease
	page     page
	latest   versionID // the last cluster state that was decided

	// What the clients have seen, or could have seen by now.
	scanned      valueSet // the values of the register in scans, unless they had taken effect
	current      valueID  // the latest value of the register that has taken effect
	acked        writeSet
	hasForked    bool // two values have taken effect, of which neither extends the other
	hasStaleRead bool

	used  counts
	begun uint8 // attempts
	moves uint8 // the changes that have begun
}

// A step describes how a state was reached. Its text refers to the other fields as $write, $from, $to, $nodes and $version.
type step struct {
	text     string
	write    write
	from, to node
	nodes    nodeSet
	version  versionID
	isAcked  bool
}

// A world is a state of the search.
type world struct {
	facts
	step step
}

// after returns a copy of w, which the caller then changes as the step does.
func (w *world) after(st step) world { return world{w.facts, st} }

// A search is the model of one scope.
type search struct {
	scope
	tables
	t           *testing.T
	replicaSets []string // scope.moves
	hasFinished bool     // some history has acknowledged a write and completed all changes
}

func newSearch(t *testing.T, c scope) *search {
	s := &search{scope: c, t: t, replicaSets: strings.Fields(c.moves)}
	s.addZeroValues()
	s.addFirstVersion()
	return s
}

func (s *search) explore() statespace.Result {
	seed := maphash.MakeSeed()
	key := func(w world) uint64 { return maphash.Comparable(seed, w.facts) }
	return statespace.Model[world]{Next: s.next, Key: key, Check: s.check, Describe: s.describe}.Explore()
}

func (s *search) next(w world, visit func(world)) {
	emit := func(next world) {
		s.forgetFinished(&next)
		if s.protocol == registers {
			s.observeRegister(&next)
		}
		if next.facts != w.facts {
			visit(next)
		}
	}

	s.changeLayout(&w, emit)
	s.transfer(&w, emit)
	s.runBackground(&w, emit)
	s.beginAttempts(&w, emit)
	for i := range w.begun {
		switch w.attempts[i].phase {
		case preparing:
			s.prepare(&w, i, emit)
		case stored, acknowledged:
			s.replicate(&w, i, emit)
		case ended:
		}
	}
}

// forgetFinished clears what can have no further effect, so that states which differ only in that are searched once.
func (s *search) forgetFinished(w *world) {
	canRetry := w.used.retries < s.limit.retries
	canBegin := canRetry || w.used.writes < s.limit.writes
	for i := range w.begun {
		a := &w.attempts[i]
		if !s.canContinue(w, a) {
			a.end()
		}
		if !canBegin {
			a.clock = 0
		}
	}

	if !canRetry {
		clear(w.created[:])
	}
	if w.nodes[w.lease.holder].knows != w.lease.version {
		w.lease = readLease{}
	}
}

func (s *search) describe(w world) string {
	v := s.version(w.step.version)
	version := fmt.Sprintf("v%d (%s: serving %v", v.state.Version, cmp.Or(v.entry.Phase, "steady"), v.serving)
	if other := v.involved() &^ v.serving; other != 0 {
		version += ", also " + other.String()
	}

	text := w.step.text
	if w.step.isAcked {
		text += ", and is acknowledged"
	}
	return strings.NewReplacer(
		"$write", w.step.write.String(), "$from", w.step.from.String(), "$to", w.step.to.String(),
		"$nodes", w.step.nodes.String(), "$version", version+")",
	).Replace(text)
}
