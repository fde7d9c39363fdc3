package workload

import (
	"context"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// A linearizable workload writes only a window of its keys, which moves on by one key at each interval. That keeps each
// key's history short, because the cost of checking it grows with the square of its unknown outcomes.
const (
	keyWindow         = 3
	keyWindowInterval = 4 * time.Second
)

// LinearizableKeys returns the number of keys that a linearizable workload of the given length needs.
func LinearizableKeys(length time.Duration) int { return keyWindow + int(length/keyWindowInterval) }

// renewer is a Process that can renew a TTL.
type renewer interface {
	Renew(ctx context.Context, bucket, key string, ttl time.Duration) (request.Receipt, error)
}

// Renew resets the TTL of a key.
func (r Remote) Renew(ctx context.Context, bucket, key string, ttl time.Duration) (request.Receipt, error) {
	return r.Bucket(bucket).Renew(ctx, key, ttl)
}

// runLinearizableOp performs a read, or a write with or without a condition or an expiry, for checker.Linearizable.
func (c *Client) runLinearizableOp(ctx context.Context, opts Options, keys []string) {
	n := c.pickNode()
	if n == nil {
		return
	}

	// Now and then return to an earlier key, which may have been moved or have expired since.
	last := min(len(keys), keyWindow+int(c.world.Now()/keyWindowInterval))
	key := pickKey(c.rand, keys[max(0, last-keyWindow):last])
	if c.rand.IntN(8) == 0 {
		key = pickKey(c.rand, keys[:last])
	}

	op := history.Op{F: history.Put, Key: key, ClockError: opts.ClockError}
	var o request.WriteOptions
	switch choice := c.rand.IntN(10); {
	case choice < 4:
		c.Get(ctx, n, key, request.ReadOptions{})
		return
	case choice == 4:
		c.renew(ctx, n, op)
		return
	case choice < 8:
		if !c.Get(ctx, n, key, request.ReadOptions{}) {
			return
		}
		op.Tagged, op.Saw = true, c.views[key].values
		o.IfMatch = c.views[key].etag
		if len(op.Saw) == 0 {
			o.IfMatch, o.IfNoneMatch = "", "*"
		}
	}

	c.maybeDeleteOrExpire(&op, &o)
	c.sendWrite(ctx, n, op, o)
}

// renew gives the key of op a TTL of a few seconds, if the node's process supports that.
func (c *Client) renew(ctx context.Context, n Node, op history.Op) {
	process := n.Process()
	r, canRenew := process.(renewer)
	if !canRenew {
		return
	}

	ttl := time.Duration(1+c.rand.IntN(3)) * time.Second
	op.F, op.Expires = history.Renew, c.world.Now()+ttl
	op = c.recordInvocation(n, op)
	_, err := r.Renew(ctx, c.bucket, op.Key, ttl)
	c.recordCompletion(n, process, op, err)
}
