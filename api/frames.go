package api

import (
	"cmp"
	"net/http"
	"sync"
	"time"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// This file serves the binary calls of multiplexed connections (wire.Call). It only converts: a call passes through
// call.serve and keys.go like an HTTP request, and the coordinator applies request.CheckWrite to both.

// framedCall holds a call together with what it points to.
type framedCall struct {
	call
	request inbound.Request
	fields  [8]string // backs request.Header
}

var framedCallPool = sync.Pool{New: func() any { return new(framedCall) }}

// Calls returns the handler of binary calls. Server is not a quick.CallHandler itself, because middleware that embeds it
// would inherit the method and be bypassed.
func (s *Server) Calls() quick.CallHandler { return callHandler{s} }

type callHandler struct{ server *Server }

// ServeCall implements quick.CallHandler.
func (h callHandler) ServeCall(x *quick.Exchange) {
	m := &x.Call
	f := framedCallPool.Get().(*framedCall) //nolint:errcheck // the pool contains only this type

	r := &f.request
	r.Context = x.Context()
	r.RemoteAddr = x.RemoteAddr()
	r.Method = m.Method()
	r.Host = m.Host
	r.ContentLength = int64(len(m.Value))

	// The checks that precede every handler look for these fields in the header.
	r.Header = inbound.NewHeader(f.fields[:])
	addField(r, wire.ClusterID, m.Cluster)
	addField(r, "Authorization", m.Authorization)
	addField(r, wire.Trace, m.Trace())
	if m.IsBulk {
		addField(r, wire.Priority, wire.PriorityBulk)
	}

	c := &f.call
	c.server = h.server
	c.exchange = x
	c.r = r
	c.route = route{endpoint: keyEndpoint, bucket: m.Bucket, key: m.Key}
	c.operation = keyEndpoint.operationFor(r.Method)
	c.run()

	*f = framedCall{}
	framedCallPool.Put(f)
}

func addField(r *inbound.Request, name, value string) {
	if value != "" {
		r.Header.Add(name, value)
	}
}

// handleFrame takes the place of the route's handler.
func (c *call) handleFrame() int {
	if c.exchange.Call.Op == wire.OpGet {
		return c.handleFramedGet()
	}
	return c.handleFramedWrite()
}

func (c *call) handleFramedGet() int {
	opts := c.exchange.Call.Read
	if err := cmp.Or(checkCount("r", opts.R), c.resolveFramedTimeout(&opts.Timeout)); err != nil {
		return c.fail(err)
	}

	reservation := c.server.sendBudget.Share()
	defer reservation.Leave()
	value, err := c.getKey(opts, reservation)

	var reply wire.Reply
	reply.Value.Context = value.Context
	if hasAnswers(&value, err) {
		reply.Value.Answers = value.Answers
	}
	if err != nil {
		return c.sendProblem(&reply, c.problemFor(err))
	}

	var only [1]request.Sibling
	reply.Value.ETag = value.ETag
	reply.Value.Siblings = siblingsAsInHTTP(value.Siblings, &only)
	c.sendReply(&reply)
	if len(value.Siblings) != 1 {
		return http.StatusMultipleChoices
	}
	return http.StatusOK
}

func (c *call) handleFramedWrite() int {
	op := c.exchange.Call.Op
	opts, conds, err := c.framedWriteOptions()
	if err != nil {
		return c.fail(err)
	}

	var value []byte
	if op == wire.OpPut || op == wire.OpMerge {
		defer c.releaseBody()
		if value, err = c.receiveBody(); err != nil {
			return c.fail(err)
		}
	}
	receipt, err := c.writeKey(op, value, conds, opts)
	if err != nil {
		return c.fail(err)
	}

	status := writeStatus(op, &conds)
	reservation := c.reserveReturnedValue(&receipt)
	defer reservation.Leave()
	reply := wire.Reply{HasReceipt: true, Receipt: receipt}
	reply.Receipt.OpID = "" // the client knows it
	reply.Receipt.Created = receipt.Created || status == http.StatusCreated
	if receipt.Value != nil {
		siblings := siblingsAsInHTTP(receipt.Value.Siblings, new([1]request.Sibling))
		reply.Receipt.Value = &request.Value{Context: receipt.Context, ETag: receipt.ETag, Siblings: siblings}
		status = statusWithValue(status)
	}
	c.sendReply(&reply)
	return status
}

// framedWriteOptions is parseWriteOptions for a binary call.
func (c *call) framedWriteOptions() (opts request.WriteOptions, conds preconditions, err error) {
	m := &c.exchange.Call
	opts = m.Write
	if err := cmp.Or(checkCount("w", opts.W), c.resolveFramedTimeout(&opts.Timeout)); err != nil {
		return opts, conds, err
	}

	// A condition is parsed like its header, so that a tag which no value can have fails in the same way.
	if opts.IfMatch != "" || opts.IfNoneMatch != "" {
		conds.match = parseETags(conditionLines(opts.IfMatch), strongComparison)
		conds.noneMatch = parseETags(conditionLines(opts.IfNoneMatch), weakComparison)
		opts.IfMatch, opts.IfNoneMatch = "", "" // conditionalWrite sets them
		if err := conds.checkForWrite(); err != nil {
			return opts, conds, err
		}
	}

	if m.HasDeadline {
		c.reportsTime = true
		if err := c.checkAttemptDeadline(opts.Attempt.Deadline); err != nil {
			return opts, conds, err
		}
	}
	if m.Op == wire.OpDelete {
		err = c.checkDelete(&opts)
	}
	return opts, conds, err
}

func conditionLines(tag string) []string {
	if tag == "" {
		return nil
	}
	return []string{wire.QuoteCondition(tag)}
}

// checkCount validates a quorum size by the rule of its query parameter.
func checkCount(name string, count request.Count) error {
	if count == request.Default {
		return nil
	}
	_, err := request.ParseCount(count.String())
	return paramError(name, err)
}

// resolveFramedTimeout is requestTimeout for a binary call, whose own timeout it replaces with the result.
func (c *call) resolveFramedTimeout(timeout *time.Duration) error {
	suggested := c.exchange.Call.DefaultTimeout
	switch {
	case *timeout != 0 && !isValidTimeout(*timeout):
		return paramError("timeout", timeoutError(timeout.String()))
	case suggested != 0 && !isValidTimeout(suggested):
		return paramError(wire.DefaultTimeout, timeoutError(suggested.String()))
	}

	*timeout = c.chooseTimeout(*timeout, suggested)
	return nil
}

// siblingsAsInHTTP returns siblings with the time that Last-Modified would give a single one, so that a client's result
// does not depend on the transport of its attempt. It copies that sibling to only, because concurrent gets can share theirs.
func siblingsAsInHTTP(siblings []request.Sibling, only *[1]request.Sibling) []request.Sibling {
	if len(siblings) != 1 {
		return siblings
	}
	only[0] = siblings[0]
	only[0].Modified = lastModified(only[0])
	return only[:]
}

// sendProblem sends reply as a failure, and returns its status.
func (c *call) sendProblem(reply *wire.Reply, p problem.Problem) int {
	reply.SetProblem(p)
	c.sendReply(reply)
	return p.Status
}

func (c *call) sendReply(reply *wire.Reply) {
	reply.Status = cmp.Or(reply.Status, http.StatusOK)
	reply.Cluster = c.clusterHeader
	if c.reportsTime {
		reply.Time = c.server.keys.Now().UnixMilli()
	}
	_ = c.sendBodyTo(c.exchange, c.exchange.WriteHead(reply)) // after an error, the exchange closes the connection
}
