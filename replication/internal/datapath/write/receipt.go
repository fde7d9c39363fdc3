package write

import (
	"slices"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file builds the response to a write.

// buildReceipt returns the client's receipt, based on the acks received so far.
func (wp *Path) buildReceipt(w *Operation, local *localWrite, calls []*fanout.Call, acks *fanout.PerCall[writeAck]) request.Receipt {
	written := local.object
	live := written.Live(wp.ClusterTime.Time())
	receipt := request.Receipt{
		Replicas: len(w.Placement.Replicas), Need: w.Params.Quorum, OpID: w.req.clientOpID,
		Created: w.Outcome.effect.created || w.req.options.IfNoneMatch == "*" && !w.req.isDelete(), WasAbsent: w.Outcome.effect.wasAbsent, Siblings: len(live),
		Results: wp.dispatcher.ReplicaResults(&w.Placement, calls),
	}
	if hasDocuments(w.Bucket) {
		receipt.Siblings = min(receipt.Siblings, 1)
	}

	// Count the acks, and the distinct primaries for which a node that has acknowledged stores a hint.
	hinted := make(map[ring.NodeID]bool)
	for _, call := range calls {
		if call.State != quorum.OK {
			continue
		}
		receipt.Acks++
		receipt.Primary += datapath.BoolToInt(call.Role == request.Primary)
		receipt.Durable += datapath.BoolToInt(acks.Of(call).durable)
		for _, target := range call.HintedFor {
			hinted[target] = true
		}
		for _, target := range local.referenceHintsFor {
			hinted[target] = hinted[target] || call.Node == wp.Self
		}
	}
	for _, isHinted := range hinted {
		receipt.Hinted += datapath.BoolToInt(isHinted)
	}

	if w.req.options.Return {
		value, err := wp.reads.ToValue(w.Placement.State, w.Bucket, w.Key, written)
		if err != nil {
			wp.Log.Error("cannot return the value of a write", datapath.AttrKey(w.Key), datapath.AttrErr(err))
		}
		value = value.Clone() // the caller may modify it while the object is still being sent to slow replicas
		receipt.Value = &value
	}

	// See isOnlyValue for why a receipt may have no context.
	if w.req.options.Return || w.isOnlyValue(live) {
		receipt.Context = read.ContextToken(w.Placement.State, w.Bucket, w.Key, written, live)
		receipt.ETag = read.ETagOf(live)
	}
	return receipt
}

// buildSharedReceipt returns the receipt of a write that the acks of a later write of its group have completed.
func (wp *Path) buildSharedReceipt(w *Operation, local *localWrite, later *request.Receipt) request.Receipt {
	receipt := wp.buildReceipt(w, local, nil, nil)
	receipt.Acks = later.Acks
	receipt.Primary = later.Primary
	receipt.Durable = later.Durable
	receipt.Hinted = later.Hinted
	receipt.Results = slices.Clone(later.Results)
	return receipt
}

// isOnlyValue reports whether a read would return nothing but this write, or an equal value. Only then may the receipt
// carry the causal context and ETag without the value: otherwise they cover siblings that the client has not seen, and
// its next put would silently overwrite those.
func (w *Operation) isOnlyValue(live []causal.Sibling) bool {
	if w.req.isDelete() {
		return len(live) == 0
	}
	if hasDocuments(w.Bucket) {
		return w.hasSeenAll(live)
	}
	written := causal.Sibling{Expiry: w.req.expiry, ContentType: w.req.options.ContentType, Meta: w.req.meta, Value: w.req.value, Size: len(w.req.value)}
	return len(live) == 1 && (live[0].Op.IsSameWrite(w.req.opID) || live[0].ShowsSame(&written))
}

// hasSeenAll reports whether the client can know the whole JSON document after this write without reading it back,
// because the write has either created or replaced every live entry of the document.
func (w *Operation) hasSeenAll(live []causal.Sibling) bool {
	e := &w.Outcome.effect
	if e.keptChanges {
		return false
	}
	for i := range live {
		replaced := e.replacedDocument && (e.seen == nil || e.seen.Context.Covers(live[i].Dot))
		if live[i].Op != w.req.opID && !replaced {
			return false
		}
	}
	return true
}
