package read

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// slowDiskLatency is the read latency below which a node always reads its own copy. It is high enough that a single
// stall of a healthy disk or a busy CPU does not raise the moving average above it.
const slowDiskLatency = 10 * time.Millisecond

// shouldBypassDisk reports whether R other replicas would serve a get sooner than this node's disk. A disk read cannot
// be hedged like an RPC, because it blocks the request's goroutine. If all disks are slow, so are the other replicas'
// responses, which raises the hedge delay and keeps reads local.
//
// Large values are always read locally, because only a local read can wait for memory before it loads the value.
func (rp *Path) shouldBypassDisk(q *Request) bool {
	p := &q.Placement
	key := q.Key
	if !p.IsReplica || len(p.Up) <= q.Params.Quorum {
		return false
	}

	// The average hides a few stuck reads among many that the page cache serves, but the node steps aside for those too.
	isSlow := rp.IsDiskSlowerThan(p.Up[q.Params.Quorum]) || p.Disks.State(rp.Self) == peers.DiskSlow
	return isSlow && !rp.Store.IsValueCached(key) && rp.Store.CachedSize(key) <= MaxUnreservedBytes
}

// IsDiskSlowerThan reports whether a read of this node's disk takes longer than a read from the given node.
func (rp *Path) IsDiskSlowerThan(id ring.NodeID) bool {
	latency := rp.Store.DiskReadLatency()
	return latency > slowDiskLatency && latency > rp.Peers.Distance(id)+rp.Peers.Hedging.Delay()
}

// collectBypassingDisk collects R responses from other replicas. This node's copy is read only in place of a replica that
// fails, so that the read is as available as any other.
func (rp *Path) collectBypassingDisk(ctx context.Context, q *Request, res *readResult) error {
	rp.Store.Counters.ReadsBypassed.Add(1)
	rp.probeDisk(q.Key)
	r := rp.newReadRound(ctx, q, res)
	res.round = r
	r.readLocal = func() error { return rp.readLocal(ctx, q, res) }
	r.Plan.Spares = append(r.Plan.Spares, q.Placement.MemberFor(rp.Self))
	switch err := r.AwaitQuorum(ctx); {
	case rp.Peers.LayoutChangedSince(q.Placement.State, q.Placement.Partition):
		return placement.ErrStaleLayout
	case err != nil:
		return r.QuorumError(request.None, err)
	case rp.Peers.IsQuarantined(q.Placement.Partition): // the local copy may have counted towards R
		return message.ToClientError(storage.ErrQuarantined)
	}
	res.calls = r.Calls
	if object := res.mergeResponses(q.minGeneration()); object != nil && res.local == nil {
		return admission.ShareOf(ctx).Take(int64(object.Size()))
	}
	return nil
}

// probeDisk reads a key in the background, so that the latency estimate shows when the disk has recovered although no
// request waits for it. At most one such read is in flight.
func (rp *Path) probeDisk(key storage.Key) {
	if !rp.probingDisk.CompareAndSwap(false, true) {
		return
	}
	done := func() { rp.probingDisk.Store(false) }
	rp.Lifecycle.GoOrElse(func() {
		defer done()
		_, _, _ = rp.Replica.ReadLocal(rp.Lifecycle.Context(), key, true) // the store itself reports and repairs corruption
	}, done)
}

// MaxUnreservedBytes is the largest value that a node requests from another without having reserved memory for it.
const MaxUnreservedBytes = 256 << 10
