package replication

import (
	"slices"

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
func (rp *readPath) readRepair(q *readRequest, res *readResult) {
	if res.object == nil || res.allMatch() {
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
			repair := func() { rp.repairReplica(q.key, node, res.object) }
			if node == rp.self {
				rp.lifecycle.GoOrElse(repair, repair)
			} else {
				rp.lifecycle.GoOrElse(repair, func() { rp.antiEntropy.MarkDirty(q.key.storageKey(), node) })
			}
		}
	}
}

// allMatch reports whether every replica that responded to the read confirmed the coordinator's digest.
func (res *readResult) allMatch() bool {
	return !slices.ContainsFunc(res.calls, func(call *replicaCall) bool { return call.State == quorum.OK && call.result != request.ResultSame })
}

// replicaDigest returns the digest of the object stored by the replica that responded to the given call.
func (rp *readPath) replicaDigest(q *readRequest, res *readResult, call *replicaCall) causal.Digest {
	switch {
	case call.Node == rp.self:
		return q.digestOf(res.local) // the local copy may be newer than the cached digest sent to the other replicas
	case call.result == request.ResultSame:
		return res.sentDigest(q)
	}
	return q.digestOf(res.objectFrom(call))
}

// repairReplica merges object into one replica's copy.
func (rp *readPath) repairReplica(key bucketKey, node ring.NodeID, object *causal.Object) {
	ctx, cancel := clock.WithTimeout(rp.lifecycle.Context(), rp.clock, request.DefaultTimeout+request.Allowance(object.Size()))
	defer cancel()
	var err error
	if node == rp.self {
		_, err = rp.replica.JoinLocal(ctx, key.storageKey(), object, storage.KindRepair)
	} else {
		err = rp.peers.Deliver(ctx, node, key.bucket, key.key, object)
	}
	if err != nil {
		rp.counters.RepairsFailed.Add(1)
		return
	}
	rp.counters.Repairs.Add(1)
}
