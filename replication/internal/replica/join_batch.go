package replica

import (
	"context"
	"sync"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
)

// maxConcurrentJoins limits the writes of one batch that are in progress. It lets them share fsyncs without crowding
// client requests out of the disk.
const maxConcurrentJoins = 32

// HandleJoinBatch handles a batch of hint deliveries. The response does not say why a write failed, because the sender
// repeats that write alone and gets the error then.
func (r *Replica) HandleJoinBatch(ctx context.Context, req *rpc.Request) ([]byte, error) {
	joins, err := message.SplitLengthPrefixed(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}

	// Concurrent joins share their fsyncs.
	handle := r.WithEpochCheck(r.HandleJoin)
	errs := make([]error, len(joins))
	var workers sync.WaitGroup
	for first := range min(len(joins), maxConcurrentJoins) {
		workers.Go(func() {
			for i := first; i < len(joins); i += maxConcurrentJoins {
				_, errs[i] = handle(ctx, &rpc.Request{From: req.From, Document: req.Document, Body: joins[i]})
			}
		})
	}
	workers.Wait()

	stored := make([]byte, (len(joins)+7)/8)
	for i, err := range errs {
		if err == nil {
			stored[i/8] |= 1 << (i % 8)
		}
	}
	return stored, nil
}
