package document

import (
	"cmp"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// latestExpiry returns the time at which the last entry expires, or 0 for never. Reads report it as the document's
// expiry.
func (d *Document) latestExpiry() (last int64) {
	forever := false
	d.root.forEachEntry(func(e *entry) { last, forever = max(last, e.Expiry), forever || e.Expiry == 0 })
	if forever {
		return 0
	}
	return last
}

// renewAll sets the expiry of every entry that w has seen to w.Expiry. The entries are rewritten in timestamp order, so
// that the visible value does not change.
func (d *Document) renewAll(w *Writer) {
	var old []entry
	d.root.dropSubtree(func(e *entry) bool {
		stale := w.mayReplace(e) && e.Expiry != w.Expiry
		if stale {
			old = append(old, *e)
		}
		return stale
	})
	slices.SortFunc(old, func(a, b entry) int { return cmp.Or(cmp.Compare(a.Stamp, b.Stamp), a.Dot.Compare(b.Dot)) })
	counters := make(map[path][]entry)
	for _, e := range old {
		if e.isCounter() {
			counters[e.path] = append(counters[e.path], e)
		}
	}
	for _, e := range old {
		n := d.nodeAt(e.path)
		same := counters[e.path]
		switch {
		case !e.isCounter():
			w.addEntry(n, e.ContentType, e.json)
		case e.Dot == same[len(same)-1].Dot:
			n.rewriteCounters(same, w)
		}
	}
}

// rewriteCounters replaces several counters with one that has w's expiry. The new counter inherits their lists of
// recent increments, so that reads still count an increment once if another actor has applied it too.
func (n *node) rewriteCounters(counters []entry, w *Writer) {
	sum := (&node{entries: counters}).counterTotal()
	if !sum.IsInt64() { // these counters overflow int64 when summed alone, so leave them unmerged
		n.entries = append(n.entries, counters...)
		return
	}
	e := w.newEntry(entry{Sibling: causal.Sibling{ContentType: kindCounter, Expiry: w.Expiry}, path: n.path, sum: sum.Int64()})
	e.copyOps(counters)
	e.trimOps(n.entries, w.stored)
	e.encode()
	n.entries = append(n.entries, e)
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
