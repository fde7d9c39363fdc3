package gc

import (
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file maintains storage.Changes.Watermark, which determines the change feeds that a layout change resets. Package
// storage has the invariant and its proof.

// emptyWatermark is the watermark if nothing has been purged. In messages, 0 means that the sender knows none.
const emptyWatermark causal.Stamp = 1

// purgeWatermark returns the watermark that covers the purge of o.
func purgeWatermark(o *causal.Object) causal.Stamp {
	return max(o.MaxStamp(), o.Ballot(), causal.StampOf(time.UnixMilli(lastExpiry(o))))
}

// inheritWatermark raises the store's watermark to those of the other members, once this node is one of them. It does so
// again when a layout change begins, because a member that leaves may have raised its own for a late record.
//
// Until it succeeds, the store assumes that a key may have been collected at any time, so a failure is only retried.
func (gc *Collector) inheritWatermark(state *ring.State) {
	watermark := gc.opts.Store.Changes.Watermark()
	isNewChange := state.Change != nil && state.Change.Applied != gc.inheritedChange
	hasChangeLog := slices.ContainsFunc(state.Buckets, func(b ring.Bucket) bool { return b.Changes != 0 })
	if watermark != 0 && !isNewChange || !hasChangeLog || !state.IsMember(gc.opts.Self) {
		return
	}
	if !state.Reaping {
		watermark = max(watermark, emptyWatermark)
	}

	hasFailed := false
	for _, m := range state.Members {
		if m.ID == gc.opts.Self || !gc.isUp(m.ID) {
			continue
		}
		resp, err := gc.callMember(gc.Context(), m.ID, roundRequest{Kind: kindEpochTable, Partitions: []ring.Partition{0}})
		if err != nil {
			gc.opts.Logger.Debug("cannot fetch change log watermark", slog.String("member", m.Name), slog.String("error", err.Error()))
			hasFailed = true
			continue
		}
		watermark = max(watermark, resp.Watermark)
	}

	// One member's watermark covers all rounds. If no member has one, 0 selects the present.
	if watermark == 0 && hasFailed {
		return
	}
	gc.opts.Store.Changes.InheritWatermark(watermark)
	if isNewChange {
		gc.inheritedChange = state.Change.Applied
	}
}
