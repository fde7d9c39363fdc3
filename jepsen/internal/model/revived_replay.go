package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// isRevivedReplay reports whether a proxy has replayed a completed write within a deadline that a backward step of the
// cluster time has revived, on a key that may have forgotten the write. No node can distinguish that from a new request,
// because the same times occur twice. A linearizable key has its own history, and must recognize the write regardless.
func (m *Model) isRevivedReplay(k *keyHistory, o *Operation) bool {
	isLateReplay := o.IsReplayed && o.IsOK() && o.LastSent > o.Ended
	if !isLateReplay || o.LacksDeadline || o.isLinearizable {
		return false
	}

	// The deadline can come from a sample of the time that precedes the write.
	before := max(m.clusterOffset(o.Began-clockSampleTTL), m.clusterOffset(o.Began))
	after := min(m.clusterOffset(o.LastSent), m.clusterOffset(o.LastDelivery))
	if after >= before || o.LastSent+after > o.LastDeadline+estimateError {
		return false
	}

	// A write that is retried can take two of the key's records.
	var later int
	for _, w := range k.all {
		isBetween := o.Began <= w.Ended && w.Began <= o.LastDelivery
		if isOtherWrite := w != o && w.F != history.Get; isOtherWrite && isBetween && w.MayHaveEffect() {
			later++
		}
	}
	return later >= RecentOperations/2 && m.allows(revivedReplay)
}

// clusterOffset returns how far the cluster time, the median of the clocks, is ahead of the given true time.
func (m *Model) clusterOffset(at time.Duration) time.Duration {
	var offsets []time.Duration
	for _, f := range m.Faults {
		if f.Offset != 0 && f.From <= at && at < f.To {
			offsets = append(offsets, f.Offset)
		}
	}
	for len(offsets) < max(m.Nodes, 1) {
		offsets = append(offsets, 0)
	}

	slices.Sort(offsets)
	return offsets[(len(offsets)-1)/2]
}
