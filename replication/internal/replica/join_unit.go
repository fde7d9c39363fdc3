package replica

import (
	"context"
	"sync"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
)

// HandleJoinUnit handles the replicated writes of a unit, each as if it had arrived alone. The ack of a write that has
// failed is empty, because the sender repeats that write and gets the error then.
func (r *Replica) HandleJoinUnit(ctx context.Context, req *rpc.Request) (response []byte, err error) {
	joins, err := message.SplitJoinBatch(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}

	// The join of a new key reads Pebble, for which a new goroutine would grow its stack several times.
	var blocked sync.WaitGroup
	defer blocked.Wait()
	slow := r.WithEpochCheck(r.HandleJoin)
	acks := make([][]byte, len(joins))
	done := make(chan struct{}, len(joins))
	for i, body := range joins {
		join := &rpc.Request{From: req.From, Document: req.Document, Body: body}
		respond := func(ack []byte, err error) {
			if err == nil {
				acks[i] = ack
			}
			done <- struct{}{}
		}
		if handle := r.FastJoin(join, respond, slow); handle != nil {
			r.opts.UnitWorkers.GoIn(&blocked, func() { respond(handle(ctx, join)) })
		}
	}

	for range joins {
		select {
		case <-done:
		case <-ctx.Done():
			return nil, message.Rejection{Err: message.ToClientError(context.Cause(ctx))}
		}
	}
	for _, ack := range acks {
		response = codec.Append(response, ack)
	}
	return response, nil
}
