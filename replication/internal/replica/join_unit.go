package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
)

// preloadTimeout is how long a unit's objects are read one by one. That suffices if their blocks are cached. Otherwise
// the remaining writes run alone, so that their disk reads overlap.
const preloadTimeout = 5 * time.Millisecond

// unitJoin is a replicated write of a unit.
type unitJoin struct {
	fastJoin
	request rpc.Request
	write   storage.UnitWrite
	ack     []byte // empty if the write has failed
}

// HandleJoinUnit handles the replicated writes of a unit. They share a commit, but each is checked and acknowledged as if
// it had arrived alone. The ack of a write that has failed is empty, because the sender repeats that write and gets the
// error then.
func (r *Replica) HandleJoinUnit(ctx context.Context, req *rpc.Request) (response []byte, err error) {
	bodies, err := message.SplitJoinBatch(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}

	// A write that would block reads Pebble, for which a new goroutine would grow its stack several times.
	var blocked sync.WaitGroup
	defer blocked.Wait()
	runAlone := func(j *unitJoin, handle rpc.Handler) {
		r.opts.UnitWorkers.GoIn(&blocked, func() { j.respond(handle(ctx, j.req)) })
	}

	// Decode the writes, and read the objects that are not cached.
	joins := make([]unitJoin, len(bodies))
	writes := make([]*storage.UnitWrite, 0, len(joins))
	done := make(chan struct{}, len(joins))
	preloadUntil := r.opts.Clock.Now().Add(preloadTimeout)
	for i := range joins {
		j := &joins[i]
		j.request = rpc.Request{From: req.From, Document: req.Document, Body: bodies[i]}
		j.fastJoin = fastJoin{replica: r, req: &j.request, respond: func(ack []byte, err error) {
			if err == nil {
				j.ack = ack
			}
			done <- struct{}{}
		}}
		if !j.decode() || j.join.IsProposal() {
			runAlone(j, r.WithEpochCheck(r.HandleJoin))
			continue
		}

		j.write = storage.UnitWrite{Key: j.join.Key, Change: j.change, OnDone: j.onDurable}
		if r.opts.Clock.Now().Before(preloadUntil) {
			r.opts.Store.Preload(&j.write, false)
		}
		writes = append(writes, &j.write)
	}

	r.opts.Store.WriteUnit(ctx, storage.KindJoin, writes)
	for i := range joins {
		if j := &joins[i]; j.write.Change != nil && j.write.Commit == nil {
			runAlone(j, j.blockingHandler())
		}
	}

	for range joins {
		select {
		case <-done:
		case <-ctx.Done():
			return nil, message.Rejection{Err: message.ToClientError(context.Cause(ctx))}
		}
	}
	for i := range joins {
		response = codec.Append(response, joins[i].ack)
	}
	return response, nil
}
