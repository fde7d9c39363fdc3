package admin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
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
			m, err := findMember(state, name)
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

// orphanedBuckets lists the buckets whose creation was undone by a recovery from a lost majority (ForceLayout), but
// whose data this node keeps. A bucket that has been recreated is omitted, because its data is served again.
func (op *Operator) orphanedBuckets(state *ring.State) (kept []request.KeptBucket) {
	if state.Forced == nil {
		return nil
	}
	sizes, _ := op.opts.Store.Usage.Sizes()
	keys := make(map[string]int)
	for id, size := range sizes {
		if _, recreated := state.Bucket(id.Name); !recreated && state.IsOrphaned(id.Generation) {
			keys[id.Name] += int(size.Keys)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		kept = append(kept, request.KeptBucket{Name: name, Keys: keys[name]})
	}
	return kept
}
