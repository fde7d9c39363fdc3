package streaming

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// FillProgress records how far a partition has been copied from each of its other replicas. It is persisted after the
// objects that it covers, so a restart can safely resume from it. It is safe for concurrent use.
type FillProgress struct {
	// Identifies the rebalance step or partition rebuild that this progress belongs to.
	Version uint64                         `json:"changed"`
	Sources map[ring.NodeID]sourceProgress `json:"sources"`         // how far the partition has been copied from each replica; guarded by mu
	Bytes   uint64                         `json:"bytes,omitempty"` // the bytes of the partition received so far; guarded by mu

	mu             sync.Mutex
	partitionBytes uint64 // the largest estimate of the partition's size from any source replica; guarded by mu
	store          *storage.Store
	metaKey        string
}

// sourceProgress is the position reached on one source replica.
type sourceProgress struct {
	After JSONKey `json:"after,omitzero"`
	Done  bool    `json:"done,omitempty"`
}

// JSONKey is a storage.Key that survives JSON encoding, although keys may contain arbitrary bytes.
type JSONKey struct {
	Bucket string `json:"bucket,omitempty"`
	Key    []byte `json:"key,omitempty"`
}

// NewJSONKey converts a storage key.
func NewJSONKey(k storage.Key) JSONKey { return JSONKey{Bucket: k.Bucket, Key: []byte(k.Key)} }

// StorageKey is the inverse of NewJSONKey.
func (k JSONKey) StorageKey() storage.Key { return storage.Key{Bucket: k.Bucket, Key: string(k.Key)} }

// LoadFillProgress loads the progress of a partition copy that was saved under metaKey. If there is none, or its
// Version differs because it belongs to an earlier copy, it returns empty progress and resumed is false.
func LoadFillProgress(store *storage.Store, metaKey string, version uint64) (f *FillProgress, resumed bool, err error) {
	f = &FillProgress{store: store, metaKey: metaKey}
	raw, err := store.Meta.Read(metaKey)
	if err != nil {
		return nil, false, err
	}
	isResumable := len(raw) > 0 && json.Unmarshal(raw, f) == nil && f.Version == version && len(f.Sources) > 0
	if isResumable {
		return f, true, nil
	}

	// Unmarshal may have loaded the progress of an earlier copy.
	f.Version = version
	f.Sources = map[ring.NodeID]sourceProgress{}
	f.Bytes = 0
	return f, false, nil
}

// Done reports whether all of a replica's data has been merged.
func (f *FillProgress) Done(from ring.NodeID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.Sources[from].Done
}

// Estimate returns the bytes received and an estimate of those remaining. Once one replica has been copied completely,
// remaining is 0, because the other replicas normally differ very little from it.
func (f *FillProgress) Estimate() (received, remaining int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	remaining = max(0, int64(f.partitionBytes)-int64(f.Bytes))
	for _, s := range f.Sources {
		if s.Done {
			remaining = 0
		}
	}
	return int64(f.Bytes), remaining
}

// beginSource registers a replica as a source of the partition's data, and returns the position from which to resume
// copying from it. first reports that no replica has been copied completely yet.
func (f *FillProgress) beginSource(from ring.NodeID) (s sourceProgress, first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s = f.Sources[from]
	first = true
	f.Sources[from] = s
	for _, other := range f.Sources {
		first = first && !other.Done
	}
	return s, first
}

// recordBytes counts received bytes, and records a source's estimate of the partition's size.
func (f *FillProgress) recordBytes(received int, partitionBytes uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.partitionBytes = max(f.partitionBytes, partitionBytes)
	f.Bytes += uint64(received)
}

// save persists that a source's objects up to position s have been merged. Its fsync also makes them durable.
func (f *FillProgress) save(ctx context.Context, from ring.NodeID, s sourceProgress) error {
	f.mu.Lock()
	f.Sources[from] = s
	raw, err := json.Marshal(f)
	f.mu.Unlock()
	if err != nil {
		return fmt.Errorf("encode fill progress: %w", err)
	}
	return f.store.Meta.Save(ctx, f.metaKey, raw)
}

// maxBatchPages bounds the pages that a restart repeats if few of their objects have to be merged.
const maxBatchPages = 256

// Filler copies a partition to this node from its other replicas. It is not safe for concurrent use.
type Filler struct {
	*FillProgress
	Partition    ring.Partition
	Changed      uint64 // the version of the partition's replica assignment; copying stops if the assignment changes
	Kind         storage.WriteKind
	Node         background.Node
	Budget       background.Budget // throttles the local reads that compare digests; network transfers are throttled separately
	Read         PageReader
	BeforeSource func(ring.NodeID) error // optional; called before the copy from each source replica begins
	Joining      bool                    // this node is becoming a replica in a rebalance, so the change log marks the objects as copies
	HasCopy      bool                    // this node is a replica already, so even the first source sends only what differs
	OnMerged     func(n int)             // optional; called with the number of objects that changed the local copy

	batch      []storage.Record // objects that have been received but not merged, in ring order
	batchBytes int
}

// FillFromAll merges the partition's data from all live replicas, and returns how many were read completely. A replica
// whose copy is quarantined after a rollback is skipped, as if it were down. If the partition's layout entry changes,
// it returns background.ErrPartitionMoved.
func (f *Filler) FillFromAll(ctx context.Context, replicas []ring.NodeID) (completed int, err error) {
	var errs []error
	for _, id := range replicas {
		if id == f.store.NodeID() || !f.Node.Up(id) {
			continue
		}
		switch err := f.fillFrom(ctx, id); {
		case err == nil:
			completed++
		case errors.Is(err, background.ErrPartitionMoved):
			return completed, err
		case !errors.Is(err, storage.ErrQuarantined):
			errs = append(errs, fmt.Errorf("copy from %s: %w", f.Node.ClusterState().NameOf(id), err))
		}
	}
	return completed, errors.Join(errs...)
}

// fillFrom merges one replica's copy of the partition into the local store. Until one replica has been read completely,
// it sends all its objects. Later replicas send the digests in the Merkle leaves that differ, and then the objects that
// differ.
func (f *Filler) fillFrom(ctx context.Context, id ring.NodeID) error {
	if f.BeforeSource != nil {
		if err := f.BeforeSource(id); err != nil {
			return err
		}
	}

	f.batch = nil
	f.batchBytes = 0
	s, first := f.beginSource(id)
	for !s.Done {
		// Read pages until they fill a batch, merge them, and only then save the position.
		var readErr error
		pages := 0
		for ; !s.Done && pages < maxBatchPages && f.batchBytes < f.store.MergeBytes(); pages++ {
			readErr = f.readPage(ctx, id, &s, first && !f.HasCopy)
			if readErr != nil {
				break
			}
		}
		if pages == 0 {
			return readErr
		}

		// Keep the pages before an error, or an unreliable link might never deliver a whole batch.
		if err := f.mergeBatch(ctx); err != nil {
			return err
		}
		if err := errors.Join(readErr, f.save(ctx, id, s)); err != nil {
			return err
		}
	}
	return nil
}

// readPage adds the objects of a replica's next page to the batch, and advances s if it succeeds.
func (f *Filler) readPage(ctx context.Context, from ring.NodeID, s *sourceProgress, allObjects bool) error {
	if f.Node.ClusterState().Entry(f.Partition).Changed != f.Changed {
		return background.ErrPartitionMoved
	}

	req := &Request{Partition: f.Partition, After: s.After.StorageKey(), Digests: !allObjects}
	if req.Digests {
		req.Leaves, _ = f.store.Trees.Leaves(f.Partition) // nil if there is no tree, so that all segments are compared
	}
	page, err := f.Read(ctx, from, req)
	if err != nil {
		return err
	}

	f.recordBytes(0, page.PartitionBytes)
	if allObjects {
		for _, r := range page.Rows {
			f.addToBatch(r)
		}
	} else if err := f.fetchDiffering(ctx, from, page.Rows); err != nil {
		return err
	}

	// Advance only now, so that a page that failed is read again.
	if n := len(page.Rows); n > 0 {
		s.After = NewJSONKey(page.Rows[n-1].Key)
	}
	s.Done = !page.More
	return nil
}

// fetchDiffering adds the objects whose digests differ from the local ones to the batch.
func (f *Filler) fetchDiffering(ctx context.Context, from ring.NodeID, digests []Row) error {
	var differing []storage.Key
	for _, r := range digests {
		same, err := f.hasSameObject(ctx, r)
		if err != nil {
			return err
		}
		if !same {
			differing = append(differing, r.Key)
		}
	}
	return f.Read.Fetch(ctx, from, f.Partition, differing, func(r Row) error {
		f.addToBatch(r)
		if f.batchBytes < f.store.MergeBytes() {
			return nil
		}
		return f.mergeBatch(ctx) // the objects of one page of digests may not fit in memory
	})
}

func (f *Filler) addToBatch(r Row) {
	if r.Object == nil {
		return
	}
	size := r.Size()
	f.batch = append(f.batch, storage.Record{Key: r.Key, Position: r.Key.Position(), Object: r.Object})
	f.batchBytes += size
	f.recordBytes(size, 0)
}

// hasSameObject reports whether the local object has the row's digest. It reads within a write transaction, because a
// partition that is being rebuilt after a rollback (quarantined) rejects ordinary reads.
func (f *Filler) hasSameObject(ctx context.Context, r Row) (bool, error) {
	local := Row{Key: r.Key}
	_, err := f.store.Write(ctx, r.Key, f.Kind, func(tx *storage.Tx) error {
		local.Object = tx.Object()
		return nil
	})
	f.Budget.Pay(int(CompareCost * float64(local.Size())))
	return local.Object.Digest(f.Node.ClusterState().Secret, r.Key.Bucket, r.Key.Key) == r.Digest, err
}

// mergeBatch merges the batch into the local store, and empties it if that succeeds. It does not fsync, because the
// node fsyncs before it tells any other node that it has the partition's data (protocol rule R2).
func (f *Filler) mergeBatch(ctx context.Context) error {
	changed, err := f.store.Merge(ctx, f.batch, storage.MergeOptions{
		Kind: f.Kind, Copied: f.Joining,
		Check: func(state storage.PartitionState) error {
			if state.Entry.Changed != f.Changed || !state.Held {
				return background.ErrPartitionMoved
			}
			return nil
		},
		IsDropped: func(bucket string, generation uint64) bool {
			return f.Node.ClusterState().Discarded(bucket, generation)
		},
	})
	if f.OnMerged != nil {
		f.OnMerged(changed)
	}
	if err == nil {
		clear(f.batch)
		f.batch = f.batch[:0]
		f.batchBytes = 0
	}
	return err
}
