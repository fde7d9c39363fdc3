package message

import (
	"github.com/hengedb/henge/replication/internal/codec"
)

// MaxBatchJoins is the maximum number of writes in a request of MethodJoinBatch. The request is a sequence of
// length-prefixed requests of MethodJoin, each with its GC epochs. The response is a bitmap of the writes that were fsynced.
const MaxBatchJoins = 256

// SplitLengthPrefixed splits a sequence of at most MaxBatchJoins length-prefixed messages. That is the framing of
// MethodJoinBatch, and of the requests and responses of units.
func SplitLengthPrefixed(body []byte) (messages [][]byte, err error) {
	r := codec.NewReader(body, ErrMalformed)
	for r.More() && r.Err() == nil {
		messages = append(messages, r.Bytes(len(body)))
		r.Check(len(messages) <= MaxBatchJoins)
	}
	return messages, r.End()
}
