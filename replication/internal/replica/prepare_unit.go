package replica

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
)

// prepareUnitTimeout is how long a unit's ballots are promised one by one, which is half of the shortest time that the
// sender waits. The remaining writes are prepared alone, so that their disk reads overlap.
const prepareUnitTimeout = 50 * time.Millisecond

// HandlePrepareUnit handles the first phase of a unit's conditional writes.
func (r *Replica) HandlePrepareUnit(ctx context.Context, req *rpc.Request) (response []byte, err error) {
	bodies, err := message.SplitLengthPrefixed(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}

	until := r.opts.Clock.Now().Add(prepareUnitTimeout)
	for _, body := range bodies {
		var promise []byte
		if r.opts.Clock.Now().Before(until) {
			promise = r.prepareForUnit(ctx, &rpc.Request{From: req.From, Document: req.Document, Body: body})
		}
		response = codec.Append(response, promise)
	}
	return response, nil
}

// prepareForUnit is HandlePrepare with a digest in place of the object. It returns nil if the write must be prepared
// alone, which also reports any error.
func (r *Replica) prepareForUnit(ctx context.Context, req *rpc.Request) []byte {
	body, partition, ok := r.checkFastPath(req)
	if !ok {
		return nil
	}
	b, read, err := message.DecodePrepare(body)
	if err != nil || b.IsZero() || b.IsLinearizable() {
		return nil
	}

	key := read.Key
	stored, err := r.promise(ctx, key, b)
	if err != nil {
		return nil
	}

	// Check the layout after the promise, because a rebalance may have exported the others already (protocol rule R3).
	state := r.opts.Peers.ClusterState()
	entry := state.Entry(key.Position().Partition(state.Partitions))
	if entry.Changed > req.Document || !entry.StoresWrites(r.self) {
		return nil
	}

	// Without its values, the object comes from the metadata cache, which has its digest or that of a later version.
	cached := r.opts.Store.CachedDigest(key)
	if !cached.Known && stored.Stripped() {
		return nil
	}
	if !cached.Known {
		cached.Digest = stored.Digest(state.Secret, key.Bucket, key.Key)
	}
	return r.appendEpochs(message.EncodeUnitPromise(cached.Digest, r.RivalBallot(key, b)), partition, req.From.ID)
}
