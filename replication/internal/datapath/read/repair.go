package read

import (
	"slices"

	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// readRepair sends the merged object, in the background, to every primary whose response differed from it (Dynamo,
// section 5). Replicas merge the object like any other write, so they keep whatever they have received since. If the
// limit on background tasks is reached, the local copy is repaired synchronously and remote ones are left to
// anti-entropy.
func (rp *Path) readRepair(q *Request, res *readResult) {
	if q.skipsRepair || res.object == nil || res.allMatch() {
		return
	}

	mergedDigest := q.digestOf(res.object)
	for _, call := range res.calls {
		if call.State != quorum.OK || call.Role != request.Primary {
			continue
		}

		if rp.replicaDigest(q, res, call) != mergedDigest {
			res.repairing = true
			node := call.Node
			repair := func() { rp.repairReplica(q.Key, node, res.object) }
			if node == rp.Self {
				rp.Lifecycle.GoOrElse(repair, repair)
			} else {
				rp.Lifecycle.GoOrElse(repair, func() { rp.AntiEntropy.MarkDirty(q.Key, node) })
			}
		}
	}
}

// allMatch reports whether every replica that responded to the read confirmed the coordinator's digest.
func (res *readResult) allMatch() bool {
	return !slices.ContainsFunc(res.calls, func(call *fanout.Call) bool { return call.State == quorum.OK && call.Result != request.ResultSame })
}

// replicaDigest returns the digest of the object stored by the replica that responded to the given call.
func (rp *Path) replicaDigest(q *Request, res *readResult, call *fanout.Call) causal.Digest {
	switch {
	case call.Node == rp.Self:
		return q.digestOf(res.local) // the local copy may be newer than the cached digest sent to the other replicas
	case call.Result == request.ResultSame:
		return res.sentDigest(q)
	}
	return q.digestOf(res.objectFrom(call))
}

// repairReplica merges object into one replica's copy.
func (rp *Path) repairReplica(key storage.Key, node ring.NodeID, object *causal.Object) {
	ctx, cancel := clock.WithTimeout(rp.Lifecycle.Context(), rp.Clock, request.DefaultTimeout+request.Allowance(object.Size()))
	defer cancel()
	var err error
	if node == rp.Self {
		_, err = rp.Replica.JoinLocal(ctx, key, object, storage.KindRepair)
	} else {
		err = rp.Peers.Deliver(ctx, node, key.Bucket, key.Key, object)
	}
	if err != nil {
		rp.Counters.RepairsFailed.Add(1)
		return
	}
	rp.Counters.Repairs.Add(1)
}
