package replication

import (
	"context"

	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// awaitSingleReplica completes a write on the key's only replica without a quorum round, which saves a seventh of its
// CPU time. It handles only a prompt success. Otherwise it returns false, and the caller must run the round, which
// involves fallbacks or reports the failure.
func (wp *writePath) awaitSingleReplica(ctx context.Context, w *writeOperation, local *localWrite) (request.Receipt, bool) {
	started := wp.clock.Now()
	if !w.params.skipFsync {
		wake := make(chan struct{}, 2) // one slot for each sender
		signal := func() { wake <- struct{}{} }
		timer := wp.clock.AfterFunc(w.params.replicaTimeout(0)/4, signal) // short, because it delays a failover to fallbacks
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
	if wp.leaseGrantor.WaitBeforeAck(ctx, w.placement.partition, w.key.bucket, wp.self) != nil || !wp.stillHasWrite(ctx, &w.requestState, local) {
		return request.Receipt{}, false
	}

	call := replicaCall{
		Call:    quorum.Call{Member: w.placement.memberFor(wp.self), State: quorum.OK},
		elapsed: wp.clock.Now().Sub(started),
	}
	var acks perCall[writeAck]
	acks.of(&call).durable = !w.params.skipFsync
	return wp.buildReceipt(w, local, []*replicaCall{&call}, &acks), true
}
