package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/workerpool"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// Options configure a Replica. All fields except Tracer are required.
type Options struct {
	Store        *storage.Store
	RPC          *rpc.Endpoint
	Peers        *peers.Peers
	Health       *health.Health
	Leases       *lease.Grantor
	MemoryBudget *admission.MemoryBudget // the memory budget for large values that other nodes request
	Clock        clock.Clock
	MaxSkew      func() time.Duration // how far a coordinator's clock may be from the median
	Rand         func() uint64
	UnitWorkers  *workerpool.Pool // runs the joins of a unit that would block
	Tracer       trace.Tracer     // receives the spans of traced requests; may be nil
}

// Replica serves the requests that coordinators send to this node. It is safe for concurrent use.
type Replica struct {
	opts          Options
	self          ring.NodeID
	ballotBound   ballotBound
	registerBound ballotBound        // for linearizable keys, whose ballots must not spread to the timestamps of other buckets
	unsyncedVotes [4096]atomic.Int32 // the accepted proposals that await their fsync, by a hash of the key
	ballotQueues  [ballotQueueShards]ballotQueue

	acceptorMu sync.Mutex // guards acceptor; acquired after a key lock
	acceptor   ballot.Acceptor
}

// New returns a Replica. The caller registers the methods that take an rpc.Request as RPC handlers.
func New(opts Options) (*Replica, error) {
	r := &Replica{opts: opts, self: opts.Store.NodeID()}
	bound, err := r.ballotBound.load(opts.Store.Meta, ballotBoundRecord)
	if err != nil {
		return nil, err
	}
	r.acceptor.RaiseFloor(bound)

	registerBound, err := r.registerBound.load(opts.Store.Meta, registerBoundRecord)
	if err != nil {
		return nil, err
	}
	r.acceptor.RaiseRegisterFloor(registerBound)
	return r, nil
}

// WithEpochCheck wraps the handler of a request that concerns one partition, so that both nodes exchange its GC epochs,
// which number the rounds of tombstone GC. Before it calls handler, the wrapper adopts the sender's epoch if that is
// newer, or rejects the request if the epochs show that this node's data was rolled back (protocol rule R5). It appends the local
// epochs to the response.
func (r *Replica) WithEpochCheck(handler rpc.Handler) rpc.Handler {
	return func(ctx context.Context, req *rpc.Request) ([]byte, error) {
		if err := r.opts.Store.Fault.Err(); err != nil {
			return nil, message.Rejection{Err: err}
		}
		body, at, err := r.opts.Peers.ReceiveEpochs(ctx, req.Body)
		if err != nil {
			return nil, message.Rejection{Err: err}
		}

		req.Body = body
		resp, err := handler(ctx, req)
		if err != nil {
			return nil, err
		}
		return r.appendEpochs(resp, at, req.From.ID), nil
	}
}

// HandlePing handles a health probe. It responds with the wall clock time, or with an error if the store has failed.
// The response has the time twice; see message.MethodPing.
func (r *Replica) HandlePing(_ context.Context, req *rpc.Request) ([]byte, error) {
	r.opts.Health.ObservePing(req.From)
	if err := r.opts.Store.Fault.Err(); err != nil {
		return nil, message.Rejection{Err: err}
	}
	wall := uint64(r.opts.Clock.Now().UnixMilli())
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), wall), wall), nil
}

// HandleEpochs handles a request for a partition's tombstone GC epochs. The response body is empty, because
// WithEpochCheck appends the epochs. The request is rejected if the partition is quarantined after a rollback, because
// its epochs are then out of date and no other node may adopt them.
func (r *Replica) HandleEpochs(_ context.Context, req *rpc.Request) ([]byte, error) {
	if len(req.Body) == 4 && r.opts.Peers.IsQuarantined(ring.Partition(binary.BigEndian.Uint32(req.Body))) {
		return nil, message.Rejection{Err: storage.ErrQuarantined}
	}
	return nil, nil
}

// checkGeneration rejects an object unless its bucket exists with the given generation, which distinguishes a recreated
// bucket from a dropped one of the same name. If the bucket was dropped, the error is also message.ErrStale, so that
// the sender fetches the newer cluster state. Writes call it under the key lock, so after a bucket is dropped,
// acquiring each key lock once guarantees that no write to it is still in progress.
func (r *Replica) checkGeneration(bucket string, generation uint64) error {
	state := r.opts.Peers.ClusterState()
	current, ok := state.Bucket(bucket)
	switch {
	case ok && current.Generation == generation:
		return nil
	case state.Discarded(bucket, generation):
		return fmt.Errorf("%w: %w: %q of generation %d was dropped", message.ErrStale, request.ErrNoBucket, bucket, generation)
	}
	return fmt.Errorf("%w: %q of generation %d", request.ErrNoBucket, bucket, generation)
}

const (
	// memoryTimeout is how long a replica read waits for memory for a large value.
	memoryTimeout = request.DefaultTimeout / 4
	// sendQueuePollInterval is how often a large response rechecks the size of the send queues.
	sendQueuePollInterval = 5 * time.Millisecond
)

// WithMemoryBudget returns a context in which large values are charged to the memory budget for requests from other
// nodes, and a function that releases that memory. A request waits for memory up to the given timeout, and meanwhile
// gives up its admission slot, which may be nil.
func (r *Replica) WithMemoryBudget(ctx context.Context, slot *admission.Slot, timeout time.Duration) (with context.Context, release func()) {
	reservation := r.opts.MemoryBudget.Share()
	reservation.SetWait(slot, r.opts.Clock, timeout)
	return admission.WithShare(ctx, reservation), reservation.Leave
}

// WaitForSendQueue delays a large response while the connections' send queues hold more bytes than the memory budget.
// Queuing it would not deliver it sooner, and would use memory outside the budget.
func (r *Replica) WaitForSendQueue(ctx context.Context, resp []byte) error {
	for message.ClassOf(len(resp)) == rpc.Bulk && r.opts.RPC.Counters().Held > r.opts.MemoryBudget.Capacity() {
		if err := clock.Sleep(ctx, r.opts.Clock, sendQueuePollInterval); err != nil {
			return err
		}
	}
	return nil
}

// WaitDurableTraced waits until a commit, which started at the given time, is durable. It reports two spans to the
// tracer: "apply", until the write is visible, and "sync", until the fsync completes.
func (r *Replica) WaitDurableTraced(ctx context.Context, parent string, began time.Time, c *storage.Commit) error {
	for _, step := range []struct {
		name  string
		await func(context.Context) error
	}{{"apply", c.Applied}, {"sync", c.Wait}} {
		err := step.await(ctx)
		s := trace.Span{Name: step.name, Start: began, End: r.opts.Clock.Now()}
		if err != nil {
			s.Err = err.Error()
		}
		r.opts.Tracer.Record(parent, "", s)
		if err != nil {
			return err
		}
		began = s.End
	}
	return nil
}
