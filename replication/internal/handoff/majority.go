package handoff

import (
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// This file tells a backup when the hints hide no write from it. Their number cannot, because the hints for a node that is
// down remain although the other primaries have their writes.

// MajorityLag returns a duration such that every write which was in a hint of this node that long ago is on a majority of its
// primaries. A delivery pass reads every hint that was stored before it began, so that holds for the start of a pass that
// has left each of them replicated. If no hint has changed since, it holds for the present too.
func (h *Handoff) MajorityLag() time.Duration {
	if h.opts.Store.Hints.Count() == 0 {
		return 0
	}

	switch p := h.lastReplicated.Load(); {
	case p == nil:
		return math.MaxInt64
	case p.writesBefore == h.opts.Store.Hints.TotalWrites():
		return 0
	default:
		return max(0, h.opts.Clock.Now().Sub(p.start))
	}
}

// noteReplication records in a pass that it has finished with a hint, which the given nodes have acknowledged.
func (h *Handoff) noteReplication(p *deliveryPass, record storage.HintRecord, acked []ring.NodeID) {
	if !h.isReplicated(record, acked) {
		p.hasUnreplicated.Store(true)
	}
}

// isReplicated reports whether a hint's targets have its write, or else a majority of each replica set does. Each ack of a
// write stands for another primary, so a quorum of a majority has reached a majority of the primaries once all its hints
// are replicated.
func (h *Handoff) isReplicated(record storage.HintRecord, acked []ring.NodeID) bool {
	state, hint := h.opts.Cluster.ClusterState(), record.Hint
	entry := state.Entry(record.Key.Position().Partition(state.Partitions))
	targets := ResolveTargets(hint, writeReplicas(entry))

	// A primary that has missed the write of a reference hint is among its targets, or was left to another hint or to
	// anti-entropy. A fallback knows only the acks.
	lacksWrite := func(id ring.NodeID) bool {
		if slices.Contains(hint.Noted, id) || slices.Contains(acked, id) {
			return false
		}
		return hint.Object != nil || id != h.opts.Store.NodeID() && slices.Contains(targets, id)
	}
	hasMajority := func(set []ring.NodeID) bool {
		return len(set) == 0 || 2*len(slices.DeleteFunc(slices.Clone(set), lacksWrite)) > len(set)
	}
	return !slices.ContainsFunc(targets, lacksWrite) || hasMajority(entry.Serving) && hasMajority(entry.Second())
}
