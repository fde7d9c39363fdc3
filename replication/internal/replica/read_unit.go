package replica

import (
	"context"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// MaxUnitObject is the size in bytes up to which an object is read as part of a unit, which reserves no memory.
	MaxUnitObject = 4 << 10
	// unitDiskTimeout ends a unit's sequential reads from disk, because ordinary reads wait for it concurrently.
	unitDiskTimeout = 10 * time.Millisecond
)

// HandleReadUnit handles the reads of a unit.
func (r *Replica) HandleReadUnit(ctx context.Context, req *rpc.Request) (response []byte, err error) {
	reads, err := message.SplitLengthPrefixed(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}

	limited, cancel := r.WithUnitLimits(ctx)
	defer cancel()
	for _, body := range reads {
		m, err := message.DecodeRead(body)
		if err != nil {
			return nil, message.Rejection{Err: err}
		}
		response = codec.Append(response, r.ReadForUnit(limited, m, req.Document))
	}
	return response, r.WaitForSendQueue(ctx, response)
}

// WithUnitLimits returns the context for a unit's calls of ReadForUnit.
func (r *Replica) WithUnitLimits(ctx context.Context) (context.Context, func()) {
	return clock.WithTimeout(storage.WithMemoryBudget(ctx, emptyBudget{}), r.opts.Clock, unitDiskTimeout)
}

// emptyBudget keeps the store from loading a large object.
type emptyBudget struct{}

// Await implements storage.MemoryBudget.
func (emptyBudget) Await(context.Context, int64) error { return request.ErrTooLarge }

// ReadForUnit returns the response to one read of message.MethodReadUnit, or nil if the key needs an ordinary read.
func (r *Replica) ReadForUnit(ctx context.Context, m *message.ReadRequest, stateVersion uint64) []byte {
	state := r.opts.Peers.ClusterState()
	if state == nil || state.Version != stateVersion {
		return nil
	}

	// The object may be newer than a cached digest, which is safe: it includes all that a matching replica stores.
	cached := r.opts.Store.CachedDigest(m.Key)
	var object *causal.Object
	if !cached.Known || !m.NoValue {
		var err error
		object, err = r.opts.Store.ReadCached(ctx, m.Key, cached)
		if err != nil || object.Size() > MaxUnitObject || cached.Known && object == nil {
			return nil
		}
	}
	if !cached.Known {
		cached.Digest = object.Digest(state.Secret, m.Key.Bucket, m.Key.Key)
	}

	// Check the layout after the read, because a rebalance may have deleted our copy meanwhile (protocol rule R3).
	p := m.Key.Position().Partition(state.Partitions)
	epochs := r.opts.Store.Epochs.Of(p)
	if r.opts.Peers.LayoutChangedSince(state, p) || !state.Entry(p).StoresWrites(r.self) || epochs.Fenced {
		return nil
	}

	response := make([]byte, 0, message.FingerprintLen+object.Size())
	response = epochs.Raised.Append(append(response, cached.Digest[:]...))
	if m.NoValue || object == nil {
		return response
	}
	return object.Append(response)
}
