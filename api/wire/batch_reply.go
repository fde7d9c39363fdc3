package wire

import (
	"bytes"
	"encoding/binary"
	"net/http"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

// BatchReplies is the media type of the binary response to a batch, which the Go client names in Accept. A node that does not
// know it responds with NDJSON. Its number is that of the token in [Upgrade], because each item's result is a [Reply]:
//
//	0               4                   8
//	| size of reply | index of the item | reply
//
// There is no final record. The response is complete if every item has a result.
const BatchReplies = "application/vnd.henge.replies.2"

const batchReplyHeaderSize = 8

// AppendBatchReply is ResultOf for [BatchReplies]. Like [Reply.AppendHead], it returns the data separately. p is the problem
// document for r.Err, or nil.
func AppendBatchReply(dst []byte, n int, i *request.Item, r *request.BatchResult, p *problem.Problem) (head, data []byte) {
	reply := Reply{Status: http.StatusOK}
	switch {
	case i.Get != "":
		reply.Value = r.Value
	case p == nil:
		reply.Receipt = r.Receipt
		reply.HasReceipt = true
	default:
		reply.Receipt = request.Receipt{Context: r.Receipt.Context, ETag: r.Receipt.ETag, OpID: r.Receipt.OpID}
		reply.HasReceipt = true
	}
	if p != nil {
		reply.Value.Siblings = nil
		reply.SetProblem(*p)
	}

	start := len(dst)
	head, data = reply.AppendHead(binary.BigEndian.AppendUint64(dst, uint64(n)))
	binary.BigEndian.PutUint32(head[start:], uint32(len(head)-start-batchReplyHeaderSize+len(data)))
	return head, data
}

// CutBatchReply decodes the first record of body, which is the result of item n. The result has its own memory, so that it
// does not keep the whole response alive. ok is false if the record is truncated or malformed.
func CutBatchReply(body []byte) (n int, r request.BatchResult, rest []byte, ok bool) {
	if len(body) < batchReplyHeaderSize {
		return 0, r, nil, false
	}
	size := int64(binary.BigEndian.Uint32(body))
	index := binary.BigEndian.Uint32(body[4:])
	body = body[batchReplyHeaderSize:]

	var reply Reply
	if size > int64(len(body)) || index >= request.MaxBatch || reply.Decode(bytes.Clone(body[:size])) != nil {
		return 0, r, nil, false
	}

	r = request.BatchResult{Value: reply.Value, Receipt: reply.Receipt}
	if reply.Status != http.StatusOK {
		r.Err = problem.Decode(reply.Status, problem.ContentType, []byte(reply.Problem))
	}
	return int(index), r, body[size:], true
}
