package background

import (
	"context"
	"errors"
	"iter"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Node is the view of the cluster that all workers share.
type Node interface {
	// ClusterState returns the current cluster state, or nil if the node has none yet.
	ClusterState() *ring.State
	// Up reports whether the failure detector considers a node to be up.
	Up(id ring.NodeID) bool
}

// StorageNode is a Node for workers that scan or delete local data, and so must not race with writes
// made under an older cluster state.
type StorageNode interface {
	Node
	// WaitInstalled waits until the store has installed the current cluster state, and all writes that began
	// under an older one have been applied.
	WaitInstalled(ctx context.Context) error
}

// Budget throttles background work. A worker calls Wait before each operation and Pay afterwards, when the size is
// known. That way it holds no data in memory while it waits.
type Budget interface {
	// Wait blocks until work may continue. If ctx is done first, it returns the cause.
	Wait(ctx context.Context) error
	// Pay charges n bytes to the budget.
	Pay(n int)
}

// Errors caused by a layout change during background work.
var (
	ErrNotReplica     = errors.New("node is not a replica of the partition in the sender's cluster state")
	ErrPartitionMoved = errors.New("partition layout changed")
)

// CheckOwnership checks that this node may serve partition p to a peer whose cluster state has the given version (rule
// R3 in docs/protocol.md). It returns ErrNotReplica if the local cluster state is older, if the partition's replicas or
// rebalance phase have changed since that version, or if the predicate isReplica returns false. Callers must check
// again after reading the partition's data, because the partition may move in the meantime.
func CheckOwnership(state *ring.State, p ring.Partition, version uint64, isReplica func(ring.Entry) bool) error {
	if state == nil || int(p) >= state.Partitions || state.Version < version {
		return ErrNotReplica
	}
	if e := state.Entry(p); !isReplica(e) || e.Changed > version {
		return ErrNotReplica
	}
	return nil
}

// Throttle adapts a Budget to the callback that storage scans take. The callback charges the bytes just read and waits
// until the scan may continue.
func Throttle(b Budget) func(ctx context.Context, read int) error {
	return func(ctx context.Context, read int) error {
		b.Pay(read)
		return b.Wait(ctx)
	}
}

// ScanHintsAndObjects iterates over everything in a store: first the hints, then the objects. A reference hint, which
// only points at the locally stored object, yields a record with a nil Object. The caller must stop at the first error.
func ScanHintsAndObjects(ctx context.Context, s *storage.Store) iter.Seq2[storage.Record, error] {
	return func(yield func(storage.Record, error) bool) {
		for h, err := range s.Hints.All(ctx, nil) {
			r := storage.Record{Key: h.Key}
			if err == nil {
				r.Object = h.Hint.Object
			}
			if !yield(r, err) {
				return
			}
		}
		s.Scan(ctx, storage.ScanFrom{}, ^ring.Position(0))(yield)
	}
}
