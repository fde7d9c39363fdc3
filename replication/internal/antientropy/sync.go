package antientropy

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// syncPartition synchronizes a partition with another replica in both directions; writes that arrive meanwhile may be
// missed. It compares the keys in the given segments (Merkle leaves) or, if segments is nil, in those whose hashes
// differ.
func (s *Syncer) syncPartition(p replicaPair, segments *streaming.Segments) error {
	state := s.opts.Cluster.ClusterState()
	if state == nil || !s.sharesPartition(state, p) {
		return nil // this node or the peer is no longer a replica of the partition
	}
	if segments == nil {
		var err error
		segments, err = s.diffTrees(p)
		if err != nil || segments == nil {
			return err
		}
	}
	s.Update(func(stats *Stats) { stats.Segments += int64(segments.Len()) })
	m := &syncSession{syncer: s, replicaPair: p, state: state, segments: segments}
	return m.compareKeys()
}

// syncSession compares the key digests of two replicas and transfers the objects that differ.
type syncSession struct {
	syncer *Syncer
	replicaPair
	state    *ring.State
	segments *streaming.Segments

	toPull []storage.Key // keys to fetch from the peer, because they are missing or different locally
	toPush []storage.Key // keys to send to the peer, which lacks them
}

// compareKeys walks both replicas' digests in ring order, transferring the differences in batches.
func (ss *syncSession) compareKeys() error {
	digestRequest := func(after storage.Key) *streaming.Request {
		return &streaming.Request{Partition: ss.partition, Segments: ss.segments, After: after, Digests: true}
	}
	local := &streaming.Cursor{Read: func(after storage.Key) (streaming.Page, error) {
		return ss.syncer.source.Read(ss.syncer.Context(), digestRequest(after))
	}}
	remote := &streaming.Cursor{Read: func(after storage.Key) (streaming.Page, error) {
		return ss.syncer.client.ReadPage(ss.syncer.Context(), ss.node, digestRequest(after))
	}}

	for key, err := range streaming.Compare(local, remote) {
		if err != nil {
			return err
		}
		localDigest := key.Digests[0]
		remoteDigest := key.Digests[1]
		switch {
		case remoteDigest == causal.Digest{}:
			ss.toPush = append(ss.toPush, key.Key)
		case localDigest != remoteDigest:
			ss.toPull = append(ss.toPull, key.Key)
		}

		ss.syncer.Update(func(stats *Stats) { stats.Keys++ })
		if err := ss.flush(streaming.MaxPageRows); err != nil {
			return err
		}
	}
	return ss.flush(1)
}

// flush fetches the objects in toPull from the peer and sends it those in toPush. Each list is processed only if it has
// at least minBatch keys.
func (ss *syncSession) flush(minBatch int) error {
	if len(ss.toPull) >= minBatch {
		if err := ss.pullObjects(); err != nil {
			return err
		}
	}
	if len(ss.toPush) < minBatch {
		return nil
	}
	keys := ss.toPush
	ss.toPush = nil
	return ss.pushObjects(keys)
}

// pullObjects fetches the objects in toPull from the peer and merges them into the local store. If a merged object is
// newer than the peer's, it is sent back to the peer.
func (ss *syncSession) pullObjects() error {
	want := ss.toPull
	ss.toPull = nil
	// Keys whose local version is newer than the peer's and must be sent to it; only keys are queued, because the
	// values could take gigabytes.
	var stale []storage.Key
	err := streaming.PageReader(ss.syncer.client.ReadPage).Fetch(ss.syncer.Context(), ss.node, ss.partition, want, func(r streaming.Row) error {
		peerIsStale, err := ss.joinRemote(r.Key, r.Object)
		if peerIsStale {
			stale = append(stale, r.Key)
		}
		return err
	})
	if err != nil {
		return err
	}
	return ss.pushObjects(stale)
}

// joinRemote merges the peer's object into the local one, and reports whether the peer lacks part of the result.
func (ss *syncSession) joinRemote(k storage.Key, o *causal.Object) (peerIsStale bool, err error) {
	if o == nil || !ss.bucketExists(k, o) {
		return false, nil
	}

	var joined *causal.Object
	c, err := ss.syncer.opts.Store.Write(ss.syncer.Context(), k, storage.KindRepair, func(tx *storage.Tx) error {
		e := tx.Partition().Entry
		if e.Changed > ss.state.Version || !slices.Contains(e.Serving, ss.syncer.self) {
			return background.ErrPartitionMoved
		}
		// The bucket was dropped since the object was fetched; do not write it, because the purge of the bucket's data
		// may already have passed this key.
		if ss.syncer.opts.Cluster.ClusterState().Discarded(k.Bucket, o.Generation) {
			return nil
		}
		tx.Join(o)
		joined = tx.Metadata()
		return nil
	})

	if err != nil {
		return false, err
	}
	if c.Changed() {
		ss.syncer.Update(func(stats *Stats) { stats.Pulled++ })
	}

	// joined has only the metadata of the siblings that were already stored here. If it has any such sibling, this node
	// has a value that the peer lacks; otherwise the digests show whether the peer is behind.
	if joined == nil || joined.Stripped() {
		return joined != nil, nil
	}
	secret := ss.state.Secret
	return joined.Digest(secret, k.Bucket, k.Key) != o.Digest(secret, k.Bucket, k.Key), nil
}

// bucketExists reports whether an object's bucket exists, and has not been dropped and recreated since the object was
// written. Objects of dropped buckets are never transferred; each node purges its own.
func (ss *syncSession) bucketExists(k storage.Key, o *causal.Object) bool {
	b, ok := ss.state.Bucket(k.Bucket)
	return ok && b.Generation == o.Generation
}

// pushObjects sends the local objects for keys to the peer concurrently, and returns once the peer has fsynced them.
// Each object is read just before it is sent, so that only those in flight occupy memory. A few rejected objects do not
// stop the others.
func (ss *syncSession) pushObjects(keys []storage.Key) error {
	var failed atomic.Int64
	errs := background.RunParallel(maxInFlightPushes, keys, func(k storage.Key) error {
		if failed.Load() >= maxInFlightPushes { // skip the remaining keys: the peer is down or rejects everything
			return nil
		}
		err := ss.pushObject(k)
		if err != nil {
			failed.Add(1)
		}
		return err
	})
	if n := failed.Load(); n > 0 {
		return fmt.Errorf("cannot push %d objects: %w", n, errors.Join(errs...))
	}
	return nil
}

func (ss *syncSession) pushObject(k storage.Key) error {
	if err := ss.syncer.opts.SyncBudget.Wait(ss.syncer.Context()); err != nil {
		return err
	}

	// The object may have been deleted or its bucket dropped since the digests were compared.
	o, err := ss.syncer.opts.Store.Read(ss.syncer.Context(), k)
	if err != nil || o == nil || !ss.bucketExists(k, o) {
		return err
	}

	ctx, cancel := clock.WithTimeout(ss.syncer.Context(), ss.syncer.opts.Clock, pushTimeout)
	defer cancel()
	size := o.Size() + len(k.Bucket) + len(k.Key)
	ss.syncer.Update(func(stats *Stats) {
		stats.Messages++
		stats.BytesOut += int64(size)
	})
	ss.syncer.opts.SyncBudget.Pay(size)

	if err := ss.syncer.opts.Cluster.Deliver(ctx, ss.node, k.Bucket, k.Key, o); err != nil {
		return err
	}
	ss.syncer.Update(func(stats *Stats) { stats.Pushed++ })
	return nil
}
