package replica

import (
	"context"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// The fast path serves the two most common requests on the connection's goroutine: a write to a key whose metadata is
// cached, and a read whose digest matches the cached one. For these, starting a goroutine would cost more than the work
// itself. Everything else falls back to the regular handlers.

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

// FastJoin is the non-blocking path for a replicated write that has to wait only for the fsync. If it accepts the
// write, it returns nil and responds later through the callback. Otherwise it returns a handler to run on a goroutine:
// the given slow-path handler, or an equivalent that reuses the decoded message.
func (r *Replica) FastJoin(req *rpc.Request, respond func([]byte, error), slow rpc.Handler) rpc.Handler {
	body, p, ok := r.checkFastPath(req)
	if !ok || r.opts.Tracer.Wants(req.Trace) {
		return slow
	}
	m, err := message.DecodeJoin(body)
	if err != nil || !isClientWrite(m) {
		return slow
	}

	change := func(tx *storage.Tx) error { return r.joinTx(tx, m, req.Document) }
	onDurable := func(err error) {
		if err != nil {
			respond(nil, message.Rejection{Err: message.ToClientError(err)})
			return
		}
		r.opts.Leases.AckWhenSafe(p, m.Key.Bucket, req.From.ID, func() { respond(r.appendEpochs(m.Ack(), p, req.From.ID), nil) })
	}
	if !m.IsProposal() && r.opts.Store.TryWrite(m.Key, storage.KindJoin, change, onDurable) {
		return nil
	}

	// The write would block, so continue on a goroutine, without decoding it again.
	return r.WithEpochCheck(func(ctx context.Context, req *rpc.Request) ([]byte, error) { return r.applyJoin(ctx, req, m) })
}

// isClientWrite reports whether a replicated write is a synced write of a client to a primary.
func isClientWrite(m *message.Join) bool { return !m.Unsynced && !m.Repair && len(m.Targets) == 0 }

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
