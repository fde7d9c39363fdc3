package document

import (
	"cmp"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// An entry that has expired on this replica may have been renewed on another. To drop it would remove it there too, so
// a write keeps recently expired entries, unless it replaces or removes their field. They are invisible, and do not count
// towards the size limits.

const (
	// maxExpiredBytes bounds what expired entries add to each write of a document whose fields expire continually.
	maxExpiredBytes = 32 << 10
	// entryOverhead is the approximate encoded size of an entry without its value.
	entryOverhead = 50
)

// loadExpired adds the entries of w.stored that have expired within w.Grace to the tree.
func (d *Document) loadExpired(w *Writer) error {
	lifetimes := w.stored.Lifetimes()
	for _, s := range siblingsOf(w.stored) {
		expiry := lifetimes.EntryExpiry(&s)
		switch {
		case s.Tombstone, !causal.IsExpired(expiry, w.Now), causal.IsExpired(expiry, w.Now-w.Grace.Milliseconds()):
		case s.ContentType == causal.ExpiryEntry:
			d.pastExpiries = append(d.pastExpiries, s)
		case s.HasWriteTime() && causal.IsExpired(s.Expiry, w.Now): // no renewal extends an explicit field TTL
		default:
			e, err := decodeEntry(s)
			if err != nil {
				return err
			}
			n := d.nodeAt(e.path)
			n.expired = append(n.expired, e)
		}
	}
	return nil
}

// dropExpired removes the expired entries that w has seen, for a write that replaces the whole document.
func (d *Document) dropExpired(w *Writer) {
	d.root.forEachNode(func(n *node) {
		n.expired = slices.DeleteFunc(n.expired, func(e entry) bool { return w.mayReplace(&e) && w.removes(&e) })
	})
}

// keptExpired returns the expired entries to store, which are the latest up to maxExpiredBytes. It exceeds that rather
// than separate entries that have expired together, so that a renewal brings back all of a document or nothing.
func (d *Document) keptExpired(lifetimes causal.Lifetimes) []causal.Sibling {
	kept := d.pastExpiries
	d.root.forEachNode(func(n *node) {
		for i := range n.expired {
			kept = append(kept, n.expired[i].Sibling)
		}
	})
	slices.SortFunc(kept, func(s, t causal.Sibling) int {
		return cmp.Compare(lifetimes.EntryExpiry(&t), lifetimes.EntryExpiry(&s))
	})

	size := 0
	for i := range kept {
		if size >= maxExpiredBytes && lifetimes.EntryExpiry(&kept[i]) != lifetimes.EntryExpiry(&kept[i-1]) {
			return kept[:i]
		}
		size += kept[i].Size + entryOverhead
	}
	return kept
}
