package write

import (
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file implements request.WriteOptions.Backdate. The condition of a create is evaluated on a majority of the primaries,
// so it misses a put that fallbacks or a minority have acknowledged, and in an lww bucket the create would then replace that
// put by its later timestamp. A backdated create keeps this invariant instead:
//
//	It loses against every write that is dated after its Backdate, after the version that it replaces, and after the
//	floor of the partition's GC epoch.
//
// Proof: replicas keep the sibling with the highest timestamp, and that of the create is at most the next one after these
// three. A put that is older than the replaced version has already lost against that. The floor passes a put only in a GC
// round, which needs all the partition's nodes up and without hints.
//
// Only the sibling is backdated. The operation and the version vector keep the time of the write, so its votes, the order of
// its change events and the timestamps of the writes that follow it are those of any other create. In particular, a rival
// create that has lost its votes can replace the backdated value, but none of its successors.

// requestsBackdate reports whether the write has a Backdate that applies in the bucket.
func (req *writeRequest) requestsBackdate(bucket ring.Bucket) bool {
	isCreate := req.op == datapath.OpPut && req.options.IfNoneMatch == "*"
	return isCreate && !req.options.Backdate.IsZero() && isLWW(bucket) && !bucket.Linearizable
}

// backdate lowers the timestamp of the value in next, which the caller has just created by a put on current.
func (m *mutation) backdate(current, next *causal.Object) {
	value, at := &next.Siblings[0], m.req.options.Backdate
	if value.Op != m.req.opID || !at.Before(value.Stamp.Time()) {
		return
	}

	// A replica may still have the tombstone, even if GC has removed it from the others.
	floor := m.epoch.Floor()
	if current != nil {
		floor = max(floor, current.Siblings[0].Stamp)
	}

	stamp := floor.Next()
	if at.After(stamp.Time()) {
		stamp = max(stamp, causal.StampOf(at))
	}
	value.Stamp = min(value.Stamp, stamp)
}
