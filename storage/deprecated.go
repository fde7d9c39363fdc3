package storage

import (
	"context"

	"github.com/hengedb/henge/internal/indexterm"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file keeps the names that earlier releases exported.

// Deprecated: Use [Store.ReadMetadata].
func (s *Store) Head(ctx context.Context, k Key) (*causal.Object, error) {
	return s.ReadMetadata(ctx, k)
}

// Deprecated: Use [Tx.Metadata].
func (t *Tx) Head() *causal.Object { return t.Metadata() }

// Deprecated: Use [QuarantineSet].
type Aside = QuarantineSet

// Deprecated: Use [Quarantine].
type Asides = Quarantine

// Deprecated: Use [QuarantinedRecord].
type AsideRecord = QuarantinedRecord

// Deprecated: Use [QuarantineCursor].
type AsideAt = QuarantineCursor

// Deprecated: Use [Quarantine.Lift].
func (q *Quarantine) Unfence(ctx context.Context, set uint32) error { return q.Lift(ctx, set) }

// Deprecated: Use [ErrQuarantined].
var ErrFenced = ErrQuarantined

// Deprecated: Use [EpochTable.Quarantined].
func (et *EpochTable) Fenced() []ring.Partition { return et.Quarantined() }

// Deprecated: Use [ErrNoClusterState].
var ErrNoDocument = ErrNoClusterState

// Deprecated: Use [Corruption].
type Damage = Corruption

// Deprecated: Use [Repair.Corruptions].
func (rp *Repair) Damages() []Corruption { return rp.Corruptions() }

// Deprecated: Use [Repair.MarkRepaired].
func (rp *Repair) Mended(ctx context.Context, d Corruption) error { return rp.MarkRepaired(ctx, d) }

// Deprecated: Use [DigestLookup].
type Recollection = DigestLookup

// Deprecated: Use [Store.CachedDigest].
func (s *Store) Recollect(k Key) (m DigestLookup) { return s.CachedDigest(k) }

// Deprecated: Use [Store.ReadCached].
func (s *Store) Recall(ctx context.Context, k Key, m DigestLookup) (*causal.Object, error) {
	return s.ReadCached(ctx, k, m)
}

// Deprecated: Use [Store.CachedSize].
func (s *Store) Weigh(k Key) int64 { return s.CachedSize(k) }

// Deprecated: Use [MetaCacheBytes].
func HeadBytes(cacheBytes int64) (bytes int64, offHeap bool) { return MetaCacheBytes(cacheBytes) }

// Deprecated: Use [MemoryBudget].
type Room = MemoryBudget

// Deprecated: Use [WithMemoryBudget].
func WithRoom(ctx context.Context, r MemoryBudget) context.Context { return WithMemoryBudget(ctx, r) }

// Deprecated: Use [MemoryBudgetOf].
func RoomOf(ctx context.Context) MemoryBudget { return MemoryBudgetOf(ctx) }

// Deprecated: Use [Tx.NextDot].
func (t *Tx) Mint(clientCtx causal.Context) (causal.Dot, causal.Stamp, error) {
	return t.NextDot(clientCtx)
}

// Deprecated: Use [Tx.NextHintDot].
func (t *Tx) MintHint(clientCtx causal.Context) (causal.Dot, causal.Stamp, error) {
	return t.NextHintDot(clientCtx)
}

// Deprecated: Use [Tx.Purge].
func (t *Tx) Reap(o *causal.Object) { t.Purge(o) }

// Deprecated: Use [Changes.Truncate].
func (cs *Changes) Forget(ctx context.Context) error { return cs.Truncate(ctx) }

// Deprecated: Use [Changes.CompleteSince].
func (cs *Changes) Whole(number uint64) causal.Stamp { return cs.CompleteSince(number) }

// Deprecated: Use [Secondaries.Sample].
func (ss *Secondaries) ExplainEmpty(ctx context.Context, def *indexterm.Index) (isEmpty bool, reason string, err error) {
	entries, _, err := ss.Range(ctx, def, KeyRange{}, 1)
	if err != nil || len(entries) > 0 {
		return false, "", err
	}

	// The bucket's current generation is its highest.
	bucket := BucketID{Name: def.Bucket}
	sizes, _ := ss.usage.Sizes()
	for id := range sizes {
		if id.Name == bucket.Name {
			bucket.Generation = max(bucket.Generation, id.Generation)
		}
	}

	sample, err := ss.Sample(ctx, def, bucket)
	if len(sample.Omissions) > 0 {
		return true, sample.Omissions[0].Cause, err
	}
	return true, sample.Sparse.Cause, err
}
