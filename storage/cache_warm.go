package storage

import "github.com/hengedb/henge/ring"

// cacheWarmer fills the metadata cache from a scan of some segments. After a crash the cache is empty, and the Merkle
// trees are recovered without a scan, so Usage.Count feeds it the objects that it reads anyway.
type cacheWarmer struct {
	trees    *Trees
	tree     *merkleTree
	treeID   uint64
	segments segmentRange
	leaves   []uint64        // by segment, the Merkle leaf as of the scan's snapshot
	metas    [][]encodedMeta // by segment
}

// newCacheWarmer must be called while the segments are locked for the scan's snapshot. It returns nil, which ignores all
// calls, if the partition has no Merkle tree.
func (ts *Trees) newCacheWarmer(r segmentRange) *cacheWarmer {
	tree := ts.partitions.treeOf(r.partition)
	if tree == nil {
		return nil
	}

	w := &cacheWarmer{trees: ts, tree: tree, treeID: tree.id.Load(), segments: r, metas: make([][]encodedMeta, r.last-r.first+1)}
	for i := r.first; i <= r.last; i++ {
		w.leaves = append(w.leaves, tree.leaves[i].Load())
	}
	return w
}

// add collects the metadata of a scanned object, whose encoding has diskSize bytes.
func (w *cacheWarmer) add(segment ring.Segment, r Record, diskSize int) {
	if w == nil {
		return
	}
	meta := objectMeta{r.Object, r.Object.Digest(w.tree.secret, r.Key.Bucket, r.Key.Key), diskSize}
	if entry := meta.encode(w.tree, r.Key); w.trees.metaCache.fits(entry) {
		i := segment - w.segments.first
		w.metas[i] = append(w.metas[i], entry)
	}
}

// finish caches the collected metadata, except in segments that may have changed since the snapshot.
func (w *cacheWarmer) finish() {
	if w == nil {
		return
	}
	for i, metas := range w.metas {
		segment := w.segments.first + ring.Segment(i)
		lock := w.trees.partitions.locks[segment]
		if len(metas) == 0 || !lock.tryAcquire() {
			continue
		}
		if w.tree.id.Load() == w.treeID && w.tree.leaves[segment].Load() == w.leaves[i] {
			w.trees.metaCache.warm(metas)
		}
		lock.release()
	}
}
