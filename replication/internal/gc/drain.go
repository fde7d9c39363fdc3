package gc

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// maxDrainCalls limits how many members are asked at once whether they have drained.
const maxDrainCalls = 32

// confirmDrained asks the live members in ring.State.Draining whether they still store data outside their preference
// lists, and removes from it those that do not. Only the live member with the lowest ID does so, because one edit of
// the cluster state then covers all members.
func (gc *Collector) confirmDrained(state *ring.State) error {
	first := slices.IndexFunc(state.Members, func(m ring.Member) bool { return gc.isUp(m.ID) })
	if len(state.Draining) == 0 || first < 0 || state.Members[first].ID != gc.opts.Self {
		return nil
	}

	var mu sync.Mutex // guards drained
	var drained []ring.NodeID
	// Errors are ignored: the member stays in State.Draining, where Report shows it, and the next run asks it again.
	_ = background.RunParallel(maxDrainCalls, state.Draining, func(id ring.NodeID) error {
		if !gc.isUp(id) {
			return nil
		}
		resp, err := gc.callMember(gc.Context(), id, roundRequest{Kind: kindDrain, StateVersion: state.Version})
		if err == nil && resp.Drained {
			mu.Lock()
			defer mu.Unlock()
			drained = append(drained, id)
		}
		return err
	})
	if len(drained) == 0 {
		return nil
	}

	// The edit names the version under which the members responded, because a later layout may exclude them elsewhere.
	ctx, cancel := clock.WithTimeout(gc.Context(), gc.opts.Clock, proposeTimeout)
	defer cancel()
	if err := gc.opts.Cluster.Propose(ctx, func(d *ring.State) (*ring.State, error) { return d.WithDrained(state.Version, drained) }); err != nil {
		return fmt.Errorf("record drained members: %w", err)
	}
	return nil
}

// serveDrain reports whether this node has neither data nor GC epochs for the partitions whose preference lists exclude
// it. It fsyncs first, so that a crash cannot bring back a hint that was delivered (protocol rule R2).
func (gc *Collector) serveDrain(ctx context.Context) (*roundResponse, error) {
	remaining, err := gc.opts.Store.Epochs.ForgetExcluded(ctx)
	if err != nil {
		return nil, err
	}
	return &roundResponse{Drained: remaining == 0}, gc.opts.Store.Commits.Barrier(ctx)
}

func (gc *Collector) isUp(id ring.NodeID) bool { return id == gc.opts.Self || gc.opts.Cluster.Up(id) }
