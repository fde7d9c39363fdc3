package antientropy

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
)

// treeBuilder builds the Merkle trees of this node's partitions. It builds missing trees immediately, and rebuilds
// every tree periodically.
type treeBuilder struct {
	syncer    *Syncer
	jitter    jitterSource
	nextBuild map[ring.Partition]time.Time // when each tree is due to be rebuilt
	cursor    ring.Partition               // the partition whose tree was built last, where the search for the next one starts
}

// buildNext builds at most one Merkle tree that is missing or due for a rebuild, and returns the delay before it should
// be called again.
func (b *treeBuilder) buildNext(background.Event) (time.Duration, error) {
	now := b.syncer.opts.Clock.Now()
	p, due, ok := b.nextTree(now)
	if !ok {
		if due.IsZero() {
			return background.UntilEvent, nil
		}
		return due.Sub(now), nil
	}

	// Schedule a retry first, and replace it with the regular interval if the build succeeds.
	b.cursor = p
	b.nextBuild[p] = now.Add(treeRetryDelay)
	if err := b.syncer.opts.Store.Trees.Build(b.syncer.Context(), p, background.Throttle(b.syncer.opts.TreeBudget)); err != nil {
		return 0, fmt.Errorf("build Merkle tree of partition %d: %w", p, err)
	}

	b.nextBuild[p] = now.Add(b.jitter.around(treeRebuildInterval))
	b.syncer.Update(func(stats *Stats) { stats.Trees++ })
	return 0, nil
}

// nextTree returns a partition whose Merkle tree is missing or due for a rebuild. If there is none, it returns false
// and the time of the next scheduled rebuild, which is zero if none is scheduled.
func (b *treeBuilder) nextTree(now time.Time) (p ring.Partition, due time.Time, ok bool) {
	state := b.syncer.opts.Cluster.ClusterState()
	if state == nil || b.syncer.opts.Interval <= 0 {
		return 0, time.Time{}, false
	}

	q := ring.Partition(state.Partitions)
	for i := range q {
		p := (b.cursor + i) % q
		owned, known := b.syncer.opts.Store.Trees.State(p)
		if !owned {
			continue
		}
		at, scheduled := b.nextBuild[p]
		// Schedule the Merkle tree's first rebuild at a random point of the rebuild interval, so that frequent restarts
		// cannot postpone it forever.
		if known && !scheduled {
			at = now.Add(b.jitter.upTo(treeRebuildInterval))
			b.nextBuild[p] = at
		}

		// Build the Merkle tree if it is due. Also build a missing tree unless a failed build is about to be retried: a
		// tree can be missing long before its scheduled rebuild if the partition moved to another node and back.
		if !at.After(now) || !known && at.After(now.Add(treeRetryDelay)) {
			return p, time.Time{}, true
		}
		if due.IsZero() || at.Before(due) {
			due = at
		}
	}
	return 0, due, false
}

// diffTrees returns the segments whose Merkle leaves differ between the two replicas. It returns nil if the trees are
// equal or one of them is still being built.
func (s *Syncer) diffTrees(p replicaPair) (*streaming.Segments, error) {
	root, known := s.opts.Store.Trees.Root(p.partition)
	if !known {
		s.Update(func(stats *Stats) { stats.Unknown++ })
		return nil, nil
	}

	s.Update(func(stats *Stats) { stats.Comparisons++ })
	raw, err := s.client.Call(s.Context(), p.node, p.partition, encodeRootRequest(p.partition, root))
	if err != nil {
		return nil, err
	}
	result, remote, err := decodeRootResponse(raw)
	if err != nil {
		return nil, err
	}
	if result == rootsEqual {
		s.Update(func(stats *Stats) { stats.Equal++ })
		return nil, nil
	}

	// The roots differ, so compare the leaves that came with the response.
	local, known := s.opts.Store.Trees.Leaves(p.partition)
	if result == rootUnknown || !known {
		s.Update(func(stats *Stats) { stats.Unknown++ })
		return nil, nil
	}
	differ := streaming.DiffLeaves(local, remote)
	if differ.Len() == 0 {
		return nil, nil // all leaves match, so the Merkle roots differed only because of a write in flight
	}
	return differ, nil
}

// Handle serves an anti-entropy request from another node. stateVersion is the sender's cluster state version, and the
// caller must ensure that the local state is at least as new.
func (s *Syncer) Handle(ctx context.Context, stateVersion uint64, body []byte) ([]byte, error) {
	if len(body) > 0 && (body[0] == byte(streaming.FormatDigests) || body[0] == byte(streaming.FormatObjects)) {
		return s.source.Handle(ctx, streaming.Format(body[0]), stateVersion, body)
	}
	p, root, err := decodeRootRequest(body)
	if err != nil {
		return nil, err
	}
	if err := background.CheckOwnership(s.opts.Cluster.ClusterState(), p, stateVersion, s.source.Serves); err != nil {
		return nil, err
	}
	resp, err := s.serveRoot(ctx, p, root)
	if err != nil {
		return nil, err
	}

	// The partition may have moved while we read its tree (protocol rule R3).
	return resp, background.CheckOwnership(s.opts.Cluster.ClusterState(), p, stateVersion, s.source.Serves)
}

// serveRoot compares a peer's Merkle root with the local one, and responds with the leaves if they differ. It fsyncs
// before it reports equal roots, because the peer then relies on this node having the data durably (protocol rule R2).
func (s *Syncer) serveRoot(ctx context.Context, p ring.Partition, remote uint64) ([]byte, error) {
	root, known := s.opts.Store.Trees.Root(p)
	if known && root == remote {
		return encodeRootResponse(rootsEqual, nil), s.opts.Store.Commits.Barrier(ctx)
	}
	leaves, known := s.opts.Store.Trees.Leaves(p)
	if !known {
		return encodeRootResponse(rootUnknown, nil), nil
	}
	return encodeRootResponse(rootsDiffer, leaves), nil
}

// kindRoot is the first byte of a root request. All other requests start with a streaming.Format.
const kindRoot = 1

// rootResult is the outcome of comparing two Merkle roots.
type rootResult byte

const (
	rootsDiffer rootResult = 0 // the Merkle leaves follow in the response
	rootsEqual  rootResult = 1
	rootUnknown rootResult = 2 // the responder is still building its Merkle tree
)

// encodeRootRequest encodes a request for a partition's Merkle leaves, which the peer omits if its root equals root.
func encodeRootRequest(p ring.Partition, root uint64) []byte {
	return binary.BigEndian.AppendUint64(binary.AppendUvarint([]byte{kindRoot}, uint64(p)), root)
}

// RootRequest encodes a request to compare a partition's Merkle roots, for a sender that has no tree of its own.
func RootRequest(p ring.Partition) []byte { return encodeRootRequest(p, 0) }

func decodeRootRequest(b []byte) (p ring.Partition, root uint64, err error) {
	r := codec.NewReader(b, streaming.ErrMalformed)
	r.Check(r.Byte() == kindRoot)
	p = ring.Partition(r.Uvarint(1 << 31))
	root = r.Uint64()
	return p, root, r.End()
}

// encodeRootResponse encodes the response to a root request. leaves is nil unless the roots differ.
func encodeRootResponse(v rootResult, leaves []uint64) []byte {
	b := append(make([]byte, 0, 1+8*len(leaves)), byte(v))
	for _, leaf := range leaves {
		b = binary.BigEndian.AppendUint64(b, leaf)
	}
	return b
}

func decodeRootResponse(b []byte) (v rootResult, leaves []uint64, err error) {
	r := codec.NewReader(b, streaming.ErrMalformed)
	switch v = rootResult(r.Byte()); v {
	case rootsDiffer:
		leaves = make([]uint64, ring.SegmentsPerPartition)
		for i := range leaves {
			leaves[i] = r.Uint64()
		}
	case rootsEqual, rootUnknown:
	default:
		r.Check(false)
	}
	return v, leaves, r.End()
}
