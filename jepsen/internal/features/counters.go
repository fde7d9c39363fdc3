package features

import (
	"strconv"
	"strings"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// This file has the workloads of atomic Redis updates. Each adds 1 to a counter, and replies with the sum.

// appendPrefix begins the keys whose count is their length.
const appendPrefix = "append/"

// useCounter increments or reads a counter.
func useCounter(c *session) {
	c.bucket, c.quorums = model.CounterBucket, model.Quorums{}
	command := []string{"INCR", c.key}
	if c.r.IntN(3) == 0 {
		c.key = appendPrefix + c.key
		command = []string{"APPEND", c.key, "."}
	}

	if c.r.IntN(5) == 0 {
		_, _ = c.Get(c.ctx, c.key, henge.ReadOptions{})
		return
	}
	c.increment(command...)
}

// increment sends a command that increments the session's key. The coordinator commits concurrent ones together.
func (c *session) increment(command ...string) {
	c.contend(func(c *session) { c.incrementOnce(command) })
}

func (c *session) incrementOnce(command []string) {
	c.useRedis(model.CounterBucket)
	o := c.start(history.Update, c.key)

	reply, err := c.redis(command...)
	if err == nil {
		if o.Number, err = strconv.ParseInt(string(reply), 10, 64); err != nil {
			c.AddAnomaly("counters", o, "%s replied %q", command[0], reply)
		}
	}
	c.finish(o, err)
}

// observeCounter records the value of a counter as the result of a read.
func observeCounter(o *model.Operation, data []byte) (err error) {
	switch {
	case strings.HasPrefix(o.Key, appendPrefix):
		o.Number = int64(len(data))
	case strings.HasPrefix(o.Key, hashPrefix):
		err = observeHash(o, data)
	default:
		o.Number, err = strconv.ParseInt(string(data), 10, 64)
	}
	return err
}
