package read

import (
	"context"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file lets "henge explain" see the copies of a key as a get does, without merging or repairing them.

// FetchCopy returns what another node would contribute to the read: its object if it is a primary, and otherwise its hint's.
// It sends the request of an ordinary read.
func (rp *Path) FetchCopy(ctx context.Context, q *Request, id ring.NodeID) (*causal.Object, error) {
	read := message.ReadRequest{Key: q.Key}
	body := message.AppendEpochs(read.Encode(), q.Placement.Partition, rp.Store.Epochs.Of(q.Placement.Partition))
	raw, err := rp.RPC.Call(ctx, rp.Health.Target(id), rpc.Call{Method: message.MethodRead, Class: rpc.Small, Body: body, Within: q.Params.Timeout})
	if err != nil {
		return nil, err
	}

	body, _, err = rp.Peers.ReceiveEpochs(ctx, raw)
	if err != nil {
		return nil, err
	}
	resp, err := q.decodeResponse(body)
	if err != nil {
		return nil, err
	}
	return resp.Object, nil
}

// Accepts reports whether the read would use an object, which it does not if that belongs to a dropped bucket.
func (q *Request) Accepts(o *causal.Object) bool {
	return o != nil && o.Generation >= q.minGeneration()
}
