package api

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
)

// This file executes the operations on a key, between the parsing and the response, for HTTP requests (get.go and
// write.go) and binary calls (frames.go) alike.

// chooseTimeout returns the timeout that a request has set, or else the one that its client suggests, unless the cluster
// settings have one. Both may be 0. A result of 0 makes the coordinator use the cluster setting or its built-in default.
func (c *call) chooseTimeout(explicit, suggested time.Duration) time.Duration {
	if explicit != 0 || suggested == 0 {
		return explicit
	}
	if s, err := c.server.admin.Settings(); err != nil || s.TimeoutMillis != 0 {
		return 0 // without settings, the coordinator rejects the request anyway
	}
	return suggested
}

// getKey reads the request's key. The reservation covers the value from before it is read, and the caller must release it
// once the value has been sent.
func (c *call) getKey(opts request.ReadOptions, reservation *admission.Reservation) (request.Value, error) {
	// A turn delays the key's other updates, so a client that cannot write gets none.
	opts.ForUpdate = opts.ForUpdate && c.caller.Need(access.Write, c.route.bucket) == nil
	if !opts.ForUpdate {
		opts.UpdateAge = 0
	}
	opts.Trace = c.traceparent

	value, err := c.server.keys.Get(admission.WithShare(c.r.Context, reservation), c.route.bucket, c.route.key, opts)
	if err != nil {
		return value, blameRead(err, opts)
	}
	if err := reservation.Take(valueSize(value)); err != nil {
		return request.Value{}, err
	}
	return value, nil
}

// hasAnswers reports whether a read with this result has had its quorum, so that the response says which nodes it reached.
func hasAnswers(value *request.Value, err error) bool {
	return err == nil || errors.Is(err, request.ErrNotFound) || errors.Is(err, request.ErrNoReplica) && value.Answers.Got > 0
}

// blameRead is blameParam for the likeliest of a read's options.
func blameRead(err error, opts request.ReadOptions) error {
	switch {
	case opts.R == request.Default && opts.Conflicts: // valid only for JSON documents
		return blameParam("conflicts", err)
	case opts.R == request.Default && opts.Strict == request.Off: // invalid in a linearizable bucket
		return blameParam("strict", err)
	}
	return blameParam("r", err)
}

// valueSize returns the total size of the siblings' data, which is the memory that a response must reserve until it is
// sent.
func valueSize(value request.Value) (n int64) {
	for _, s := range value.Siblings {
		n += int64(len(s.Data) + len(s.FieldExpiry))
	}
	return n
}

// checkDelete rejects a delete that describes a value.
func (c *call) checkDelete(opts *request.WriteOptions) error {
	if c.r.ContentLength != 0 || opts.Meta != nil || opts.TTL != 0 || !opts.ExpiresAt.IsZero() {
		return problem.Field("body", fmt.Errorf("%w: a delete cannot have a body, metadata or an expiry", request.ErrBadValue))
	}
	return nil
}

// writeKey writes the request's key. value is that of a put, or the edits of a merge.
func (c *call) writeKey(op wire.Op, value []byte, conds preconditions, opts request.WriteOptions) (request.Receipt, error) {
	// The response may include the stored value only if the caller may also read it.
	hasValue := op == wire.OpPut || op == wire.OpMerge
	opts.Return = opts.Return && hasValue && c.caller.Need(access.Read, c.route.bucket) == nil
	if op == wire.OpMerge || op == wire.OpDelete { // the type of a patch does not describe the stored document
		opts.ContentType = ""
	}
	opts.Trace = c.traceparent

	keys, bucket, key := c.server.keys, c.route.bucket, c.route.key
	receipt, err := c.conditionalWrite(conds, opts, func(opts request.WriteOptions) (request.Receipt, error) {
		switch op {
		case wire.OpPut:
			return keys.Put(c.r.Context, bucket, key, value, opts)
		case wire.OpDelete:
			return keys.Delete(c.r.Context, bucket, key, opts)
		case wire.OpMerge:
			return keys.Merge(c.r.Context, bucket, key, value, opts)
		default:
			return keys.Renew(c.r.Context, bucket, key, opts)
		}
	})
	if err != nil {
		return receipt, blameWrite(err, opts)
	}
	return receipt, nil
}

// blameWrite attributes an error from the coordinator to the likeliest of a write's options. An ErrBadValue is about the
// expiry time header, because the HTTP handlers and the Go client have validated every other part of the value.
func blameWrite(err error, opts request.WriteOptions) error {
	switch {
	case !opts.ExpiresAt.IsZero() && errors.Is(err, request.ErrBadValue):
		return problem.Field(wire.ExpiresAt, err)
	case opts.W == request.Default && opts.Strict == request.Off:
		return blameParam("strict", err)
	case opts.W == request.Default && opts.Unsynced == request.On:
		return blameParam("sync", err)
	}
	return blameParam("w", err)
}

// writeStatus returns the status of a successful write whose response has no value.
func writeStatus(op wire.Op, conds *preconditions) int {
	if op == wire.OpPut && conds.noneMatch.wildcard {
		return http.StatusCreated
	}
	return http.StatusNoContent
}

// statusWithValue adjusts the result of writeStatus for a response that has the value.
func statusWithValue(status int) int {
	if status == http.StatusNoContent {
		return http.StatusOK
	}
	return status
}

// reserveReturnedValue reserves memory for the value in a receipt until it has been sent, and removes the value if the
// budget has no space for it. The result may be nil.
func (c *call) reserveReturnedValue(receipt *request.Receipt) *admission.Reservation {
	if receipt.Value == nil {
		return nil
	}

	reservation := c.server.sendBudget.Share()
	if reservation.Take(valueSize(*receipt.Value)) != nil {
		receipt.Value = nil
	}
	return reservation
}
