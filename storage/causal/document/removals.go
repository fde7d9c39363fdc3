package document

import (
	"cmp"
	"math"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// A coordinator can have every entry that an update's client has read, and yet lack a removal that the client has read,
// because a removal has no entry. It then stores entries that will disappear when that removal arrives. These can be
// any but those that the client's context lists. An update may proceed only if it keeps this invariant:
//
//	Whichever of the unlisted entries have been removed, the update succeeds and creates the same entries.
//
// Unless the update copies an entry, only three of its steps depend on the stored ones, and it suffices to try it with all
// unlisted entries and with none. A patch creates the placeholder of an empty object, and a document with fewer entries has
// at least the same empty objects. The size limits reject a document that has too many entries. And the check of a type passes
// with fewer entries if it passes with all, unless a value of another type is hidden behind the visible one.

// DependsOnRemovals reports whether an update can have another effect on o than on o with the removals that the update's
// client has read. now is in Unix milliseconds.
func DependsOnRemovals(u *Update, o *causal.Object, seen *causal.Seen, now int64) bool {
	all := o.Live(0) // with the expired entries, whose renewal o may lack too
	d, err := Of(all)
	if err != nil || u.copiesEntries(d) {
		return true
	}
	if checksTypes := len(u.Set)+len(u.Add)+len(u.Remove) > 0; checksTypes && d.root.hasHiddenType() {
		return true
	}

	listed := slices.DeleteFunc(slices.Clone(o.Live(now)), func(s causal.Sibling) bool {
		return !slices.ContainsFunc(seen.Ops, func(record causal.Operation) bool { return record.Dot == s.Dot })
	})
	withAll, errWithAll := u.countNewEntries(all, seen)
	withListed, errWithListed := u.countNewEntries(listed, seen)
	return errWithAll != nil || errWithListed != nil || withAll != withListed
}

// copiesEntries reports whether the update may copy the contents of one of d's entries into a new entry. An increment
// continues a counter, a restore keeps equal fields, and the removal of an element writes the rest of an array that was set
// as a whole.
func (u *Update) copiesEntries(d *Document) bool {
	copies := u.Restore != nil || len(u.Inc) > 0
	d.root.forEachEntry(func(e *entry) {
		copies = copies || e.ContentType == kindRegister && len(u.Remove[e.path.String()]) > 0
	})
	return copies
}

// hasHiddenType reports whether concurrent writes have left values of several types at one path of the subtree at n.
func (n *node) hasHiddenType() bool {
	visible, _ := n.visibleType()
	isNull := n.isNull() // unlike other scalars, it passes every check of a type
	isHidden := func(e entry) bool {
		alone := &node{entries: []entry{e}}
		own, _ := alone.visibleType()
		return own != visible || alone.isNull() != isNull
	}

	hidesFields := visible != typeObject && n.hasFields()
	return hidesFields || slices.ContainsFunc(n.entries, isHidden) || slices.ContainsFunc(n.children, (*node).hasHiddenType)
}

// countNewEntries applies the update to a copy of the given entries, and returns how many it creates.
func (u *Update) countNewEntries(entries []causal.Sibling, seen *causal.Seen) (count int, _ error) {
	d, err := Of(entries)
	if err != nil {
		return 0, err
	}

	// Like a real one, a new entry is outside the client's context, and is dated after all others.
	w := &Writer{Seen: &seen.Context, Mint: func() (causal.Dot, causal.Stamp, error) {
		count++
		return causal.Dot{Counter: math.MaxUint64}, math.MaxInt64 + causal.Stamp(count), nil
	}}
	err = cmp.Or(d.apply(u, w), w.checkGrowth(entries, d.Siblings()))
	return count, err
}
