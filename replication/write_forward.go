package replication

import (
	"fmt"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
)

// This file converts between a write and the header with which it is forwarded to its coordinator.

// forwardHeader returns the header of the write, except for its timeout, deadline and attached version.
func (w *writeOperation) forwardHeader() message.Forward {
	req, o := &w.req, &w.req.options
	header := message.Forward{
		Op: req.op, Bucket: req.key.bucket, Key: []byte(req.key.key), OpID: req.clientOpID, IsRepeatable: req.isRepeatable, Trace: o.Trace,
		Write: &message.WriteOptions{
			W: o.W, Strict: o.Strict, Unsynced: o.Unsynced, Context: o.Context, IfMatch: o.IfMatch, IfNoneMatch: o.IfNoneMatch,
			ContentType: o.ContentType, Meta: o.Meta, Expiry: req.expiry, Return: o.Return, IfExpires: o.IfExpires,
		},
	}
	if w.plan.protocol == protocolRegister {
		header.Start = req.start
		header.IsRetry = req.isRetry
		header.Generation = w.bucket.Generation
	}

	// Spell out what older releases would plan differently.
	if w.plan.isStrictForCondition { // 0.4.0 would use a sloppy quorum
		header.Write.Strict = request.On
	}
	if w.bucket.Coordinator != "" && w.plan.protocol == protocolVoted { // 0.5.0 would use the bucket's W
		header.Write.W = w.params.count
	}
	if req.op == opUpdate { // 0.5.0 would not treat it as conditional
		header.Write.IfNoneMatch = "*"
	}
	return header
}

func keyOf(header *message.Forward) bucketKey { return bucketKey{header.Bucket, string(header.Key)} }

func optionsOf(header *message.Forward) request.WriteOptions {
	opts := header.Write
	return request.WriteOptions{
		W: opts.W, Strict: opts.Strict, Unsynced: opts.Unsynced, Timeout: header.Timeout, Context: opts.Context,
		IfMatch: opts.IfMatch, IfNoneMatch: opts.IfNoneMatch, ContentType: opts.ContentType, Meta: opts.Meta,
		OpID: header.OpID, Return: opts.Return, Trace: header.Trace, IfExpires: opts.IfExpires,
	}
}

// planRelayed returns the plan of a write that this node only relays. It leaves the validation to the coordinator.
func (wp *writePath) planRelayed(header *message.Forward) (writePlan, error) {
	if header.Write == nil {
		return writePlan{}, fmt.Errorf("%w: only a write can be relayed", message.ErrMalformed)
	}
	w := writeOperation{requestState: requestState{key: keyOf(header)}, req: writeRequest{op: header.Op, options: optionsOf(header)}}
	err := wp.locateWrite(&w)
	return w.plan, err
}
