package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// ForceLayout recovers from the permanent loss of a majority of the Paxos voters, by removing the nodes named in lost
// from the voters without consensus. The remaining nodes can then change the cluster state again, for example to
// replace the failed ones. The parameter yes is the operator's confirmation, and must equal the cluster ID.
//
// If a removed node returns, the cluster state changes that only the removed nodes knew of are discarded. If both sides
// of a network partition call ForceLayout, one side loses its changes.
//
// It returns request.ErrBadValue for a wrong cluster ID and request.ErrNoNode for an unknown name. It returns
// request.ErrUnsafe if a majority is still reachable, if a node named in lost responds, or if too few nodes would
// remain.
func (op *Operator) ForceLayout(ctx context.Context, lost []string, yes string) error {
	end, err := op.opts.Gate.Begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	ctx, cancel := op.withTimeout(ctx, editTimeout)
	defer cancel()
	state, err := op.opts.Agent.Force(ctx, func(state *ring.State) (*ring.State, error) {
		if yes != state.Cluster {
			return nil, fmt.Errorf("%w: this is cluster %s, not %.40q", request.ErrBadValue, state.Cluster, yes)
		}
		ids := make([]ring.NodeID, len(lost))
		for i, name := range lost {
			m, err := op.findMember(state, name)
			if err != nil {
				return nil, err
			}
			ids[i] = m.ID
		}
		if op.opts.Agent.Alarm() == "" && isDuplicateForce(state, op.self, ids) {
			return nil, nil
		}
		return state.ForcedWithout(ids, op.self, op.opts.Clock.Now().UnixMilli(), op.opts.Rand())
	})
	switch {
	case errors.Is(err, consensus.ErrHasMajority), errors.Is(err, consensus.ErrNodeAlive), errors.Is(err, consensus.ErrTooFewVoters):
		return fmt.Errorf("%w: %w", request.ErrUnsafe, err)
	case errors.Is(err, consensus.ErrNoState), errors.Is(err, consensus.ErrConflict), errors.Is(err, consensus.ErrInvalidEdit):
		return fmt.Errorf("%w: %w", request.ErrNotReady, err)
	case err != nil:
		return err
	}
	op.opts.Logger.Warn("layout forced without a majority", slog.String("lost", strings.Join(lost, ",")), slog.String("document", state.Name().String()))
	return nil
}

// isDuplicateForce reports whether the cluster state already results from a ForceLayout call on the given node with the
// same lost nodes, so that a client's retry can succeed without bypassing consensus again.
func isDuplicateForce(state *ring.State, by ring.NodeID, lost []ring.NodeID) bool {
	return state.Forced != nil && state.Forced.By == by && slices.Equal(state.Forced.Lost, slices.Sorted(slices.Values(lost))) &&
		!slices.ContainsFunc(lost, func(id ring.NodeID) bool { return !state.IsLost(id) })
}

// updateOrphanCounts counts the local keys in orphaned buckets, once after each recovery from a lost majority
// (ForceLayout). Such a recovery can discard recent cluster state changes, and a bucket is orphaned if its creation was
// among them. Nodes that have discarded no cluster state cannot store such keys, and skip the count.
func (op *Operator) updateOrphanCounts(state *ring.State) error {
	if state.Forced == nil || state.Forced.From == op.countedFork || len(op.opts.Agent.DiscardedStates()) == 0 {
		return nil
	}
	keys, err := op.countOrphanedKeys(state)
	if err != nil {
		return err
	}
	op.countedFork = state.Forced.From
	op.orphanedKeys.Store(&keys)
	for bucket, n := range keys {
		op.opts.Logger.Warn("bucket was created only on the losing side of a forced layout; keeping its data", slog.String("bucket", bucket), slog.Int("keys", n))
	}
	return nil
}

// orphanScanChunkBytes is how much countOrphanedKeys reads between checks of the background I/O budget.
const orphanScanChunkBytes = 1 << 20

// countOrphanedKeys scans all local objects and hints, throttled as background work, and counts the keys in each bucket
// whose creation was discarded when ForceLayout bypassed consensus. One scan suffices, because the node accepts no more
// keys for such a bucket afterwards. The usage counts cannot replace it, because they omit hints.
func (op *Operator) countOrphanedKeys(state *ring.State) (map[string]int, error) {
	keys := make(map[string]int)
	budget := op.opts.Governor.For(background.Rebuilds)
	read := 0
	if err := budget.Wait(op.UsageCounter.Context()); err != nil {
		return nil, err
	}
	for r, err := range background.ScanHintsAndObjects(op.UsageCounter.Context(), op.opts.Store) {
		if err != nil {
			return nil, err
		}
		if r.Object != nil && state.IsOrphaned(r.Object.Generation) {
			keys[r.Key.Bucket]++
		}
		if read += storage.RecordCost + r.Object.Size(); read < orphanScanChunkBytes {
			continue
		}
		budget.Pay(read)
		read = 0
		if err := budget.Wait(op.UsageCounter.Context()); err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// orphanedBuckets lists the buckets whose creation was undone by a recovery from a lost majority (ForceLayout), but
// whose data this node keeps. A bucket that has been recreated is omitted, because its data is served again.
func (op *Operator) orphanedBuckets(state *ring.State) (kept []request.KeptBucket) {
	keys := op.orphanedKeys.Load()
	if keys == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(*keys)) {
		if _, recreated := state.Bucket(name); !recreated {
			kept = append(kept, request.KeptBucket{Name: name, Keys: (*keys)[name]})
		}
	}
	return kept
}
