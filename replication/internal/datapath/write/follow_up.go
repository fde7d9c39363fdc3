package write

import (
	"context"
	"slices"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// A followUp is a second write that the acks of the first have made necessary, because its coordinator had missed a
// version or a TTL renewal. It is always a quorumWrite, and ends before the client gets its response.
type followUp struct {
	req    *writeRequest
	read   *causal.Object // takes the place of Prepare
	apply  applyFunc
	isLast bool // its own acks cause no further write
	// finish receives the result of the write. It may revise the client's receipt, and returns the client's error.
	finish func(client *request.Receipt, own request.Receipt, err error) error
}

// runFollowUps runs the follow-up writes that w needs, each of which may need another, and returns the client's result.
// maxOverwrites and maxRenewalRepeats bound their number.
func (wp *Path) runFollowUps(ctx context.Context, w *Operation, acks *ackSummary) (request.Receipt, error) {
	client := w
	receipt := acks.receipt
	for count := 0; ; count++ {
		next, err := wp.nextFollowUp(ctx, client, w, acks, count)
		if next == nil {
			return receipt, err
		}

		w = w.derive(next.req)
		q := &quorumWrite{writes: wp, read: next.read}
		err = q.storeVersion(ctx, w, next.apply)
		if !q.local.effect.isApplied || q.local.effect.addedSecondVersion {
			q.local.op = causal.OpID{} // the object has no record under the ID of the follow-up
		}
		if err == nil {
			*acks, err = q.collectAcks(ctx, w, nil)
		}

		clientErr := next.finish(&receipt, acks.receipt, err)
		if err != nil || next.isLast {
			return receipt, clientErr
		}
	}
}

// nextFollowUp returns the write that must follow w, or nil. count is the number of follow-ups that the client's write
// has had so far.
func (wp *Path) nextFollowUp(ctx context.Context, client, w *Operation, acks *ackSummary, count int) (*followUp, error) {
	switch {
	case len(acks.missedVersions) > 0 && w.req.canReplaceMissed(count):
		return wp.replaceMissedVersions(ctx, client, w, acks)
	case len(acks.priors) == 0, w.Op == datapath.OpRenew && w.mayBeReplaced(acks.local):
		return nil, nil
	case w.Op == datapath.OpRenew:
		return wp.repeatRenewal(ctx, w, acks, count)
	}
	return wp.restoreRenewal(w, acks), nil
}

// replicasWithMissedVersions returns all other nodes that have acknowledged if any of them stores a version that is
// concurrent with the write, and otherwise nil.
func (wr *writeRound) replicasWithMissedVersions() (replicas []ring.NodeID) {
	if !slices.ContainsFunc(wr.Calls, func(call *fanout.Call) bool { return call.State == quorum.OK && wr.acks.Of(call).hasConcurrent }) {
		return nil
	}
	for _, call := range wr.Calls {
		if call.State == quorum.OK && call.Node != wr.writes.Self {
			replicas = append(replicas, call.Node)
		}
	}
	return replicas
}
