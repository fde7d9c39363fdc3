package redis

import (
	"slices"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/replication/request"
)

// runUnits runs as many gets or sets as possible in units, and sets their ranInUnit.
func (inv *invocation) runUnits(parts []*invocation) {
	switch {
	case len(parts) < 2:
	case inv.name == "MGET", inv.name == "GET":
		inv.getUnits(parts)
	case inv.name == "MSET", inv.name == "SET", inv.name == "SETEX", inv.name == "PSETEX":
		inv.putUnits(parts)
	}
}

func (inv *invocation) getUnits(parts []*invocation) {
	keys := make([]string, len(parts))
	for i, p := range parts {
		keys[i] = string(p.args[0])
	}

	inv.Keys.GetUnits(inv.Context, inv.bucket, keys, func(i int, versions []request.Sibling) {
		p := parts[i]
		p.replyBytes = int64(len(request.Value{Siblings: versions}.Latest()))
		if p.newReplyReservation().Take(p.replyBytes) == nil { // otherwise an ordinary read waits for memory
			p.complete(p.newOperation(versions).evaluate())
		}
	})
}

// putUnits is writeBlind for all keys. It stops before a repeated key or a large value.
func (inv *invocation) putUnits(parts []*invocation) {
	// Take a bounded number of keys at a time, because an item is much larger than its arguments.
	seen := make(map[string]bool, len(parts))
	for chunk := range slices.Chunk(parts, request.MaxBatch) {
		if !inv.putChunk(chunk, seen) {
			return
		}
	}
}

func (inv *invocation) putChunk(parts []*invocation, seen map[string]bool) bool {
	puts := make([]request.Item, len(parts))
	values := make([]*request.Sibling, len(parts))
	size := 0
	for i, p := range parts {
		op := p.newOperation(placeholder())
		if op.evaluate() != ok || seen[op.Key] || len(op.Value.Data) > request.MaxUnitValue {
			return false
		}
		seen[op.Key] = true

		values[i] = op.Value
		puts[i] = request.Item{Put: op.Key, Value: op.Value.Data, Write: expiryOptions(op.Value)}
		puts[i].Write.Meta = op.Value.Meta
		size += len(op.Value.Data)
	}

	reservation := inv.NewReservation(api.StoreBudget)
	defer reservation.Leave()
	if reservation.Take(int64(size)) != nil {
		return false
	}
	inv.Keys.PutUnits(inv.Context, inv.bucket, puts, func(i int, r request.BatchResult) {
		inv.lastReplicaAcks.Store(int64(max(0, r.Receipt.Acks-1)))
		if !inv.expiredInFlight(values[i], r.Err) {
			parts[i].complete(replyOrError(ok, writeError(r.Err)))
		}
	})
	return true
}

// complete sets the reply of a command that a unit has executed.
func (inv *invocation) complete(reply any) {
	if err, failed := reply.(error); failed {
		reply = toReplyError(err)
	}
	inv.reply = reply
	inv.ranInUnit = true
}
