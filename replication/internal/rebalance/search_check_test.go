package rebalance_test

import (
	"math/bits"
	"strings"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the verdicts of TestSearch_Layouts. None of them is allowed.

const (
	lostWrite         = "an acknowledged write is lost"
	strandedWrite     = "an acknowledged write has reached no primary"
	staleQuorum       = "a strict read or a scan misses an acknowledged write"
	staleLeasedRead   = "a get under a lease misses a write that W primaries have acknowledged"
	twoWinners        = "both creates have won"
	lostWinner        = "the winner's value is lost"
	forkedRegister    = "the register has two histories"
	staleRegister     = "a get of the register is stale"
	lostRegisterValue = "the highest ballot lacks a value that was acknowledged, or that a get could return"
	lostScannedValue  = "a scan has shown a value that never takes effect"
)

func (s *search) check(w world) statespace.Verdict {
	var cause string
	switch {
	case s.protocol == registers:
		cause = s.checkRegister(&w)
	case w.acked != 0:
		cause = s.checkWrites(&w)
	}
	return statespace.Verdict{Cause: cause}
}

// checkWrites judges the puts and the creates.
func (s *search) checkWrites(w *world) string {
	merged := s.object(s.mergeAll(w))
	for wr := range write(w.used.writes) {
		if w.acked&wr.set() == 0 {
			continue
		}

		switch {
		case s.protocol == creates && bits.OnesCount8(uint8(w.acked)) > 1:
			return twoWinners
		case merged.writes&wr.set() == 0:
			return lostWrite
		case s.protocol == creates && s.value(merged.value) != wr.String():
			return lostWinner
		}

		holders := s.nodesWith(w, func(o object) bool { return o.writes&wr.set() != 0 })
		if cause := s.checkReads(w, holders); cause != "" {
			return cause
		}
	}
	return ""
}

func (s *search) checkRegister(w *world) string {
	switch {
	case w.hasForked:
		return forkedRegister
	case w.hasStaleRead:
		return staleRegister
	case w.current == 0:
		return ""
	case !s.extends(s.object(s.mergeAll(w)).value, w.current):
		return lostRegisterValue
	}

	for value := range valueID(len(s.values.rows)) {
		if w.scanned&(1<<value) != 0 && !s.extends(value, w.current) && !s.extends(w.current, value) {
			return lostScannedValue
		}
	}
	return s.checkReads(w, s.nodesWith(w, func(o object) bool { return s.extends(o.value, w.current) }))
}

// checkReads judges the reads of a write that only the given nodes have.
func (s *search) checkReads(w *world, holders nodeSet) string {
	latest := s.version(w.latest)
	switch {
	case holders&latest.serving == 0 && s.isAtRest(w):
		return strandedWrite
	case w.lease.isHeld && !holders.has(w.lease.holder):
		return staleLeasedRead
	case s.protocol == sloppyPuts: // its quorums need not intersect
		return ""
	}

	for _, route := range latest.history {
		v := s.version(route)
		if stale := s.readers(w, route) & v.serving &^ holders; stale.size() >= v.readQuorum {
			return staleQuorum
		}
	}
	return ""
}

func (s *search) nodesWith(w *world, matches func(object) bool) (nodes nodeSet) {
	for n := range node(numNodes) {
		if matches(s.object(w.nodes[n].object)) {
			nodes |= n.set()
		}
	}
	return nodes
}

// mergeAll returns what the remaining members would converge to.
func (s *search) mergeAll(w *world) (all objectID) {
	for n := range node(numNodes) {
		if !s.version(w.latest).gone.has(n) {
			all = s.join(s.join(all, w.nodes[n].object), w.nodes[n].hint)
		}
	}
	return all
}

// isAtRest reports whether no layout change, hint or leftover remains to bring a write to the primaries.
func (s *search) isAtRest(w *world) bool {
	latest := s.version(w.latest)
	for n := range node(numNodes) {
		hasLeftover := w.nodes[n].object != 0 && !latest.stores().has(n)
		if !latest.gone.has(n) && (hasLeftover || w.nodes[n].hint != 0) {
			return false
		}
	}
	return latest.state.Change == nil
}

// readers returns the replicas that would serve a read under the given version.
func (s *search) readers(w *world, route versionID) (nodes nodeSet) {
	for n := range node(numNodes) {
		if s.version(route).stores().has(n) && s.serves(w, n, route) {
			nodes |= n.set()
		}
	}
	return nodes
}

// extends reports whether a value of the register equals an earlier one, or derives from it.
func (s *search) extends(value, earlier valueID) bool {
	return strings.HasPrefix(s.value(value), s.value(earlier))
}

// takeEffect records that a client has been told of a value of the register.
func (s *search) takeEffect(w *world, value valueID) {
	switch {
	case s.extends(value, w.current):
		w.current = value
	case !s.extends(w.current, value):
		w.hasForked = true
	}
}

// observeRegister records what a get without a proposal, or a scan without a get, could return now. Both return a serving
// replica's object if enough of the replicas that respond have voted for it.
func (s *search) observeRegister(w *world) {
	var votes [numNodes]causal.Stamp
	for n := range node(numNodes) {
		votes[n] = ballot.VoteIn(s.object(w.nodes[n].object).Object, n.id())
	}

	for _, route := range s.version(w.latest).history {
		v, readers := s.version(route), s.readers(w, route)
		for n := range node(numNodes) {
			if !(readers & v.serving).has(n) || votes[n] == ballot.NoVote {
				continue
			}

			var voters nodeSet
			for other := range node(numNodes) {
				if readers.has(other) && votes[other] == votes[n] {
					voters |= other.set()
				}
			}
			s.observeValue(w, v, voters, s.object(w.nodes[n].object).value)
		}
	}
}

func (s *search) observeValue(w *world, v *version, voters nodeSet, value valueID) {
	if v.isMajority[voters] {
		isReplaced := value != w.current && s.extends(w.current, value)
		w.hasStaleRead = w.hasStaleRead || isReplaced
		s.takeEffect(w, value)
	}

	// Unlike a get, a scan does not make its value take effect, so later states must not contradict it.
	if v.isChosenInScan[voters] && !s.extends(w.current, value) {
		w.scanned |= 1 << value
	}
}
