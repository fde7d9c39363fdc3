package combined

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// This file has the workloads of atomic Redis updates. Each adds 1 to a counter, and replies with the sum.

// appendPrefix begins the keys whose count is their length.
const appendPrefix = "append/"

// useCounter increments or reads a counter.
func useCounter(c *session) {
	c.bucket, c.quorums = counterBucket, quorums{}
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

// increment sends a command that increments the session's key. Now and then several clients send it at once, so that the
// coordinator commits them together.
func (c *session) increment(command ...string) {
	if c.r.IntN(6) == 0 {
		for range 4 {
			other := feature{name: c.feature, act: func(other *session) { other.incrementOnce(command) }}
			c.startAction(c.r, other, c.drawNode(c.r), c.bucket, c.key)
		}
	}
	c.incrementOnce(command)
}

func (c *session) incrementOnce(command []string) {
	c.useRedis(counterBucket)
	o := c.start(history.Update, c.key)

	reply, err := c.redis(command...)
	if err == nil {
		if o.number, err = strconv.ParseInt(string(reply), 10, 64); err != nil {
			c.addAnomaly("counters", o, "%s replied %q", command[0], reply)
		}
	}
	c.finish(o, err)
}

// observeCounter records the value of a counter as the result of a read.
func observeCounter(o *operation, data []byte) (err error) {
	switch {
	case strings.HasPrefix(o.key, appendPrefix):
		o.number = int64(len(data))
	case strings.HasPrefix(o.key, hashPrefix):
		err = observeHash(o, data)
	default:
		o.number, err = strconv.ParseInt(string(data), 10, 64)
	}
	return err
}

// checkCounters checks that increments are atomic: no result repeats, and the final value counts each acknowledged command
// and no rejected one.
func checkCounters(m *model, result *checker.Result) {
	for _, k := range m.keysOf(counterBucket) {
		var acknowledged, possible int64
		byResult := make(map[int64]*operation)
		for _, o := range k.updates {
			if o.editsField {
				continue
			}
			if o.mayHaveEffect() {
				possible++
			}
			if !o.isOK() || !o.isExclusive {
				continue
			}

			acknowledged++
			result.Stats["increments"]++
			if other := byResult[o.number]; other != nil {
				report(result, fmt.Sprintf("two increments returned %d", o.number), other, o)
			}
			byResult[o.number] = o
		}

		for _, read := range k.reads {
			if read.isFinal && (read.number < acknowledged || read.number > possible) {
				report(result, fmt.Sprintf("%v returned %d, but %d to %d increments took effect", read, read.number, acknowledged, possible), read)
			}
		}
	}
}
