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

// raiseWatermark raises the store's watermark to that of a message, or to the present if the sender knows none.
func (gc *Collector) raiseWatermark(reported causal.Stamp) {
	if reported == 0 {
		gc.opts.Store.Changes.RaiseWatermarkToNow()
	}
	gc.opts.Store.Changes.RaiseWatermark(reported)
}

// reportedWatermark returns the store's watermark for a message.
func (gc *Collector) reportedWatermark() causal.Stamp {
	if watermark, isKnown := gc.opts.Store.Changes.Watermark(); isKnown {
		return max(watermark, emptyWatermark)
	}
	return 0
}

// inheritWatermark raises the store's watermark to those of the other members, once this node is one of them. From then on
// it queries only the members whose late records a layout change affects: those that leave, or all if replica sets grow.
//
// Until it succeeds, the store assumes that a key may have been collected at any time, so a failure is only retried.
func (gc *Collector) inheritWatermark(state *ring.State) {
	hasChangeLog := state != nil && slices.ContainsFunc(state.Buckets, func(b ring.Bucket) bool { return b.Changes != 0 })
	if !hasChangeLog || !state.IsMember(gc.opts.Self) {
		return
	}

	changes := gc.opts.Store.Changes
	watermark := gc.reportedWatermark()
	needsAll := watermark == 0 || slices.ContainsFunc(state.Layout, func(e ring.Entry) bool { return len(e.Next) > len(e.Serving) })
	if !state.Reaping {
		watermark = max(watermark, emptyWatermark)
	}

	hasFailed := false
	for _, m := range state.Members {
		if m.ID == gc.opts.Self || !gc.isUp(m.ID) || !needsAll && m.Going == "" {
			continue
		}
		resp, err := gc.callMember(gc.Context(), m.ID, roundRequest{Kind: kindEpochTable, Partitions: []ring.Partition{0}})
		if err != nil {
			gc.opts.Logger.Debug("cannot fetch change log watermark", slog.String("member", m.Name), slog.String("error", err.Error()))
			hasFailed = true
			continue
		}
		watermark = max(watermark, resp.Watermark)
		changes.NoteLateRecord(resp.LastLateRecord)
		if m.Going != "" && !slices.ContainsFunc(state.Layout, func(e ring.Entry) bool { return e.StoresWrites(m.ID) }) {
			changes.NoteFinalReport(m.ID)
		}
	}

	// One member's watermark covers all rounds. If no member has one, only the present does.
	if watermark == 0 && hasFailed {
		return
	}
	gc.raiseWatermark(watermark)
	changes.InheritWatermark(watermark)
}
