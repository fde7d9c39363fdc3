package replica

import (
	"context"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// This file serves reads whose digest matches the cached one on the connection's goroutine, because starting another
// would cost more than the comparison.

// checkFastPath strips the trailer with the sender's tombstone GC epochs from a request. ok is false, and the request
// must take the slow path, if the sender's epochs or cluster state are newer than the local ones, because catching up
// may block.
func (r *Replica) checkFastPath(req *rpc.Request) (body []byte, p ring.Partition, ok bool) {
	body, p, senderEpochs, err := message.CutEpochs(req.Body)
	if state := r.opts.Peers.ClusterState(); err != nil || state == nil || state.Version < req.Document {
		return nil, 0, false
	}
	return body, p, !r.opts.Peers.IsNewerEpoch(p, senderEpochs)
}

// HandleDigestChecks compares a batch of object digests from a coordinator with the local ones, and responds with a
// bitmap of the matches. It consults only the metadata cache, so a clear bit does not prove that the copies differ.
func (r *Replica) HandleDigestChecks(_ context.Context, req *rpc.Request) ([]byte, error) {
	if state := r.opts.Peers.ClusterState(); state == nil || state.Version < req.Document {
		return nil, nil // respond with an empty bitmap, which means that no digest matches
	}
	bitmap, err := message.EvaluateDigestChecks(req.Body, func(m message.DigestCheck) bool {
		if !r.opts.Store.Same(m.Key, m.Digest) {
			return false
		}
		// Check that this node is a replica after comparing the digest, because a rebalance may have deleted the local
		// copy meanwhile.
		state := r.opts.Peers.ClusterState()
		p := m.Key.Position().Partition(state.Partitions)
		entry := state.Entry(p)
		epochs := r.opts.Store.Epochs.Of(p)
		return entry.StoresWrites(r.self) && entry.Changed <= req.Document && epochs.Raised == m.Epoch && !epochs.Fenced
	})
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	return bitmap, nil
}

// FastRead is the non-blocking path for a replica read in which the coordinator's digest matches the cached digest of
// the local object. It either responds through the callback and returns nil, or returns the given slow-path handler for
// the caller to run on a goroutine.
//
// It matters only for gets that can use neither leases nor batched digest checks, such as strict reads of all replicas.
// With 64 callers, it raises their throughput by 6%. A similar path for writes would save only 3% of the nodes' CPU.
func (r *Replica) FastRead(req *rpc.Request, respond func([]byte, error), slow rpc.Handler) rpc.Handler {
	body, p, ok := r.checkFastPath(req)
	if !ok {
		return slow
	}
	m, err := message.DecodeRead(body)
	if err != nil || !r.opts.Store.Same(m.Key, m.Digest) {
		return slow
	}

	// Check that this node is a replica after comparing the digest, because a rebalance may have deleted the local copy
	// meanwhile.
	state := r.opts.Peers.ClusterState()
	entry := state.Entry(m.Key.Position().Partition(state.Partitions))
	if !entry.StoresWrites(r.self) || entry.Changed > req.Document {
		return slow
	}
	respond(r.appendEpochs((&message.ReadResponse{DigestMatches: true}).Encode(), p, req.From.ID), nil)
	return nil
}
