package causal

import "slices"

// A conditional write that loses its votes is stored all the same. If its client cannot merge siblings, it would make the
// key unreadable, so reads hide it. "Hiding a loser" in the package comment has the invariant and its proof.

// Lineage describes the latest exclusive version that a sibling is or has replaced. It is zero if there is none.
type Lineage struct {
	// Ballot is the timestamp of that version.
	Ballot Stamp
	// Base is a dot that the version has seen, and that stands for all ordinary values that it has replaced, directly or by way
	// of other exclusive versions: whoever has seen Base has seen them too. It may be zero if there are none.
	Base Dot
}

// isExclusive reports whether the version was written with Write.IsExclusive.
func (s *Sibling) isExclusive() bool { return s.Lineage.Ballot == s.Stamp && s.Stamp != 0 }

// LatestBallotOf returns the timestamp of an actor's latest exclusive sibling, or 0 if it has none.
func (o *Object) LatestBallotOf(actor Actor) (latest Stamp) {
	if o == nil {
		return 0
	}
	for i := range o.Siblings {
		if s := &o.Siblings[i]; s.isExclusive() && s.Dot.Actor == actor {
			latest = max(latest, s.Stamp)
		}
	}
	return latest
}

// inheritLineage notes that s, which is not exclusive, replaces another sibling. The losers that the other has hidden then
// stay hidden.
func (s *Sibling) inheritLineage(old *Sibling) {
	if old.Lineage.Ballot > s.Lineage.Ballot && old.Lineage.Ballot < s.Stamp {
		s.Lineage = old.Lineage
	}
}

// baseOf returns the Lineage.Base of an exclusive version that has the given dot, and replaces all siblings of o.
func (o *Object) baseOf(own Dot) Dot {
	var base, ofDeleted Dot
	hasValue := false
	for _, s := range o.withoutLosers() {
		if s.Tombstone && s.Expiry == 0 { // deleted, not reclaimed
			ofDeleted = s.Lineage.Base
			continue
		}

		hasValue = true
		needed := s.Dot
		if s.isExclusive() {
			needed = s.Lineage.Base
		}

		switch {
		case needed.impliesSeen(base):
			base = needed
		case !base.impliesSeen(needed):
			return own // no earlier dot stands for the values of two actors
		}
	}

	// A deleted value cannot be lost, but with its base the new version still hides the losers from before the delete.
	if !hasValue {
		return ofDeleted
	}
	return base
}

// impliesSeen reports whether every object that has seen d has also seen e. All objects have seen the zero dot.
func (d Dot) impliesSeen(e Dot) bool {
	return e == Dot{} || d.Actor == e.Actor && d.Counter >= e.Counter
}

// isLoser reports whether s is exclusive, and a later exclusive version has seen every ordinary value that s has replaced.
func (o *Object) isLoser(s Sibling) bool {
	return s.isExclusive() && slices.ContainsFunc(o.Siblings, func(t Sibling) bool {
		return t.Lineage.Ballot > s.Stamp && t.Lineage.Base.impliesSeen(s.Lineage.Base)
	})
}

func (o *Object) hidesLoser() bool {
	return len(o.Siblings) > 1 && slices.ContainsFunc(o.Siblings, o.isLoser)
}

// withoutLosers returns the other siblings. The caller must not modify the result.
func (o *Object) withoutLosers() []Sibling {
	if !o.hidesLoser() {
		return o.Siblings
	}
	return slices.DeleteFunc(slices.Clone(o.Siblings), o.isLoser)
}

// isCollectableLoser reports whether GC may remove s. It must keep the first version of a write whose retry has won,
// because reads would take the removal for a write that has replaced both.
func (o *Object) isCollectableLoser(s Sibling) bool {
	return o.isLoser(s) && !slices.ContainsFunc(o.Siblings, func(t Sibling) bool { return t.Op.IsSameWrite(s.Op) && !o.isLoser(t) })
}

func (o *Object) hasCollectableLoser() bool {
	return len(o.Siblings) > 1 && slices.ContainsFunc(o.Siblings, o.isCollectableLoser)
}
