package replication

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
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
func (rp *readPath) shouldBypassDisk(q *readRequest) bool {
	p := &q.placement
	key := q.key.storageKey()
	if !p.isReplica || len(p.up) <= q.params.quorum {
		return false
	}
	latency := rp.store.DiskReadLatency()
	return latency > slowDiskLatency && !rp.store.IsValueCached(key) && rp.store.CachedSize(key) <= maxUnreservedBytes &&
		latency > rp.peers.Distance(p.up[q.params.quorum])+rp.peers.Hedging.Delay()
}

// collectBypassingDisk collects R responses from other replicas. This node's copy is read only in place of a replica that
// fails, so that the read is as available as any other.
func (rp *readPath) collectBypassingDisk(ctx context.Context, q *readRequest, res *readResult) error {
	rp.store.Counters.ReadsBypassed.Add(1)
	rp.probeDisk(q.key.storageKey())
	r := rp.newReadRound(ctx, q, res)
	res.round = r
	r.readLocal = func() error { return rp.readLocal(ctx, q, res) }
	r.plan.Spares = append(r.plan.Spares, q.placement.memberFor(rp.self))
	switch err := r.awaitQuorum(ctx); {
	case rp.peers.LayoutChangedSince(q.placement.state, q.placement.partition):
		return errStaleLayout
	case err != nil:
		return r.quorumError(request.None, err)
	case rp.peers.IsQuarantined(q.placement.partition): // the local copy may have counted towards R
		return message.ToClientError(storage.ErrQuarantined)
	}
	res.calls = r.calls
	if object := res.mergeResponses(q.minGeneration()); object != nil && res.local == nil {
		return admission.ShareOf(ctx).Take(int64(object.Size()))
	}
	return nil
}

// probeDisk reads a key in the background, so that the latency estimate shows when the disk has recovered although no
// request waits for it. At most one such read is in flight.
func (rp *readPath) probeDisk(key storage.Key) {
	if !rp.probingDisk.CompareAndSwap(false, true) {
		return
	}
	done := func() { rp.probingDisk.Store(false) }
	rp.lifecycle.GoOrElse(func() {
		defer done()
		_, _, _ = rp.replica.ReadLocal(rp.lifecycle.Context(), key, true) // the store itself reports and repairs corruption
	}, done)
}

// maxUnreservedBytes is the largest value that a node requests from another without having reserved memory for it.
const maxUnreservedBytes = 256 << 10
