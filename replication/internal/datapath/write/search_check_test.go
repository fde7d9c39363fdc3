//go:build long

package write

import (
	"bytes"
	"cmp"
	"math/bits"
	"slices"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file judges the states of search_test.go. It observes what each step has done to the siblings, and uses none of the
// records by which the product decides.

// writeEffects is what a write is meant to do, and what its attempts have done.
type writeEffects struct {
	sets, removes itemSet
	kept          itemSet  // what an attempt of a put has left in place, because it seemed unchanged
	repeated      itemSet  // what it has written again for that reason, so that a removal of the earlier entry applies to it
	replaced      writeSet // the writes of which it has replaced a version, directly or by way of others
	missed        writeSet // the writes that one of its versions has not seen
	versions      int8

	earliest       causal.Stamp // the timestamp of its earliest version
	newestReplaced causal.Stamp // the latest timestamp among the siblings that it has removed
}

// A causeSet records the steps of a history that the manual's limits depend on.
type causeSet uint8

const (
	// reapplied means that an acknowledged write was applied again, where no record of it could be found.
	reapplied causeSet = 1 << iota
	// misdated means that a retried write has replaced a version which a wrong clock has dated before an earlier one.
	misdated
	// overlapped means that an item was applied by the first run of its batch after the batch had been resent.
	overlapped
	// outOfReach means that a resent item was found applied, across a network partition or by a majority that had seen none
	// of the writes since.
	outOfReach
)

// recordEffects records what the event of h, a step of the given attempt, has done.
func (s *historySearch) recordEffects(h *history, a attempt) {
	found, object := h.event.found, h.event.stored
	c := &h.writes[a.write]
	if c.isSecondItem && a.isResent && !a.isFirstApplied && (s.quorums != majorities || found.RemembersSince(1)) {
		h.causes |= outOfReach
	}
	if !addsVersion(found, object) {
		return
	}

	seen := found
	if c.hasContext {
		seen = h.objectOf(c.context)
	}

	// A version has seen all that its coordinator or its context covers, except when it replaces only older siblings.
	replacesAll := a.isApplied || s.policy == ring.PolicyMerge
	var replaced writeSet
	hasEarlierVersion := false
	for _, v := range h.versions {
		write := writeOf(v.Op)
		hasEarlierVersion = hasEarlierVersion || write == a.write
		isRemoved := hasSibling(found, v.Dot) && !hasSibling(object, v.Dot)
		if write == a.write || !isRemoved && (!replacesAll || seen == nil || !seen.Context.Covers(v.Dot)) {
			continue
		}

		replaced |= 1 << write
		if isRemoved {
			c.newestReplaced = max(c.newestReplaced, v.Stamp)
		}
		if hasEarlierVersion && v.Stamp <= h.latestStampOf(a.write) && h.wrongClocks > 0 {
			h.causes |= misdated
		}
	}
	c.replaced |= replaced
	c.missed |= ^replaced
	c.versions++

	isForgotten := s.quorums != majorities && c.lacksDeadline || h.isBusy() && a.isReplay
	if c.ackedAt != 0 && a.isApplied && isForgotten {
		h.causes |= reapplied
	}
	if c.secondItem != nil && !a.isResent && c.resends > 0 {
		h.causes |= overlapped
	}

	if c.op == datapath.OpPut && s.policy == ring.PolicyMerge {
		entries, derived := s.read(h, object).entries, s.read(h, object).derived
		for i := range numItems {
			if c.sets.has(i) && !entries[i].has(a.write) {
				c.kept |= 1 << i
			}
			if derived[i].has(a.write) {
				c.repeated |= 1 << i
			}
		}
	}
	h.recordVersions(found, object)
}

func (h *history) latestStampOf(write int8) (latest causal.Stamp) {
	for _, v := range h.versions {
		if writeOf(v.Op) == write {
			latest = max(latest, v.Stamp)
		}
	}
	return latest
}

func (h *history) recordVersions(found, object *causal.Object) {
	h.versions = slices.Clip(h.versions)
	record := func(v causal.Operation) {
		if found != nil && found.Context.Covers(v.Dot) || slices.Contains(h.versions, v) {
			return
		}
		h.versions = append(h.versions, v)
		if c := &h.writes[writeOf(v.Op)]; c.earliest == 0 || v.Stamp < c.earliest {
			c.earliest = v.Stamp
		}
	}

	// A write to a document may leave no sibling.
	for i := 0; i < len(object.Ops) && object.Policy == causal.Merge; i++ {
		record(object.Ops[i])
	}
	for _, s := range object.Siblings {
		record(causal.Operation{Stamp: s.Stamp, Dot: s.Dot, Op: s.Op})
	}
}

func hasSibling(o *causal.Object, dot causal.Dot) bool {
	return o != nil && slices.ContainsFunc(o.Siblings, func(s causal.Sibling) bool { return s.Dot == dot })
}

func violation(cause string) statespace.Verdict { return statespace.Verdict{Cause: cause} }

func allowance(cause string) statespace.Verdict {
	return statespace.Verdict{Cause: cause, IsAllowed: true}
}

var (
	lostVerdict   = violation("lost: no chain of replacements leads to a visible value or a removal")
	undoneVerdict = violation("undone: an earlier write has replaced an acknowledged one")
)

// check judges what the replicas converge to. A read of fewer objects is the end of another history.
func (s *historySearch) check(h *history) statespace.Verdict {
	if h.steps == 0 {
		return statespace.Verdict{}
	}
	if e := h.event; e.verb == "prunes" && s.read(h, e.found) != s.read(h, e.stored) {
		return violation("pruning changes what is visible")
	}
	if s.checksJoin && (h.merged().Invariant() != nil || !s.mergesAgree(h)) {
		return violation("merges disagree")
	}

	// Most states are correct even if all their writes count as acknowledged, and finding out which do is slow.
	j := &judge{historySearch: s, h: h, reading: s.read(h, h.merged()), acked: ^writeSet(0)}
	if j.checkWrites().Cause == "" {
		return statespace.Verdict{}
	}
	j.acked = s.acknowledged(h)
	return j.checkWrites()
}

func (s *historySearch) read(h *history, o *causal.Object) reading {
	if s.readings[o] == nil && s.policy == ring.PolicyMerge {
		s.readings[o] = new(readDocument(o))
	} else if s.readings[o] == nil {
		s.readings[o] = new(readValues(o))
	}

	r := *s.readings[o]
	for _, sibling := range o.Siblings {
		if write := writeOf(sibling.Op); h.writes[write].writeKind == deleteValue {
			r.values[fieldF] |= 1 << write
			r.shown[fieldF] |= 1 << write
		}
	}
	return r
}

// mergesAgree reports whether the merge of any two views is the view of their union. Join is then commutative, associative
// and idempotent, so that replicas which have received the same objects are equal, as the model assumes.
func (s *historySearch) mergesAgree(h *history) bool {
	for _, a := range h.views {
		for _, b := range h.views {
			if !h.canHave(a, 0) || !h.canHave(b, 0) || a.set|b.set == 0 {
				continue
			}

			joined, want := s.join(a.object, b.object), h.objectOf(a.set|b.set)
			if joined == want {
				continue
			}
			if joined.Invariant() != nil || s.read(h, joined) != s.read(h, want) {
				return false
			}

			// Empty documents may differ in their tombstone until the next merge.
			if s.policy == ring.PolicyMerge && len(want.Live(0)) == 0 {
				joined, want = causal.Join(joined, want), causal.Join(want, joined)
			}
			if !bytes.Equal(joined.Append(nil), want.Append(nil)) {
				return false
			}
		}
	}
	return true
}

// acknowledged returns the writes that are complete, or that an ack could complete now.
func (s *historySearch) acknowledged(h *history) (set writeSet) {
	for write, c := range h.writes[:h.begun] {
		if c.ackedAt != 0 || s.quorums == unordered {
			set |= 1 << write
		}
	}

	for _, a := range h.attempts {
		if !a.isWaiting || set.has(a.write) || h.writes[a.write].secondItem != nil {
			continue
		}
		if slices.ContainsFunc(s.peersOf(h, a.node), func(peer int8) bool { return s.canComplete(h, a, peer) }) {
			set |= 1 << a.write
		}
	}
	return set
}

// A judge judges one state.
type judge struct {
	*historySearch
	reading
	h     *history
	acked writeSet
}

// checkWrites returns the first violation, or else an allowance, of which those for losses take precedence.
func (j *judge) checkWrites() (verdict statespace.Verdict) {
	for _, check := range []func(int8, item) statespace.Verdict{j.checkLoss, j.checkReturn} {
		for write := range j.h.begun {
			for items := j.h.writes[write].sets; items != 0; items &= items - 1 {
				next := check(write, item(bits.TrailingZeros16(uint16(items))))
				if next.Cause != "" && !next.IsAllowed {
					return next
				}
				verdict = cmp.Or(verdict, next)
			}
		}
	}
	return verdict
}

// valueOf returns the writes by whose name a write's value for an item is known.
func (j *judge) valueOf(write int8, i item) writeSet {
	if j.h.writes[write].repeatsFirstF && i == fieldF {
		return 1
	}
	return 1 << write
}

func (j *judge) isPresent(write int8, i item) bool {
	if i == counter {
		return j.counts[write] > 0
	}
	return j.values[i]&j.valueOf(write, i) != 0
}

// checkLoss requires an acknowledged value to be present, or to lead to one that is by a chain of replacements which
// respects real time. Its allowances are the list under "Durability" in docs/consistency.md.
func (j *judge) checkLoss(write int8, i item) statespace.Verdict {
	c := &j.h.writes[write]
	switch {
	case !j.acked.has(write):
		return statespace.Verdict{}
	case j.isPresent(write, i) && !j.isOverridden(write, i):
		return statespace.Verdict{}
	case !j.isPresent(write, i) && j.isSuperseded(write, i, 1<<write, c.follows):
		return statespace.Verdict{}

	case !j.isPresent(write, i) && !j.isSuperseded(write, i, 1<<write, ignoreOrder):
		return lostVerdict
	case j.h.causes&reapplied != 0:
		return allowance("an acknowledged write is applied again where it has no record")
	case j.h.causes&overlapped != 0:
		return allowance("a batch is resent before its deadline, and the first run applies an item late")
	case j.h.causes&outOfReach != 0 && j.h.isBusy():
		return allowance("a busy key has forgotten a batch, and its first item is applied again out of the second's reach")
	case j.h.causes&misdated != 0:
		return allowance("a retry replaces a later write that a wrong clock has dated before it")
	case j.isPresent(write, i) && j.h.wrongClocks > 0 && j.countDuplicated() > 0:
		return allowance("a wrong clock has dated a duplicate after a later write, which a document keeps only as a conflict")
	}
	return undoneVerdict
}

// isOverridden reports whether a document keeps a value only as a conflict, and shows that of an earlier write.
func (j *judge) isOverridden(write int8, i item) bool {
	if i > fieldG || j.shown[i]&j.valueOf(write, i) != 0 || j.quorums != majorities {
		return false
	}
	for other := range j.h.begun {
		if j.entries[i].has(other) && j.shown[i]&j.valueOf(other, i) != 0 && !j.h.writes[write].follows.has(other) {
			return false
		}
	}
	return true
}

// ignoreOrder is the value of isSuperseded's parameter earlier that accepts a chain in any order.
const ignoreOrder = writeSet(1) << maxWrites

// isSuperseded reports whether a chain of writes, each of which has replaced or followed the one before, leads from last to a
// value that is present, or to a removal. The chain so far, and the writes that have preceded any of its own, are excluded.
func (j *judge) isSuperseded(last int8, i item, chain, earlier writeSet) bool {
	// A put that leaves an item unchanged relies on the siblings of other writes.
	sources := writeSet(1) << last
	for other, c := range j.h.writes[:j.h.begun] {
		if (j.h.writes[last].kept | j.h.writes[last].repeated).has(i) && c.sets.has(i) && (i == setMember || j.valueOf(int8(other), i) == j.valueOf(last, i)) {
			sources |= 1 << other
		}
	}

	for next := range j.h.begun {
		d := &j.h.writes[next]
		if (chain | earlier).has(next) || d.versions == 0 || !d.removes.has(i) || j.knownTo(d)&sources == 0 {
			continue
		}

		// A write that replaces an item with others is no removal, because two such writes must not remove each other.
		replacements := d.sets
		if d.sets.has(i) {
			replacements = 1 << i
		}
		if replacements == 0 {
			return true
		}

		earlier := earlier
		if earlier != ignoreOrder {
			earlier |= d.follows
		}
		for k := range numItems {
			if replacements.has(k) && (j.isPresent(next, k) || j.isSuperseded(next, k, chain|1<<next, earlier)) {
				return true
			}
		}
	}
	return false
}

// knownTo returns the writes that a write may replace.
func (j *judge) knownTo(c *clientWrite) writeSet {
	switch {
	case j.policy == ring.PolicyLWW:
		return ^writeSet(0)
	case c.hasContext:
		return c.replaced
	}
	return c.replaced | c.follows
}

// checkReturn requires a value to stay away once an acknowledged write has replaced or removed it.
func (j *judge) checkReturn(write int8, i item) statespace.Verdict {
	if i == counter && j.counts[write] > 1 {
		return violation("an increment counts twice")
	}

	// A put that has left the item unchanged shows it again for its own sake.
	isShown := j.entries[i].has(write) && j.shown[i]&j.valueOf(write, i) != 0 || i == counter && j.counts[write] > 0
	if !isShown || slices.ContainsFunc(j.h.writes[:j.h.begun], func(d clientWrite) bool { return d.kept.has(i) }) {
		return statespace.Verdict{}
	}

	for later := range j.h.begun {
		d := &j.h.writes[later]
		isSameValue := d.sets.has(i) && (i == setMember || j.valueOf(later, i) == j.valueOf(write, i))
		hasReplaced := d.replaced.has(write) && j.policy != ring.PolicyLWW // there, any concurrent write may win
		mustReplace := hasReplaced || d.follows.has(write) && !d.hasContext && j.quorums == majorities
		if !j.acked.has(later) || !d.removes.has(i) || isSameValue || !mustReplace {
			continue
		}

		return j.explainReturn(write, later, i)
	}
	return statespace.Verdict{}
}

// explainReturn judges a value that has survived a later write. Its allowances are known issues in docs/limits.md.
func (j *judge) explainReturn(write, later int8, i item) statespace.Verdict {
	c, d := &j.h.writes[write], &j.h.writes[later]
	isDocument := j.policy == ring.PolicyMerge
	isDuplicated := c.versions > 1
	switch {
	case i == counter && j.racesWithIncrement(write, later):
		return allowance("returned: the reset of a counter races with an increment")
	case i == counter, i >= firstLine:
		return violation("returned: a counter or a line of the cart")
	case isDuplicated && !c.hasContext && j.hasReplacedNewer(c):
		return allowance("returned: one version of a write has replaced a write that is newer than another")

	case isDuplicated && isDocument && d.hasContext && d.op == datapath.OpPut:
		return allowance("returned: a put with a context leaves no marker for an entry that its coordinator lacks")
	case isDuplicated && isDocument && c.op == datapath.OpPut && c.kept != 0:
		return allowance("returned: only one version of a put has an entry for the field")
	case isDocument:
	case j.h.causes&overlapped != 0 && j.policy == ring.PolicyLWW:
		return allowance("returned: the first run of a batch applies an item late, which wins by its timestamp")
	case isDuplicated && j.h.isBusy():
		return allowance("returned: the key has forgotten the version that was replaced")
	case isDuplicated && j.countDuplicated() > 1:
		return allowance("returned: two writes that were applied twice pass for a cycle")
	case !d.replaced.has(write) && j.h.wrongClocks > 0:
		return allowance("returned: a wrong clock has dated a put before the value that it has missed")
	}
	return violation("returned: a value has survived a write that has replaced it")
}

func (j *judge) countDuplicated() (count int) {
	for _, c := range j.h.writes[:j.h.begun] {
		count += datapath.BoolToInt(c.versions > 1)
	}
	return count
}

// hasReplacedNewer is the condition under which the invariants let a replaced value return.
func (j *judge) hasReplacedNewer(c *clientWrite) bool {
	if j.policy == ring.PolicyMerge { // removal markers are dated in milliseconds
		return !c.newestReplaced.Time().Before(c.earliest.Time())
	}
	return c.newestReplaced >= c.earliest
}

func (j *judge) racesWithIncrement(write, reset int8) bool {
	for other, c := range j.h.writes[:j.h.begun] {
		if c.writeKind == increment && int8(other) != write && (c.missed.has(reset) || j.h.writes[reset].versions > 1) {
			return true
		}
	}
	return false
}
