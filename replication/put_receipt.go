package replication

import (
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file builds the response to a write.

// buildReceipt returns the client's receipt, based on the acks received so far.
func (wp *writePath) buildReceipt(w *writeRequest, written *causal.Object, calls []*replicaCall, acks *perCall[writeAck]) request.Receipt {
	live := written.Live(wp.clusterTime.Time())
	receipt := request.Receipt{
		Replicas: len(w.placement.replicas), Need: w.params.quorum, OpID: w.clientOpID,
		Created: w.created || w.options.IfNoneMatch == "*" && !w.isDelete, WasAbsent: w.wasAbsent, Siblings: len(live),
		Results: wp.locator.replicaResults(&w.placement, calls),
	}
	if w.isMergeBucket() {
		receipt.Siblings = min(receipt.Siblings, 1)
	}

	// Count the acks, and the distinct primaries for which a node that has acknowledged stores a hint.
	hinted := make(map[ring.NodeID]bool)
	for _, call := range calls {
		if call.State != quorum.OK {
			continue
		}
		receipt.Acks++
		receipt.Primary += boolToInt(call.Role == request.Primary)
		receipt.Durable += boolToInt(acks.of(call).durable)
		for _, target := range call.HintedFor {
			hinted[target] = true
		}
		for _, target := range w.referenceHintsFor {
			hinted[target] = hinted[target] || call.Node == wp.self
		}
	}
	for _, isHinted := range hinted {
		receipt.Hinted += boolToInt(isHinted)
	}

	if w.options.Return {
		value, err := wp.clusterTime.toValue(w.placement.state, w.bucket, w.key, written)
		if err != nil {
			wp.log.Error("cannot return the value of a write", attrKey(w.key), attrErr(err))
		}
		value = value.Clone() // the caller may modify it while the object is still being sent to slow replicas
		receipt.Value = &value
	}

	// See isOnlyValue for why a receipt may have no context.
	if w.options.Return || w.isOnlyValue(live) {
		receipt.Context = contextToken(w.placement.state, w.bucket, w.key, written)
		receipt.ETag = etagOf(live)
	}
	return receipt
}

// isOnlyValue reports whether a read would return nothing but this write, or an equal value. Only then may the receipt
// carry the causal context and ETag without the value: otherwise they cover siblings that the client has not seen, and
// its next put would silently overwrite those.
func (w *writeRequest) isOnlyValue(live []causal.Sibling) bool {
	if w.isDelete {
		return len(live) == 0
	}
	if w.isMergeBucket() {
		return w.hasSeenAll(live)
	}
	written := causal.Sibling{Expiry: w.expiry, ContentType: w.options.ContentType, Meta: w.meta, Value: w.value, Size: len(w.value)}
	return len(live) == 1 && (live[0].Op == w.opID || live[0].ShowsSame(&written))
}
