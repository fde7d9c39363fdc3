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
	// Count the messages first, so that the result is allocated once.
	r := codec.NewReader(body, ErrMalformed)
	count := 0
	for r.More() && r.Err() == nil {
		r.Bytes(len(body))
		count++
		r.Check(count <= MaxBatchJoins)
	}
	if err := r.End(); err != nil {
		return nil, err
	}

	r = codec.NewReader(body, ErrMalformed)
	messages = make([][]byte, count)
	for i := range messages {
		messages[i] = r.Bytes(len(body))
	}
	return messages, nil
}
