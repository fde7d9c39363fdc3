package storage

import "github.com/hengedb/henge/ring"

// scannedMetas holds the cache entries from one step of a scan, until the key locks can be taken to add them. It stops
// growing at maxStepBytes, because a step covers at least one segment, which can contain a partition key of any size.
type scannedMetas struct {
	bySegment [][]encodedMeta // from the first segment of the step
	bytes     int
}

// encodedMetaOverhead is the size of the slice headers in an encodedMeta.
const encodedMetaOverhead = 48

func newScannedMetas(r segmentRange) *scannedMetas {
	return &scannedMetas{bySegment: make([][]encodedMeta, r.last-r.first+1)}
}

func (m *scannedMetas) isFull() bool { return m.bytes >= maxStepBytes }

// add keeps an entry for segment i of the step. A document is cached with its value, so it may not fit the cache.
func (m *scannedMetas) add(cache *metaCache, i ring.Segment, entry encodedMeta) {
	if cache.fits(entry) {
		m.bySegment[i] = append(m.bySegment[i], entry)
		m.bytes += cap(entry.name) + cap(entry.value) + encodedMetaOverhead
	}
}

// cacheWarmer fills the metadata cache from a scan of some segments. After a crash the cache is empty, and the Merkle
// trees are recovered without a scan, so Usage.Count feeds it the objects that it reads anyway.
type cacheWarmer struct {
	trees    *Trees
	tree     *merkleTree
	treeID   uint64
	segments segmentRange
	leaves   []uint64 // by segment, the Merkle leaf as of the scan's snapshot
	metas    *scannedMetas
}

// newCacheWarmer must be called while the segments are locked for the scan's snapshot. It returns nil, which ignores all
// calls, if the partition has no Merkle tree.
func (ts *Trees) newCacheWarmer(r segmentRange) *cacheWarmer {
	tree := ts.partitions.treeOf(r.partition)
	if tree == nil {
		return nil
	}

	w := &cacheWarmer{trees: ts, tree: tree, treeID: tree.id.Load(), segments: r, metas: newScannedMetas(r)}
	for i := r.first; i <= r.last; i++ {
		w.leaves = append(w.leaves, tree.leaves[i].Load())
	}
	return w
}

// add collects the metadata of a scanned object, whose encoding has diskSize bytes.
func (w *cacheWarmer) add(segment ring.Segment, r Record, diskSize int) {
	if w == nil || w.metas.isFull() {
		return
	}
	meta := objectMeta{r.Object, r.Object.Digest(w.tree.secret, r.Key.Bucket, r.Key.Key), diskSize}
	w.metas.add(w.trees.metaCache, segment-w.segments.first, meta.encode(w.tree, r.Key))
}

// finish caches the collected metadata, except in segments that may have changed since the snapshot.
func (w *cacheWarmer) finish() {
	if w == nil {
		return
	}
	for i, metas := range w.metas.bySegment {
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
