package client

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// This file encodes an operation on a key for each transport. Its attempts can use both, so they must mean the same.

// keyOperation holds an operation together with everything that its first attempt needs.
type keyOperation struct {
	operation
	message      wire.Call
	firstTried   [1]*nodeHealth // backs nodePlan.tried
	state        call
	firstAttempt [1]attemptState // backs call.attempts
	firstFrame   frameCall
}

// keyOperationPool holds the operations that have ended with an attempt on the caller's goroutine. Any other may still have
// attempts in the background. It saves two thirds of the bytes that a get of 1 KiB allocates.
var keyOperationPool = sync.Pool{New: func() any { return new(keyOperation) }}

// release ends the use of a reply and of its operation. What was decoded from the reply stays valid.
func (r *reply) release() {
	if op := r.reusable; op != nil {
		*op = keyOperation{}
		keyOperationPool.Put(op)
	}
}

// newCall returns the state with which Client.do begins, and the memory for a framed attempt, if it can make one.
func (o *operation) newCall() (*call, *frameCall) {
	if o.memory == nil {
		return new(call), nil
	}

	o.memory.state.attempts = o.memory.firstAttempt[:0]
	return &o.memory.state, &o.memory.firstFrame
}

// checkKey validates the bucket name and key locally, to save a round trip.
func (b *Bucket) checkKey(key string) error {
	return cmp.Or(request.CheckBucket(b.name), request.CheckKey(key))
}

// newKeyOp returns an operation on a key, whose call and method the caller must complete. It can be run only once.
func (b *Bucket) newKeyOp(opName, key string, timeout time.Duration) (*operation, error) {
	if err := cmp.Or(b.checkKey(key), checkTimeout(timeout)); err != nil {
		return nil, err
	}

	op := keyOperationPool.Get().(*keyOperation) //nolint:errcheck // the pool contains only this type
	op.operation = operation{
		name: opName, bucket: b.name, key: key, timeout: timeout, hedgeDelay: hedgeDelayFor(timeout), atCoordinator: b.atCoordinator, memory: op,
	}
	op.message.Bucket = b.name
	op.message.Key = key
	op.call = &op.message
	op.plan.tried = op.firstTried[:0]
	return &op.operation, nil
}

// canFrame reports whether the operation is small, and has no text that HTTP would trim or reject. An operation ID with a
// trailing space, for example, would otherwise differ between a framed attempt and its retry.
func (o *operation) canFrame() bool {
	if o.call == nil || o.isLarge() {
		return false
	}
	w := &o.call.Write
	isTrimmed := !hasOuterSpace(w.OpID) && !hasOuterSpace(w.ContentType) && !hasOuterSpace(string(w.Context))
	return isTrimmed && isVisibleASCII(o.call.Trace())
}

func hasOuterSpace(text string) bool {
	return text != "" && (text[0] == ' ' || text[len(text)-1] == ' ')
}

func isVisibleASCII(text string) bool {
	for i := range len(text) {
		if text[i] <= ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}

// completeCall adds to m, a copy of o.call, what the client and the attempt contribute. In HTTP, that is done by queryFor,
// attemptParams.addHeaders, addAuthHeader and addExtendedHeaders.
func (c *Client) completeCall(m *wire.Call, o *operation, n *node, params attemptParams) {
	m.Host = n.base.Host
	m.IsBulk = c.bulk
	m.Authorization = c.authorization()
	if cluster := c.cluster.Load(); cluster != nil {
		m.Cluster = (*cluster)[0]
	}

	timeout := min(o.timeout, params.left)
	m.Read.Timeout, m.Write.Timeout = timeout, timeout
	m.DefaultTimeout = o.defaultTimeout(params.left)

	m.HasDeadline = params.sendsDeadline
	m.Write.Attempt.Deadline = params.deadline
	m.Write.RetryAge = params.retryAge(o)
}

// prepareHTTP derives the path, query and header of an operation on a key. Most operations end with a framed attempt, and
// never need them. It must precede any attempt in the background, which may outlive the caller's options.
func (o *operation) prepareHTTP() {
	m := o.call
	if m == nil {
		return
	}

	o.path, o.rawPath = wire.KeyPath(m.Bucket, m.Key)
	if m.Op != wire.OpGet {
		o.addQuorumParams("w", m.Write.W, m.Write.Strict, m.Write.Unsynced)
		o.header = writeHeader(m.Write, len(m.Value))
		return
	}

	o.addQuorumParams("r", m.Read.R, m.Read.Strict, request.Unset)
	if m.Read.Conflicts {
		o.addParam("conflicts", "true")
	}
	o.header = readHeader(m.Read)
}

// readHeader encodes read options as HTTP headers.
func readHeader(o request.ReadOptions) http.Header {
	if o.Trace == "" && !o.ForUpdate {
		return nil
	}

	h := http.Header{}
	if o.Trace != "" {
		h[wire.Trace] = []string{o.Trace}
	}
	if o.ForUpdate {
		h.Set(wire.ReadIntent, wire.IntentUpdate)
	}
	if o.ForUpdate && o.UpdateAge > 0 {
		h.Set(wire.UpdateAge, formatAge(o.UpdateAge))
	}
	return h
}

func formatAge(age time.Duration) string {
	return strconv.FormatInt(min(age.Milliseconds(), math.MaxUint32), 10)
}

// addQuorumParams adds query parameters for the quorum options that are set.
func (o *operation) addQuorumParams(name string, count request.Count, strict, unsynced request.Switch) {
	if count != request.Default {
		o.addParam(name, count.String())
	}
	if strict != request.Unset {
		o.addParam("strict", fmt.Sprint(strict == request.On))
	}
	if unsynced != request.Unset {
		o.addParam("sync", fmt.Sprint(unsynced == request.Off))
	}
}

// expectContinueSize is the body size from which a write uses "Expect: 100-continue", so that a rejected value is not
// uploaded.
const expectContinueSize = 1 << 20

// writeHeader encodes write options as HTTP headers.
func writeHeader(o request.WriteOptions, size int) http.Header {
	h := http.Header{wire.Operation: {o.OpID}}
	set := func(name, value string) {
		if value != "" {
			h[name] = []string{value}
		}
	}

	set("Content-Type", o.ContentType)
	set(wire.Context, string(o.Context))
	set(wire.Trace, o.Trace)
	set("If-Match", wire.QuoteCondition(o.IfMatch))
	set("If-None-Match", wire.QuoteCondition(o.IfNoneMatch))
	set(wire.IfExpiresAt, request.FormatIfExpires(o.IfExpires))
	if o.OneWinner {
		set(wire.OneWinner, "true")
	}
	if !o.Backdate.IsZero() {
		set(wire.Backdate, o.Backdate.UTC().Format(time.RFC3339Nano))
	}

	if o.TTL != 0 {
		set(wire.TTL, request.FormatTTL(o.TTL))
	}
	if !o.ExpiresAt.IsZero() {
		set(wire.ExpiresAt, request.FormatExpiresAt(o.ExpiresAt))
	}
	if o.Return {
		set("Prefer", "return=representation")
	}
	// Let the node reject a large value before it is sent.
	if size >= expectContinueSize {
		set("Expect", "100-continue")
	}

	for name, value := range o.Meta {
		h.Set(wire.MetaPrefix+name, value)
	}
	set(wire.Meta, wire.FormatMeta(o.Meta))
	return h
}
