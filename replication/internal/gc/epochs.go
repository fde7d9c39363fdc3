package gc

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// maintainEpochs makes the store's GC epochs follow the preference lists, and returns when to do so again.
func (gc *Collector) maintainEpochs(background.Event) (time.Duration, error) {
	pause := gc.opts.Interval
	state := gc.opts.Cluster.ClusterState()
	if state == nil {
		return pause, nil
	}

	if !gc.fetchAwaitedEpochs(state) {
		pause = min(pause, epochRetryDelay)
	}
	return pause, gc.forgetExcludedEpochs(state)
}

// forgetExcludedEpochs deletes the GC epochs of the partitions whose rounds proceed without this node, so that missing
// a round is not mistaken for a disk rollback. It waits for the end of a layout change, during which the node may
// return to a preference list several times.
func (gc *Collector) forgetExcludedEpochs(state *ring.State) error {
	if !state.LimitsFallbacks() || state.Change != nil {
		return nil
	}
	if _, err := gc.opts.Store.Epochs.ForgetExcluded(gc.Context()); err != nil {
		return fmt.Errorf("delete GC epochs of other nodes' partitions: %w", err)
	}
	return nil
}

// fetchAwaitedEpochs fetches the GC epochs that this node lacks, because its store is new or because it has entered a
// partition's preference list. The epochs identify each partition's last GC round, and the store needs them to reject
// objects that were read before that round. It returns false if it must be retried soon.
//
// If no other member knows the epochs either, they start at zero: a partition's replicas always know the epoch of a
// committed round, so no round can have committed. A node fetches nothing for a partition whose rounds proceed without
// it, because epochs fetched now could be too low by the time it takes part.
func (gc *Collector) fetchAwaitedEpochs(state *ring.State) bool {
	if !state.Reaping || !state.IsMember(gc.opts.Self) {
		return true
	}

	awaited := make(awaitedEpochs)
	for i := range state.Layout {
		if p := ring.Partition(i); gc.opts.Store.Epochs.Of(p).Awaited && !state.Excludes(p, gc.opts.Self) {
			awaited[p] = nil
		}
	}

	others := slices.DeleteFunc(slices.Clone(state.Members), func(m ring.Member) bool { return m.ID == gc.opts.Self || m.Going == ring.Expelled })
	if len(awaited) > 0 && !gc.queryMembers(state, others, awaited) {
		return false
	}

	// The remaining partitions start at zero, but only if every other member has confirmed that it has no epochs.
	for p, unaware := range awaited {
		if len(unaware) < len(others) || !gc.adoptEpochs(p, epochPair{}) {
			return false
		}
	}
	return true
}

// awaitedEpochs maps each partition whose epochs this node lacks to the other members that do not know them either.
type awaitedEpochs map[ring.Partition][]ring.NodeID

// epochReply is the result of fetchEpochs.
type epochReply struct {
	from       ring.NodeID
	partitions []ring.Partition
	epochs     []epochPair
}

// epochHedgeDelay is how long a node waits for one member's epochs before it also queries the next. It rejects writes
// meanwhile, and a node that has just joined does not know yet which members are unreachable.
const epochHedgeDelay = 25 * time.Millisecond

// queryMembers requests the awaited epochs from one member after another. It returns false if it cannot adopt some.
func (gc *Collector) queryMembers(state *ring.State, members []ring.Member, awaited awaitedEpochs) bool {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(gc.Context())
	defer cancel()

	replies := make(chan epochReply, 2*len(members))
	inFlight := 0
	awaitReply := func(timeout time.Duration) bool {
		waitCtx, stop := clock.WithTimeout(ctx, gc.opts.Clock, timeout)
		defer stop()
		select {
		case reply := <-replies:
			inFlight--
			return gc.adoptReply(reply, awaited)
		case <-waitCtx.Done():
			return ctx.Err() == nil
		}
	}

	// If fallbacks are limited, most members do not know a partition's epochs, so query its replicas first.
	for _, replicasOnly := range []bool{state.LimitsFallbacks(), false} {
		for _, m := range members {
			wanted := slices.DeleteFunc(slices.Sorted(maps.Keys(awaited)), func(p ring.Partition) bool {
				return slices.Contains(awaited[p], m.ID) || replicasOnly && !state.IsPrimary(p, m.ID)
			})
			if len(wanted) == 0 || !gc.opts.Cluster.Up(m.ID) {
				continue
			}

			inFlight++
			calls.Go(func() { replies <- epochReply{m.ID, wanted, gc.fetchEpochs(ctx, state, m.ID, wanted)} })
			if !awaitReply(epochHedgeDelay) {
				return false
			}
		}
	}

	for inFlight > 0 && len(awaited) > 0 {
		if !awaitReply(rpcTimeout) {
			return false
		}
	}
	return true
}

// adoptReply updates awaited with a member's reply. It returns false if it cannot adopt some epochs.
func (gc *Collector) adoptReply(reply epochReply, awaited awaitedEpochs) bool {
	for i, e := range reply.epochs {
		p := reply.partitions[i]
		switch unaware, isAwaited := awaited[p]; {
		case !isAwaited, slices.Contains(unaware, reply.from): // another reply has overtaken this one
		case e.Awaited:
			awaited[p] = append(unaware, reply.from)
		case gc.adoptEpochs(p, e):
			delete(awaited, p)
		default:
			return false
		}
	}
	return true
}

// fetchEpochs returns a member's GC epochs for the given partitions, or nil if it does not respond.
func (gc *Collector) fetchEpochs(ctx context.Context, state *ring.State, from ring.NodeID, partitions []ring.Partition) []epochPair {
	req := roundRequest{Kind: kindEpochTable}
	if state.LimitsFallbacks() {
		req.Partitions = partitions
	}
	resp, err := gc.callMember(ctx, from, req)
	switch {
	case err == nil && len(resp.Epochs) == len(partitions):
		return resp.Epochs
	case err != nil || len(resp.Epochs) != len(state.Layout):
		return nil
	}

	// The member has sent its whole table.
	epochs := make([]epochPair, len(partitions))
	for i, p := range partitions {
		epochs[i] = resp.Epochs[p]
	}
	return epochs
}

// epochTable returns this node's watermark, and its GC epochs for the given partitions, or for all if there are none.
func (gc *Collector) epochTable(state *ring.State, partitions []ring.Partition) *roundResponse {
	if len(partitions) == 0 {
		for p := range state.Layout {
			partitions = append(partitions, ring.Partition(p))
		}
	}
	resp := &roundResponse{
		Epochs: make([]epochPair, len(partitions)), Watermark: gc.reportedWatermark(), LastLateRecord: gc.opts.Store.Changes.LastLateRecord(),
	}
	for i, p := range partitions {
		e := gc.opts.Store.Epochs.Of(p)
		resp.Epochs[i] = epochPair{e.Raised, e.Committed, e.Awaited}
	}
	return resp
}

// adoptEpochs adopts another member's GC epochs, which identify a partition's latest GC rounds, and reports whether it
// succeeded.
func (gc *Collector) adoptEpochs(p ring.Partition, remote epochPair) bool {
	err := gc.opts.Cluster.ReconcileEpochs(gc.Context(), p, storage.Epochs{Raised: remote.Raised, Committed: remote.Committed})
	if err != nil {
		gc.opts.Logger.Warn("cannot adopt GC epochs; will retry", slog.Int("partition", int(p)), slog.String("error", err.Error()))
	}
	return err == nil
}
