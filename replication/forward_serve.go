package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/causal"
)

// This file is the receiving side of a forwarded request.

// serveForward coordinates a request that another node has forwarded. It forwards the request again only as a relay.
func (c *Coordinator) serveForward(ctx context.Context, req *rpc.Request) ([]byte, error) {
	var header message.Forward
	encoding := message.EncodingOf(req.Body)
	value, err := header.Decode(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	if err := c.peers.PullNewerState(ctx, req); err != nil {
		return message.Reply{Err: err}.Encode(encoding)
	}

	if header.Op != opGet && c.agent.ClusterState().Format >= formatlevel.Relays { // a keep-alive would only delay a read's failover
		defer req.SendKeepAliveAfter(keepAliveDelay).Stop()
	}
	if header.RelayTo != 0 {
		return c.dispatcher.relay(ctx, req, header, value, c.clusterTime.now())
	}

	slot, err := c.Gate.admit(ctx, c.Gate.forwarded, header.Bucket, &header.Timeout, 0)
	if err != nil {
		return message.Reply{Err: err}.Encode(encoding)
	}
	defer slot.release()
	ctx, cancel := c.lifecycle.WithTimeout(ctx, header.Timeout)
	defer cancel()
	ctx, release := c.replica.WithMemoryBudget(ctx, slot.permit, header.Timeout/2)
	defer release()

	started := c.clock.Now()
	header.Trace = c.dispatcher.tracer.ChildOf(req.Trace)
	reply := c.runForwarded(ctx, slot, header, value)
	c.traceForwarded(req.Trace, &header, started, reply.Err)
	if reply.Err == nil && !slot.permit.HasYielded() {
		now := c.clock.Now()
		c.Gate.forwarded.Observe(header.Op != opGet, now, now.Sub(started))
	}

	encoded, err := reply.Encode(encoding)
	return encoded, errors.Join(err, c.replica.WaitForSendQueue(ctx, encoded))
}

func (c *Coordinator) runForwarded(ctx context.Context, slot *requestSlot, header message.Forward, body []byte) message.Reply {
	isWrite := header.Op == opPut || header.Op == opDelete || header.Op == opMerge || header.Op == opRenew || header.Op == opUpdate
	switch {
	case header.Op == opGet && header.Read != nil:
		return c.runForwardedRead(ctx, slot, header)
	case isWrite && header.Write != nil:
		return c.runForwardedWrite(ctx, slot, header, body)
	}
	return message.Reply{Err: fmt.Errorf("%w: unknown operation %q", message.ErrMalformed, header.Op)}
}

func (c *Coordinator) runForwardedRead(ctx context.Context, slot *requestSlot, header message.Forward) message.Reply {
	opts := header.Read
	q, err := c.locator.newReadRequest(bucketKey{header.Bucket, string(header.Key)}, request.ReadOptions{
		R: opts.R, Strict: opts.Strict, Timeout: header.Timeout, NoValue: opts.NoValue, Conflicts: opts.Conflicts, Trace: header.Trace,
	})
	if err != nil {
		return message.Reply{Err: err}
	}
	q.slot = slot
	q.forwarded = true

	value, err := readWithRetries(ctx, &c.locator, q, func(ctx context.Context, q *readRequest) (request.Value, error) {
		return c.reads.serveReadUpTo(ctx, q, opts.MaxValueBytes)
	})
	return message.Reply{Value: value, Err: err}
}

func (c *Coordinator) runForwardedWrite(ctx context.Context, slot *requestSlot, header message.Forward, body []byte) message.Reply {
	value, priorAttempt, created, err := header.Attached.Detach(body)
	if err != nil {
		return message.Reply{Err: err}
	}

	opts := header.Write
	w, err := c.newWriteRequest(ctx, slot, header.Op, bucketKey{header.Bucket, string(header.Key)}, value, request.WriteOptions{
		W: opts.W, Strict: opts.Strict, Unsynced: opts.Unsynced, Timeout: header.Timeout, Context: opts.Context,
		IfMatch: opts.IfMatch, IfNoneMatch: opts.IfNoneMatch, ContentType: opts.ContentType, Meta: opts.Meta,
		OpID: header.OpID, Return: opts.Return, Trace: header.Trace, IfExpires: opts.IfExpires,
	})
	if err != nil {
		return message.Reply{Err: err}
	}
	if _, err := lookupBucket(w.placement.state, header.Bucket, header.Generation); err != nil {
		return message.Reply{Err: err}
	}

	w.expiry = opts.Expiry
	w.forwarded = true
	w.isRepeatable = header.IsRepeatable
	w.start = cmp.Or(header.Start, w.start)
	w.isRetry = header.IsRetry
	w.adoptAttempt(priorAttempt, created)

	// Honor the forwarding node's deadline. If the message was delayed beyond it, for example on a broken connection,
	// that node has given up or failed over, and we must not apply the write. The deadline is well before the timeout
	// only if that node has another candidate (see failoverDeadline).
	w.forwardDeadline = header.Deadline
	w.hasNextCoordinator = header.Deadline < causal.StampOf(c.clusterTime.now().Add(header.Timeout/2))

	receipt, err := c.writeWithRetries(ctx, w, c.coordinate)
	if err != nil { // return any version that we have created, so that the next coordinator does not create a second
		return message.Reply{Receipt: receipt, Err: err, Attached: w.priorAttempt, Created: w.created}
	}
	return message.Reply{Receipt: receipt}
}

// adoptAttempt records the version that an earlier attempt of this write created on another node, so that the retry
// replicates that version instead of creating a duplicate.
func (w *writeRequest) adoptAttempt(o *causal.Object, created bool) {
	if o != nil {
		w.priorAttempt = causal.Join(w.priorAttempt, o)
		w.created = w.created || created
	}
}

// valueBytes returns the total size of the siblings' data.
func valueBytes(v request.Value) (bytes int64) {
	for _, s := range v.Siblings {
		bytes += int64(len(s.Data))
	}
	return bytes
}

// serveReadUpTo serves a forwarded read. If maxBytes is positive and the value is larger, it returns only the size.
func (rp *readPath) serveReadUpTo(ctx context.Context, q *readRequest, maxBytes int64) (request.Value, error) {
	if size := rp.store.CachedSize(q.key.storageKey()); maxBytes > 0 && size > maxBytes {
		return sizeOnlyValue(size), nil
	}
	value, err := rp.serveRead(ctx, q)
	if size := valueBytes(value); maxBytes > 0 && size > maxBytes {
		return sizeOnlyValue(size), err
	}
	return value, err
}

// sizeOnlyValue returns a placeholder that has only a value's size. A coordinator responds to a forwarded read of a
// large value with this placeholder first, so that the forwarding node can reserve memory for the value.
func sizeOnlyValue(bytes int64) request.Value {
	return request.Value{Siblings: []request.Sibling{{Size: int(bytes)}}}
}
