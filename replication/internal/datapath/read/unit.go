package read

import (
	"context"
	"maps"
	"slices"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// maxUnitObject is the size in bytes up to which a stored object is read as part of a unit, which reserves no memory.
const maxUnitObject = 4 << 10

// unitRead is a get of a unit whose local copy awaits the other replicas' confirmation.
type unitRead struct {
	index     int
	partition ring.Partition
	version   request.Sibling
	checks    []digestCheck
}

// ReadUnit reads keys of an lww bucket on one goroutine, with one batch of digest checks per replica. It calls found
// for each key of which this node stores a small live value that R replicas agree on. The other keys need an ordinary
// read, which also reports any error.
func (rp *Path) ReadUnit(ctx context.Context, bucket string, keys []string, found func(int, request.Sibling)) {
	state := rp.Agent.ClusterState()
	digests := &digestBatcher{Node: rp.Node, queues: map[ring.NodeID]*digestQueue{}, isManual: true}
	reads := make([]unitRead, 0, len(keys))
	started := rp.Clock.Now()

	var q Request
	for i, key := range keys {
		q.Key = storage.Key{Bucket: bucket, Key: key}
		if rp.Locate(&q) != nil || q.Placement.State != state || q.Bucket.Policy != ring.PolicyLWW {
			break
		}
		// Reads that wait for the disk are faster if they run concurrently.
		if q.Params.UsesRegister || rp.Clock.Now().Sub(started) > q.Params.ReplicaTimeout(0)/4 {
			break
		}
		if read, ok := rp.beginUnitRead(ctx, &q, digests); ok {
			read.index = i
			reads = append(reads, read)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(digests.queues)) {
		digests.queues[node].sendNext()
	}

	isUnconfirmed := func(check digestCheck) bool {
		result := check.awaitResult()
		if result.timedOut {
			rp.Peers.SlowReplicas.Penalize(check.node, rp.Clock.Now())
		}
		return !result.matches
	}
	for i := range reads {
		read := &reads[i]
		if !slices.ContainsFunc(read.checks, isUnconfirmed) && !rp.Peers.IsQuarantined(read.partition) {
			found(read.index, read.version)
		}
	}
}

// beginUnitRead queues a get's digest checks and reads its local copy, in the same order as collectResponses.
func (rp *Path) beginUnitRead(ctx context.Context, q *Request, digests *digestBatcher) (read unitRead, ok bool) {
	p := &q.Placement
	if !p.IsReplica || p.SecondSetOnly || rp.shouldBypassDisk(q) {
		return read, false
	}
	res := readResult{cached: rp.Store.CachedDigest(q.Key)}
	if !res.cached.Known || rp.Store.CachedSize(q.Key) > maxUnitObject {
		return read, false
	}

	if !q.isLocalQuorum() && !rp.sendDigestChecks(digests, q, &res) {
		return read, false
	}
	if rp.readLocal(ctx, q, &res) != nil || rp.Peers.LayoutChangedSince(p.State, p.Partition) {
		return read, false
	}

	live := res.local.Live(rp.ClusterTime.Time())
	if len(live) != 1 {
		return read, false
	}
	return unitRead{partition: p.Partition, version: ToSibling(&live[0]), checks: res.batched.checks}, true
}
