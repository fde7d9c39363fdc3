package message

import (
	"github.com/hengedb/henge/replication/internal/codec"
)

const (
	// MaxBatchJoins is the maximum number of writes in a request of MethodJoinBatch.
	MaxBatchJoins = 256
)

// SplitJoinBatch returns the writes in a request of MethodJoinBatch. The request is a sequence of length-prefixed
// requests of MethodJoin, each with its GC epochs. The response is a bitmap of the writes that were fsynced.
func SplitJoinBatch(body []byte) (joins [][]byte, err error) {
	r := codec.NewReader(body, ErrMalformed)
	for r.More() && r.Err() == nil {
		joins = append(joins, r.Bytes(len(body)))
		r.Check(len(joins) <= MaxBatchJoins)
	}
	return joins, r.End()
}
