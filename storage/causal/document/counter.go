package document

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"math/big"
	"slices"
	"strconv"

	"github.com/hengedb/henge/storage/causal"
)

// increment adds to the counter entry of the coordinator's actor. As in a PN-counter, each actor has its own entry, and
// a read sums them.
func (n *node) increment(w *Writer, by json.RawMessage) error {
	add, err := Whole(string(by))
	if err != nil {
		return fmt.Errorf("%w: inc %q: %w", ErrInvalid, n.path, err)
	}
	n.normalizeInteger(w)
	if typ, _ := n.visibleType(); typ != typeInteger && typ != typeNone {
		return fmt.Errorf("%w: inc %q: found %s, want a whole number", ErrInvalid, n.path, n.describeValue(typ))
	}
	if sum := n.counterTotal(); !sum.Add(sum, big.NewInt(add)).IsInt64() {
		return fmt.Errorf("%w: inc %q by %d gives %v", ErrOverflow, n.path, add, sum)
	}
	e := w.newEntry(entry{Sibling: causal.Sibling{ContentType: kindCounter}, path: n.path})
	prev := slices.IndexFunc(n.entries, func(other entry) bool { return other.ContentType == kindCounter && other.Dot.Actor == e.Dot.Actor })
	if prev >= 0 {
		e.sum = n.entries[prev].sum
		e.ops = n.entries[prev].ops
		e.inheritExpiry(&n.entries[prev], w)
		if w.DatesIncrements {
			e.advanceCheckpoints(&n.entries[prev], w.Now)
		}
		n.entries = slices.Delete(n.entries, prev, prev+1)
	}
	if w.Expiry != 0 {
		e.Expiry = w.Expiry
	}
	e.dropDuplicateOps(n.entries)
	e.sum = e.sum + add
	e.ops = append(e.ops, counterOp{shortOpID(w.Op), add})
	e.trimOps(n.entries, w.stored)
	e.encode()
	n.entries = append(n.entries, e)
	return nil
}

// inheritExpiry gives a counter the expiry of the entry that it replaces. An expiry from before the document expired as
// a whole must not turn into an explicit field TTL, which no renewal would extend.
func (e *entry) inheritExpiry(old *entry, w *Writer) {
	switch {
	case old.HasWriteTime() || old.Expiry == 0 || w.Expiry != 0:
		e.Expiry = old.Expiry
	case w.documentExpiry == nil:
		e.Expiry = old.Expiry
		e.Meta = nil
	}
}

// normalizeInteger rewrites a stored number such as 30.0 or 3e1 as 30 before it is incremented, because reads in all
// releases add increments only to a plain integer literal. Puts must not normalize, because two nodes of different
// releases that apply the same put have to store the same bytes. The rewritten number keeps its timestamp, so that a
// value that was set concurrently still wins.
func (n *node) normalizeInteger(w *Writer) {
	r := n.latestRegister()
	if r == nil || typeOf(r.json) != typeScalar || !w.mayReplace(r) {
		return
	}
	value, err := Whole(string(r.json))
	if err != nil {
		return
	}
	old := *r
	n.dropEntries(func(e *entry) bool { return e.Dot == old.Dot })
	e := w.newEntry(entry{Sibling: causal.Sibling{ContentType: kindRegister, Expiry: old.Expiry}, path: n.path, json: strconv.AppendInt(nil, value, 10)})
	e.Stamp = old.Stamp
	e.Meta = old.Meta
	e.encode()
	n.entries = append(n.entries, e)
}

// dropDuplicateOps corrects double counting after two nodes have applied the same retried increment, each to its own
// CRDT counter entry. It subtracts an increment from e if an entry with a lower actor ID includes it too. Only the
// entry with the higher ID subtracts, because the increment would be lost if both did.
func (e *entry) dropDuplicateOps(others []entry) {
	e.ops = slices.DeleteFunc(slices.Clone(e.ops), func(op counterOp) bool {
		counted := slices.ContainsFunc(others, func(other entry) bool { return other.Dot.Actor < e.Dot.Actor && other.listsOp(op.id) })
		if counted {
			e.sum -= op.delta
		}
		return counted
	})
}

// trimOps limits the counter's list of recent increments, which is used to deduplicate retries, to maxOps. The oldest
// are dropped from the list but remain in the sum. An increment that another counter also lists is kept, because reads
// would otherwise count it twice. So is one that the stored object has pinned, which an unreachable node may list.
func (e *entry) trimOps(others []entry, stored *causal.Object) {
	unexamined := len(e.ops)
	e.ops = slices.DeleteFunc(e.ops, func(op counterOp) bool {
		unexamined--
		if unexamined < maxOps || stored.IsEntryPinned(op.id) {
			return false
		}
		return !slices.ContainsFunc(others, func(other entry) bool { return other.listsOp(op.id) })
	})
}

// Counted reports whether op is among the recent increments of any counter in the document, which means that op is a
// retry.
func (d *Document) Counted(op causal.OpID) bool {
	counted := false
	d.root.forEachEntry(func(e *entry) { counted = counted || e.listsOp(shortOpID(op)) })
	return counted
}

// Foldable reports whether some path in a document has at least the given number of per-actor counter entries without
// an expiry, which are the ones that Shrink can merge.
func Foldable(o *causal.Object, counters int) bool {
	if o == nil || o.Policy != causal.Merge || len(o.Siblings) < counters {
		return false
	}

	// The counters of an expired document must not be added to those of its successor.
	lifetimes := o.Lifetimes()
	first := lifetimes.DocumentExpiry(&o.Siblings[0])
	if slices.ContainsFunc(o.Siblings, func(s causal.Sibling) bool { return lifetimes.DocumentExpiry(&s) != first }) {
		return false
	}

	perPath := make(map[path]int)
	for i := range o.Siblings {
		if e, err := decodeEntry(o.Siblings[i]); err == nil && e.isFoldable() {
			if perPath[e.path]++; perPath[e.path] >= counters {
				return true
			}
		}
	}
	return false
}

// isFoldable reports whether e is a counter that GC may merge with those of other actors. A counter with its own expiry
// is not merged, because the result would miss a concurrent renewal.
func (e *entry) isFoldable() bool { return e.isCounter() && e.Expiry == 0 }

// Shrink compacts a CRDT document at the end of a GC round. It merges the counter entries of actors that are not in
// liveActors or, if there is nothing to merge, prunes the version vector.
//
// It never does both in one round. A replica that missed the round still has the original counters, and drops them in a
// merge only while the version vector covers their dots. Only a later round can prove that no replica has them.
func Shrink(o *causal.Object, liveActors []causal.Actor, epoch causal.Epoch) (*causal.Object, error) {
	folded, err := foldCounters(o, liveActors, epoch)
	if err != nil || folded != nil {
		return folded, err
	}
	if !o.IsPrunable() {
		return o, nil
	}
	return o.PruneContext(), nil
}

// foldCounters replaces, at each path, the counters of actors that no longer write with a single entry that holds their
// sum (a fold). It returns nil if no path has two such counters. Every restart creates new actors, so a counter would
// otherwise grow without bound.
//
// The result is deterministic: replicas that fold the same object with the same live actors and GC epoch create the
// same entry. Folding is safe only in a GC round, because a counter that was still in flight would be counted in
// addition to the fold.
func foldCounters(o *causal.Object, liveActors []causal.Actor, epoch causal.Epoch) (*causal.Object, error) {
	retired := make(map[path][]entry)
	rest := make(map[path][]entry)
	next := *o
	next.Siblings = nil
	for _, s := range o.Siblings {
		if s.Tombstone {
			return nil, nil
		}
		if s.ContentType == causal.ExpiryEntry {
			next.Siblings = append(next.Siblings, s)
			continue
		}
		e, err := decodeEntry(s)
		if err != nil {
			return nil, err
		}
		if e.isFoldable() && !slices.Contains(liveActors, s.Dot.Actor) {
			retired[e.path] = append(retired[e.path], e)
			continue
		}
		rest[e.path] = append(rest[e.path], e)
		next.Siblings = append(next.Siblings, s)
	}
	folded := false
	for _, p := range slices.Sorted(maps.Keys(retired)) {
		f, ok := newFold(retired[p], rest[p], epoch)
		if !ok {
			for i := range retired[p] {
				next.Siblings = append(next.Siblings, retired[p][i].Sibling)
			}
			continue
		}
		folded = true
		next.Siblings = append(next.Siblings, f.Sibling)
		next.Context = next.Context.Join(causal.NewContext(next.Context.Stamp(), f.Dot))
	}
	if !folded {
		return nil, nil
	}
	slices.SortFunc(next.Siblings, func(a, b causal.Sibling) int { return a.Dot.Compare(b.Dot) })
	return &next, nil
}

// newFold merges the counters that actors no longer in use have left at one path into a single entry. It reports false
// if there are fewer than two, or if their sum overflows int64, which is possible even when the total with the other
// counters does not.
func newFold(retired, others []entry, epoch causal.Epoch) (f entry, ok bool) {
	sum := (&node{entries: retired}).counterTotal()
	if len(retired) < 2 || !sum.IsInt64() {
		return f, false
	}
	slices.SortFunc(retired, func(a, b entry) int { return cmp.Or(cmp.Compare(a.Stamp, b.Stamp), a.Dot.Compare(b.Dot)) })
	last := retired[len(retired)-1]
	f = entry{Sibling: causal.Sibling{ContentType: kindFold, Stamp: last.Stamp, Op: last.Op, Meta: last.Meta}, path: last.path, sum: sum.Int64()}
	actorHash := fnv.New64a()
	write := func(n uint64) { _, _ = actorHash.Write(binary.BigEndian.AppendUint64(nil, n)) } // hash writes never fail
	write(epoch.Number)
	write(epoch.Round)
	for i := range retired {
		e := &retired[i]
		write(uint64(e.Dot.Actor))
		write(e.Dot.Counter)
		f.folded = append(f.folded, e.Dot)
	}
	f.copyOps(retired)
	f.Dot = causal.Dot{Actor: causal.Actor(max(actorHash.Sum64(), 1)), Counter: 1}
	f.trimOps(others, nil) // the GC round has proved that no other copy exists
	f.encode()
	return f, true
}

// copyOps adds the recent increments of the given counters to e's deduplication list, each once.
func (e *entry) copyOps(counters []entry) {
	for i := range counters {
		for _, op := range counters[i].ops {
			if !e.listsOp(op.id) {
				e.ops = append(e.ops, op)
			}
		}
	}
}

// Knows returns the client's causal context, extended to account for GC. GC may have merged counter entries into one
// new entry after the client read them (see Shrink). If the context covers all the original entries, Knows adds the
// merged entry's dot, so that the client's write still supersedes it.
func Knows(o *causal.Object, seen causal.Context) causal.Context {
	if o == nil {
		return seen
	}
	for _, s := range o.Siblings {
		if s.ContentType != kindFold {
			continue
		}
		e, err := decodeEntry(s)
		if err == nil && !slices.ContainsFunc(e.folded, func(d causal.Dot) bool { return !seen.Covers(d) }) {
			seen = seen.Join(causal.NewContext(seen.Stamp(), s.Dot))
		}
	}
	return seen
}
