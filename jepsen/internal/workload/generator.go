package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// runRandomOp performs one random operation on a random key. The last argument maps each key that may receive blind
// writes (writes without a causal context) to its primary replicas, because such writes are sent only to primaries.
func (c *Client) runRandomOp(ctx context.Context, opts Options, causalKeys, blindKeys []string, replicas map[string][]string) {
	n := c.pickNode()
	if n == nil {
		return
	}
	if len(blindKeys) == 0 || c.rand.IntN(2) == 0 {
		c.runCausalOp(ctx, opts, n, pickKey(c.rand, causalKeys))
		return
	}
	key := pickKey(c.rand, blindKeys)
	if c.rand.IntN(2) == 0 || !slices.Contains(replicas[key], n.Name()) {
		c.runCausalOp(ctx, opts, n, key)
		return
	}
	op := history.Op{F: history.Put, Key: key, Blind: true}
	o := request.WriteOptions{}
	if c.rand.IntN(5) == 0 {
		op.F = history.Delete
	} else if opts.Mortal {
		c.maybeDeleteOrExpire(&op, &o)
	}
	c.sendWrite(ctx, n, op, o)
}

// pickNode usually returns the client's home node and sometimes a random one, skipping nodes that are not serving. It
// returns nil if none is.
func (c *Client) pickNode() Node {
	nodes := c.world.Nodes
	at := c.process
	if c.rand.IntN(4) == 0 {
		at = c.rand.IntN(len(nodes))
	}
	for i := range nodes {
		if n := nodes[(at+i)%len(nodes)]; n.Serving() {
			return n
		}
	}
	return nil
}

// runCausalOp performs a read, or a write that carries a causal context or a precondition.
func (c *Client) runCausalOp(ctx context.Context, opts Options, n Node, key string) {
	choice := c.rand.IntN(10)
	if choice < 2 {
		o := request.ReadOptions{R: []request.Count{1, 0, 0, 0}[c.rand.IntN(4)]}
		if opts.Usual {
			o.R = 0
		}
		if o.R == 0 {
			o.Strict = c.pickStrict(opts, key)
		}
		c.Get(ctx, n, key, o)
		return
	}
	// Most writes are preceded by a read. The rest reuse the client's cached context, which creates concurrent writes
	// even without faults.
	if _, knows := c.views[key]; !knows || c.rand.IntN(4) != 0 {
		if !c.Get(ctx, n, key, request.ReadOptions{Strict: c.pickStrict(opts, key)}) || !c.sleepRoundTrip(ctx) || !n.Serving() {
			return
		}
	}
	saw := c.views[key]
	op := history.Op{F: history.Put, Key: key, Saw: saw.values}
	o := request.WriteOptions{Context: saw.context, Strict: c.pickStrict(opts, key)}
	switch {
	case saw.context == "" || len(saw.values) == 0 && c.rand.IntN(4) == 0:
		o.Context, o.IfNoneMatch = "", "*" // create only if the key is still absent
	case choice == 9:
		op.F = history.Delete
	case choice == 8 && saw.etag != "":
		o.Context, o.IfMatch = "", saw.etag // write only if the key is unchanged since this client last saw it
		op.Tagged = true
	}

	// By default a condition needs a majority of the primaries. Opt out, so that law 4 applies to these writes too.
	if o.Context == "" && o.Strict == request.Unset {
		o.Strict = request.Off
	}

	if opts.Mortal && op.F == history.Put && key != strictKey {
		c.maybeDeleteOrExpire(&op, &o)
	}
	if c.sendWrite(ctx, n, op, o) {
		c.world.countEventIf(o.IfMatch != "", "a write with an ETag was acknowledged")
	}
}

// maybeDeleteOrExpire turns about 30% of puts into deletes and gives another 30% an expiry time.
func (c *Client) maybeDeleteOrExpire(op *history.Op, o *request.WriteOptions) {
	switch choice := c.rand.IntN(10); {
	case choice < 3 && o.IfNoneMatch == "":
		op.F = history.Delete
	case choice < 6:
		at := time.Now().Add(time.Second + time.Duration(c.rand.Int64N(int64(maxExtraTTL)))).Truncate(time.Millisecond)
		o.ExpiresAt = at
		op.Expires = at.Sub(c.world.Began)
	}
}

// maxExtraTTL bounds the random part of a TTL, which is added to a minimum of one second.
const maxExtraTTL = 20 * time.Second

// pickStrict decides whether an operation uses a strict quorum.
func (c *Client) pickStrict(opts Options, key string) request.Switch {
	if opts.Strict && (c.rand.IntN(2) == 0 || key == strictKey) {
		return request.On
	}
	return 0
}

func pickKey(r *rand.Rand, list []string) string { return list[r.IntN(len(list))] }
