package write

import (
	"context"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// mayHaveRival reports whether another node can have coordinated a conditional write to the key. Otherwise the key lock
// suffices. After a layout change, even a single replica can store a write that has lost, whose retry must not succeed.
func (w *Operation) mayHaveRival() bool {
	p := &w.Placement
	return !p.IsSingleReplica() || p.State.Entry(p.Partition).Changed > w.Bucket.Generation
}

// awaitSingleReplica completes a write on the key's only replica without a quorum round, which saves a seventh of its
// CPU time. It handles only a prompt success. Otherwise it returns false, and the caller must run the round, which
// involves fallbacks or reports the failure.
func (wp *Path) awaitSingleReplica(ctx context.Context, w *Operation, local *localWrite) (request.Receipt, bool) {
	started := wp.Clock.Now()
	if !w.Params.SkipFsync {
		wake := make(chan struct{}, 2) // one slot for each sender
		signal := func() { wake <- struct{}{} }
		timer := wp.Clock.AfterFunc(w.Params.ReplicaTimeout(0)/4, signal) // short, because it delays a failover to fallbacks
		local.fsync.onResolved(func(error) { signal() })
		select {
		case <-wake:
		case <-clock.EndOf(ctx).Gone:
		}
		timer.Stop()
		if !local.fsync.succeeded() {
			return request.Receipt{}, false
		}
	}

	// A lease that this node granted under an earlier layout may still be valid.
	if wp.leaseGrantor.WaitBeforeAck(ctx, w.Placement.Partition, w.Key.Bucket, wp.Self) != nil || !wp.stillHasWrite(ctx, &w.Route, local) {
		return request.Receipt{}, false
	}

	call := fanout.Call{
		Member: w.Placement.MemberFor(wp.Self), State: quorum.OK,
		Elapsed: wp.Clock.Now().Sub(started),
	}
	var acks fanout.PerCall[writeAck]
	acks.Of(&call).durable = !w.Params.SkipFsync
	return wp.buildReceipt(w, local, []*fanout.Call{&call}, &acks), true
}
