package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/replication/request"
)

// act does one thing to one key through one node, whichever serve. replicas has the nodes of each careless key.
func (c *Client) act(ctx context.Context, w Options, careful, careless []string, replicas map[string][]string) {
	n := c.someNode()
	if n == nil {
		return
	}
	if len(careless) == 0 || c.rand.IntN(2) == 0 {
		c.careful(ctx, w, n, pick(c.rand, careful))
		return
	}
	key := pick(c.rand, careless)
	if c.rand.IntN(2) == 0 || !slices.Contains(replicas[key], n.Name()) {
		c.careful(ctx, w, n, key)
		return
	}
	op, o := history.Op{F: history.Put, Key: key, Blind: true}, request.WriteOptions{}
	if c.rand.IntN(5) == 0 {
		op.F = history.Delete
	} else if w.Mortal {
		c.mortal(&op, &o)
	}
	c.change(ctx, n, op, o)
}

// someNode is the client's own node most of the time, else any that serves.
func (c *Client) someNode() Node {
	nodes := c.world.Nodes
	at := c.number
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

// careful reads, or writes and says what it saw.
func (c *Client) careful(ctx context.Context, w Options, n Node, key string) {
	what := c.rand.IntN(10)
	if what < 2 {
		o := request.ReadOptions{R: []request.Count{1, 0, 0, 0}[c.rand.IntN(4)]}
		if w.Usual {
			o.R = 0
		}
		if o.R == 0 {
			o.Strict = c.strict(w, key)
		}
		c.Get(ctx, n, key, o)
		return
	}
	// Most writes follow a read. The others use the client's earlier knowledge, so that writes are
	// concurrent though nothing is broken.
	if _, knows := c.known[key]; !knows || c.rand.IntN(4) != 0 {
		if !c.Get(ctx, n, key, request.ReadOptions{Strict: c.strict(w, key)}) || !c.blink(ctx) || !n.Serving() {
			return
		}
	}
	saw := c.known[key]
	op := history.Op{F: history.Put, Key: key, Saw: saw.values}
	o := request.WriteOptions{Context: saw.context, Strict: c.strict(w, key)}
	switch {
	case saw.context == "" || len(saw.values) == 0 && c.rand.IntN(4) == 0:
		o.Context, o.IfNoneMatch = "", "*" // no context, but the key is to hold nothing still
	case what == 9:
		op.F = history.Delete
	case what == 8 && saw.etag != "":
		o.Context, o.IfMatch = "", saw.etag // no context, but the very values that were read
		op.Tagged = true
	}
	if w.Mortal && op.F == history.Put && key != strictKey {
		c.mortal(&op, &o)
	}
	if c.change(ctx, n, op, o) {
		c.world.sawIf(o.IfMatch != "", "a write with an ETag was acknowledged")
	}
}

// mortal has a put be a delete, or its value expire, often.
func (c *Client) mortal(op *history.Op, o *request.WriteOptions) {
	switch what := c.rand.IntN(10); {
	case what < 3 && o.IfNoneMatch == "":
		op.F = history.Delete
	case what < 6:
		at := time.Now().Add(time.Second + time.Duration(c.rand.Int64N(int64(longestLife)))).Truncate(time.Millisecond)
		o.ExpiresAt, op.Expires = at, at.Sub(c.world.Began)
	}
}

// longestLife bounds the life of a value that expires, beyond its first second.
const longestLife = 20 * time.Second

// strict draws whether an operation counts on the key's own replicas alone.
func (c *Client) strict(w Options, key string) request.Switch {
	if w.Strict && (c.rand.IntN(2) == 0 || key == strictKey) {
		return request.On
	}
	return 0
}

func pick(r *rand.Rand, list []string) string { return list[r.IntN(len(list))] }
