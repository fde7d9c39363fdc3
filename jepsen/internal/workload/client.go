package workload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// Client is one process in a history. It has at most one request in flight and is not safe for concurrent use.
type Client struct {
	world          *World
	process        int
	session        string
	bucket         string
	rand           *rand.Rand
	lastWriteID    int
	minValueSize   int
	isLinearizable bool
	views          map[string]keyView
}

// keyView is what a client last observed of a key. A later write sends the context or ETag and records the values as
// its dependencies.
type keyView struct {
	context request.Context
	etag    string
	values  []string
}

// NewClient returns a client with the given process number.
func (w *World) NewClient(number int, bucket, session string) *Client {
	return &Client{world: w, process: number, session: session, bucket: bucket, views: make(map[string]keyView), rand: w.Rand(number)}
}

// nextUniqueValue returns a name of the form "process-sequence" for the next write, and that name padded to
// minValueSize as its value.
func (c *Client) nextUniqueValue() (name, value string) {
	c.lastWriteID++
	name = fmt.Sprintf("%d-%d", c.process, c.lastWriteID)
	return name, name + strings.Repeat(".", max(0, c.minValueSize-len(name)))
}

// recordInvocation adds the invocation to the history and returns it as a template for the completion.
func (c *Client) recordInvocation(n Node, op history.Op) history.Op {
	op.Process = c.process
	op.Type = history.Invoke
	op.Bucket = c.bucket
	op.Session = c.session
	op.Node = n.Name()
	op.Side = n.Side()
	op.T = c.world.Now()
	op.Limit = c.world.Limit
	op.Linearizable = c.isLinearizable
	return c.world.History.Add(op)
}

// recordCompletion adds the completion to the history and reports whether its type is ok. If the target process died in
// the meantime, the response is discarded and the operation is indeterminate.
func (c *Client) recordCompletion(n Node, target Process, op history.Op, err error) bool {
	op.T = c.world.Now()
	op.Side = n.Side()
	op.Type = history.OK
	if err != nil {
		c.world.Logger.Debug("request failed", slog.String("node", n.Name()), slog.String("key", op.Key), slog.String("error", err.Error()))
		op.Err = errorCode(err)
		op.Outcome = string(request.OutcomeOf(err))
		op.Type = history.Info
		if op.Outcome == string(request.None) {
			op.Type = history.Fail
		}
	}
	if !target.Alive() {
		op.Err = "killed"
		op.Outcome = ""
		op.Type = history.Info
		op.Side = 0
		op.Values = nil
		op.Dots = nil
		op.Dot = ""
		op.Covers = nil
		op.Parts = nil
	}
	c.world.History.Add(op)
	return op.Type == history.OK
}

// errorCode returns the code to record for err. A failed precondition takes priority because it is a client error, even
// if an attempt on an earlier coordinator left the outcome unknown.
func errorCode(err error) string {
	if errors.Is(err, request.ErrPrecondition) {
		err = request.ErrPrecondition
	}
	return request.CodeOf(err)
}

// Get reads key through n, records the operation and caches the result for later writes. It reports whether the read
// succeeded.
func (c *Client) Get(ctx context.Context, n Node, key string, o request.ReadOptions) bool {
	node := n.Process()
	op := c.recordInvocation(n, history.Op{F: history.Get, Key: key, Strict: o.Strict == request.On})
	value, err := node.Get(ctx, c.bucket, key, o)

	// A miss among the fallbacks is the result of a sloppy quorum like any other, and has a context for the next write.
	if errors.Is(err, request.ErrNotFound) || errors.Is(err, request.ErrNoReplica) && value.Answers.Got > 0 {
		err = nil
	}
	op.Values, op.Dots = valuesAndDots(value)
	op.Parts = formatReplicaResults(value.Answers.Replicas, err)
	if !c.recordCompletion(n, node, op, err) {
		return false
	}
	c.cacheView(key, keyView{value.Context, value.ETag, op.Values})
	c.world.countEventIf(len(op.Values) > 1, "a read showed siblings")
	c.world.countEventIf(len(op.Values) > 0 && value.Answers.Primary == 0, "a read rested on fallbacks alone")
	return true
}

// maxCachedViews bounds a client's memory use in workloads with many keys.
const maxCachedViews = 1000

func (c *Client) cacheView(key string, seen keyView) {
	if len(c.views) >= maxCachedViews {
		clear(c.views)
	}
	c.views[key] = seen
}

// valuesAndDots returns the siblings of v and their dots. They are sorted by value, because the order of dots has no
// meaning for a client.
func valuesAndDots(v request.Value) (values, dots []string) {
	siblings := slices.Clone(v.Siblings)
	slices.SortFunc(siblings, func(a, b request.Sibling) int { return slices.Compare(a.Data, b.Data) })
	for _, s := range siblings {
		values = append(values, string(s.Data))
		dots = append(dots, s.ID)
	}
	return values, dots
}

// sendWrite performs and records the put or delete described by op and o, and caches the causal context from the
// response. It reports whether the write was acknowledged.
func (c *Client) sendWrite(ctx context.Context, n Node, op history.Op, o request.WriteOptions) bool {
	node := n.Process()
	o.OpID, op.Value = c.nextUniqueValue()
	o.Return = true
	op.Strict = o.Strict == request.On
	op = c.recordInvocation(n, op)
	var receipt request.Receipt
	var err error
	if op.F == history.Delete {
		receipt, err = node.Delete(ctx, c.bucket, op.Key, o)
	} else {
		receipt, err = node.Put(ctx, c.bucket, op.Key, []byte(op.Value), o)
	}
	op.Parts = formatReplicaResults(receipt.Results, err)
	var seen keyView
	if err == nil {
		seen, err = c.parseReceipt(&op, receipt)
	}
	if !c.recordCompletion(n, node, op, err) {
		return false
	}
	c.cacheView(op.Key, seen)
	c.world.countEventIf(receipt.Hinted > 0, "a write was acknowledged with a hint")
	c.world.countEventIf(receipt.Primary == 0 && receipt.Acks > 0, "a write was acknowledged by fallbacks alone")
	c.world.countEventIf(receipt.Siblings > 1, "a write left siblings")
	c.world.countEventIf(receipt.Siblings > 1 && !op.Blind && len(op.Saw) == 0, "a write that had found nothing left siblings")
	c.world.countEventIf(op.Blind, "a write without context was acknowledged")
	c.world.countEventIf(op.F == history.Delete, "a delete was acknowledged")
	c.world.countEventIf(op.Expires > 0, "a value that expires was acknowledged")
	return true
}

// parseReceipt copies the values and dots of the write response r into op, along with the version vector if the write
// had no causal context. It returns the context, ETag and values for the client's next write to the key.
func (c *Client) parseReceipt(op *history.Op, r request.Receipt) (keyView, error) {
	seen := keyView{context: r.Context, etag: r.ETag}
	if r.Value != nil {
		values, dots := valuesAndDots(*r.Value)
		seen.values, op.Values, op.Dots = values, values, dots
		if i := slices.Index(values, op.Value); i >= 0 {
			op.Dot = dots[i]
		}
	}
	if r.Context == "" {
		op.Blind = false // a response without a causal context means that an absent key was deleted, which supersedes nothing
		return seen, nil
	}
	if !op.Blind {
		return seen, nil
	}
	covers, err := Covers(r.Context)
	op.Covers = covers
	return seen, err
}

// sleepThinkTime waits between two operations. Most waits are short, so that writes contend, and one in eight is
// longer. It returns false if ctx is done.
func (c *Client) sleepThinkTime(ctx context.Context, typical time.Duration) bool {
	d := time.Duration(c.rand.Int64N(int64(typical))) + 1
	if c.rand.IntN(8) == 0 {
		d *= 8
	}
	return sleep(ctx, d)
}

// The simulated round-trip time between a client and a node.
const (
	minRoundTrip    = 300 * time.Microsecond
	roundTripJitter = time.Millisecond
)

// sleepRoundTrip simulates network latency between a response and the next request. Under virtual time the request
// would otherwise arrive at the same instant as the node starts the background work for the previous one.
func (c *Client) sleepRoundTrip(ctx context.Context) bool {
	return sleep(ctx, minRoundTrip+time.Duration(c.rand.Int64N(int64(roundTripJitter))))
}

// formatReplicaResults formats the per-replica results of a response, or of a quorum error, for history.Op.Parts.
func formatReplicaResults(replicas []request.ReplicaResult, err error) []string {
	if failed := (*request.QuorumError)(nil); errors.As(err, &failed) {
		replicas = failed.Replicas
	}
	list := make([]string, 0, len(replicas))
	for _, r := range replicas {
		list = append(list, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", r.Name, r.Role, r.Result, r.Detail)))
	}
	slices.Sort(list)
	return list
}
