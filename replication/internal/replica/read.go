package replica

import (
	"context"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// HandleRead handles a replica read. It responds with the local object, or only with a flag if its digest equals the
// coordinator's. The layout is checked after the read (protocol rule R3), because the response must not count if this node lost the
// partition in the meantime.
func (r *Replica) HandleRead(ctx context.Context, req *rpc.Request) ([]byte, error) {
	m, err := message.DecodeRead(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	if err := r.opts.Peers.PullNewerState(ctx, req); err != nil {
		return nil, message.Rejection{Err: err}
	}
	return r.serveRead(ctx, req, m)
}

func (r *Replica) serveRead(ctx context.Context, req *rpc.Request, m *message.ReadRequest) ([]byte, error) {
	ctx, release := r.WithMemoryBudget(ctx, nil, memoryTimeout)
	defer release()

	state := r.opts.Peers.ClusterState()
	partition := m.Key.Position().Partition(state.Partitions)
	resp, err := r.readAndCompare(ctx, m, state, state.Entry(partition).StoresWrites(r.self))
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}

	// Check the layout after the read, because a rebalance may have deleted our copy meanwhile (protocol rule R3).
	if entry := r.opts.Peers.ClusterState().Entry(partition); entry.Changed > req.Document {
		return nil, message.Rejection{Err: message.ErrStale}
	}
	encoded := resp.Encode()
	return encoded, r.WaitForSendQueue(ctx, encoded)
}

// readAndCompare reads the local object and compares its digest with the one in the request.
func (r *Replica) readAndCompare(ctx context.Context, m *message.ReadRequest, state *ring.State, primary bool) (*message.ReadResponse, error) {
	if primary && r.opts.Store.Same(m.Key, m.Digest) {
		return &message.ReadResponse{DigestMatches: true}, nil
	}

	object, fromHint, err := r.ReadLocal(ctx, m.Key, primary)
	if err != nil {
		return nil, err
	}
	if bucket, ok := state.Bucket(m.Key.Bucket); object != nil && (!ok || object.Generation < bucket.Generation) {
		object = nil
	}

	resp := &message.ReadResponse{FromHint: fromHint, Object: object}
	resp.DigestMatches = object.Digest(state.Secret, m.Key.Bucket, m.Key.Key) == m.Digest
	if m.NoValue {
		resp.Object = object.Strip()
	}
	return resp, nil
}

// ReadLocal reads a key locally: from this node's copy if it is a primary, and otherwise from its hint.
func (r *Replica) ReadLocal(ctx context.Context, key storage.Key, primary bool) (object *causal.Object, fromHint bool, err error) {
	if primary {
		object, err = r.opts.Store.ReadCached(ctx, key, r.opts.Store.CachedDigest(key))
		return object, false, err
	}
	hint, err := r.opts.Store.ReadHint(ctx, key)
	if err != nil || hint == nil {
		return nil, true, err
	}
	return hint.Object, true, nil
}
