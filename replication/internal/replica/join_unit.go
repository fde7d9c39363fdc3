package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// preloadTimeout is how long a unit's objects are read one by one. That suffices if their blocks are cached. Otherwise
// the remaining writes run alone, so that their disk reads overlap.
const preloadTimeout = 5 * time.Millisecond

// unitJoin is a replicated write of a unit.
type unitJoin struct {
	join      *message.Join
	partition ring.Partition
	write     storage.UnitWrite
	ownAck    []byte // the response of a write that has run alone; empty if it has failed
}

// HandleJoinUnit handles the replicated writes of a unit. They share a commit, but each is checked as if it had arrived
// alone. The ack of a write that has failed is empty, because the sender repeats that write and gets the error then.
func (r *Replica) HandleJoinUnit(ctx context.Context, req *rpc.Request) ([]byte, error) {
	bodies, err := message.SplitJoinBatch(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	joins := make([]unitJoin, len(bodies))
	r.storeUnit(ctx, req, bodies, joins)

	// A write that was skipped may block. It reads Pebble, for which a new goroutine would grow its stack several times.
	var skipped sync.WaitGroup
	for i := range joins {
		if joins[i].write.Commit != nil {
			continue
		}
		r.opts.UnitWorkers.GoIn(&skipped, func() {
			alone := &rpc.Request{From: req.From, Document: req.Document, Body: bodies[i]}
			if ack, err := r.WithEpochCheck(r.HandleJoin)(ctx, alone); err == nil {
				joins[i].ownAck = ack
			}
		})
	}

	err = r.awaitUnit(ctx, req.From.ID, joins)
	skipped.Wait()
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}

	var response, ack []byte
	for i := range joins {
		j := &joins[i]
		ack = append(ack[:0], j.ownAck...)
		if j.write.Commit != nil {
			ack = r.appendEpochs(append(ack, j.join.Ack()...), j.partition, req.From.ID)
		}
		response = codec.Append(response, ack)
	}
	return response, nil
}

// storeUnit decodes the requests into joins, and commits those that FastJoin would accept once their objects are loaded.
func (r *Replica) storeUnit(ctx context.Context, req *rpc.Request, bodies [][]byte, joins []unitJoin) {
	writes := make([]*storage.UnitWrite, 0, len(joins))
	preloadUntil := r.opts.Clock.Now().Add(preloadTimeout)
	canPreload := true
	for i := range joins {
		j := &joins[i]
		j.join, j.partition = r.decodeFastJoin(&rpc.Request{Document: req.Document, Body: bodies[i]})
		if j.join == nil || j.join.IsProposal() {
			continue
		}

		j.write.Key = j.join.Key
		j.write.Delta = j.join.Delta
		j.write.Change = func(tx *storage.Tx) error { return r.joinTx(tx, j.join, req.Document) }
		writes = append(writes, &j.write)
		if canPreload && r.opts.Store.Preload(&j.write, false) {
			canPreload = r.opts.Clock.Now().Before(preloadUntil)
		}
	}
	r.opts.Store.WriteUnit(ctx, storage.KindJoin, writes)
}

// awaitUnit returns nil once the stored writes of a unit may be acknowledged: they are durable (protocol rule R2), and
// no read lease hides them.
func (r *Replica) awaitUnit(ctx context.Context, coordinator ring.NodeID, joins []unitJoin) error {
	var durable *storage.Commit
	var leaseDelay time.Duration
	for i := range joins {
		j := &joins[i]
		if j.write.Commit == nil {
			continue
		}
		if j.write.Commit != durable {
			if err := j.write.Commit.Wait(ctx); err != nil {
				return err
			}
			durable = j.write.Commit
		}
		leaseDelay = max(leaseDelay, r.opts.Leases.AckDelay(j.partition, j.join.Key.Bucket, coordinator))
	}

	if leaseDelay > 0 {
		return clock.Sleep(ctx, r.opts.Clock, leaseDelay)
	}
	return nil
}
