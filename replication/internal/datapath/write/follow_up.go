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
	receipt := acks.receipt
	for count := 0; ; count++ {
		next, err := wp.nextFollowUp(ctx, w, acks, count)
		if next == nil {
			return receipt, err
		}

		w = w.derive(next.req)
		q := &quorumWrite{writes: wp, read: next.read}
		err = q.storeVersion(ctx, w, next.apply)
		if err == nil {
			*acks, err = q.collectAcks(ctx, w, nil)
		}

		clientErr := next.finish(&receipt, acks.receipt, err)
		if err != nil || next.isLast {
			return receipt, clientErr
		}
	}
}

// nextFollowUp returns the write that must follow w, or nil. count is the number of follow-up writes so far.
func (wp *Path) nextFollowUp(ctx context.Context, w *Operation, acks *ackSummary, count int) (*followUp, error) {
	switch {
	case w.req.isBlind() && len(acks.missedVersions) > 0 && count < maxOverwrites && !w.mayBeReplaced(acks.local):
		return wp.replaceMissedVersions(ctx, w, acks), nil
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

// maxOverwrites limits how often a put is repeated to replace versions that its coordinator had missed, because two
// coordinators of one key could otherwise overwrite each other indefinitely.
const maxOverwrites = 3

// replaceMissedVersions repeats a blind write so that it also replaces the versions that the coordinator had missed,
// which happens after a failover:
//
//	client ──▶ B         A is down; B has missed value 1, which A and C store
//	           B ──▶ C   B writes value 2 and replicates it
//	           B ◀── C   ack: "I also store a version concurrent with yours"
//	           B ──▶ C   B reads C's copy, writes value 2 again over both, and responds
//
// If W is a majority, consecutive write quorums intersect, so some ack reports the previous write. This does not depend
// on clocks: in an lww bucket, the second version gets a timestamp above that of value 1.
//
// Writes with a causal context are not repeated, because versions that their client has not seen are true conflicts. If
// the second write fails, the first still stands, with the missed versions as its siblings.
func (wp *Path) replaceMissedVersions(ctx context.Context, w *Operation, acks *ackSummary) *followUp {
	op := w.req.opID
	remote, err := wp.reads.ReadReplicas(ctx, &w.Route, acks.missedVersions)
	if err != nil || acks.local.object.IsReplaced(op, remote) {
		return nil
	}
	wp.Counters.Overwrites.Add(1)

	// The second write always finds the version of the first, which must not count as a previous value.
	hadValue := slices.ContainsFunc(remote.Live(wp.ClusterTime.Time()), func(s causal.Sibling) bool { return s.Op != op })
	finish := func(client *request.Receipt, own request.Receipt, err error) error {
		if err == nil {
			own.Created = client.Created && !hadValue
			own.WasAbsent = client.WasAbsent && !hadValue
			*client = own
		}
		return nil
	}

	first, _ := acks.local.object.Find(op)
	apply := func(m mutation, stored *causal.Object) (*causal.Object, effect, error) {
		return applyUnlessNewer(m, stored, first)
	}
	return &followUp{req: w.req.repeated(), read: causal.Join(acks.local.object, remote), apply: apply, finish: finish}
}

// applyUnlessNewer applies a repeated write, unless this node has stored a newer one since it read the replicas.
func applyUnlessNewer(m mutation, stored *causal.Object, first causal.Operation) (*causal.Object, effect, error) {
	if stored != nil && !m.read.Context.Includes(stored.Context) {
		return stored, effect{}, nil
	}
	next, e, err := m.apply(stored)

	// Under another actor ID, reads could not distinguish the repeat from another coordinator's copy, which a pin would hide.
	if second, ok := next.Find(m.req.opID); ok && next.Policy == causal.Siblings && second.Dot.Actor != first.Dot.Actor {
		return causal.Join(stored, m.read), effect{}, nil
	}
	return next, e, err
}
