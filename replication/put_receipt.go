package replication

import (
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file builds the response to a write.

// buildReceipt returns the client's receipt, based on the acks received so far.
func (wp *writePath) buildReceipt(w *writeOperation, local *localWrite, calls []*replicaCall, acks *perCall[writeAck]) request.Receipt {
	written := local.object
	live := written.Live(wp.clusterTime.Time())
	receipt := request.Receipt{
		Replicas: len(w.placement.replicas), Need: w.params.quorum, OpID: w.req.clientOpID,
		Created: w.outcome.effect.created || w.req.options.IfNoneMatch == "*" && !w.req.isDelete(), WasAbsent: w.outcome.effect.wasAbsent, Siblings: len(live),
		Results: wp.dispatcher.replicaResults(&w.placement, calls),
	}
	if hasDocuments(w.bucket) {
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
		for _, target := range local.referenceHintsFor {
			hinted[target] = hinted[target] || call.Node == wp.self
		}
	}
	for _, isHinted := range hinted {
		receipt.Hinted += boolToInt(isHinted)
	}

	if w.req.options.Return {
		value, err := wp.reads.toValue(w.placement.state, w.bucket, w.key, written)
		if err != nil {
			wp.log.Error("cannot return the value of a write", attrKey(w.key), attrErr(err))
		}
		value = value.Clone() // the caller may modify it while the object is still being sent to slow replicas
		receipt.Value = &value
	}

	// See isOnlyValue for why a receipt may have no context.
	if w.req.options.Return || w.isOnlyValue(live) {
		receipt.Context = contextToken(w.placement.state, w.bucket, w.key, written)
		receipt.ETag = etagOf(live)
	}
	return receipt
}

// isOnlyValue reports whether a read would return nothing but this write, or an equal value. Only then may the receipt
// carry the causal context and ETag without the value: otherwise they cover siblings that the client has not seen, and
// its next put would silently overwrite those.
func (w *writeOperation) isOnlyValue(live []causal.Sibling) bool {
	if w.req.isDelete() {
		return len(live) == 0
	}
	if hasDocuments(w.bucket) {
		return w.hasSeenAll(live)
	}
	written := causal.Sibling{Expiry: w.req.expiry, ContentType: w.req.options.ContentType, Meta: w.req.meta, Value: w.req.value, Size: len(w.req.value)}
	return len(live) == 1 && (live[0].Op == w.req.opID || live[0].ShowsSame(&written))
}

// hasSeenAll reports whether the client can know the whole JSON document after this write without reading it back,
// because the write has either created or replaced every live entry of the document.
func (w *writeOperation) hasSeenAll(live []causal.Sibling) bool {
	e := &w.outcome.effect
	for i := range live {
		replaced := e.replacedDocument && (e.seen == nil || e.seen.Context.Covers(live[i].Dot))
		if live[i].Op != w.req.opID && !replaced {
			return false
		}
	}
	return true
}
