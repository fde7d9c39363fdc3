package features

import (
	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// The scripts read and write in separate commands, so they are correct only if a script is atomic.
const (
	incrementScript = `local n = tonumber(redis.call('GET', KEYS[1]) or '0') + 1; redis.call('SET', KEYS[1], n); return n`
	swapScript      = `local old = redis.call('GET', KEYS[1]); redis.call('SET', KEYS[1], ARGV[1], 'KEEPTTL'); return old`
	deleteScript    = `return redis.call('DEL', KEYS[1])`
	failingScript   = `redis.call('SET', KEYS[1], ARGV[1]); error('rolled back')`
)

// runScript runs a script on a key that other workloads use too, whose checkers then check it.
func runScript(c *session) {
	switch n := c.r.IntN(8); {
	case n < 3 && c.Enabled["counters"]:
		c.useRedis(model.CounterBucket)
		c.increment("EVAL", incrementScript, "1", c.key)
	case n == 3:
		runFailingScript(c)
	case n == 4:
		deleteByScript(c)
	default:
		c.useRedis(c.lwwBucket())
		c.swap(func(value string) []string { return []string{"EVAL", swapScript, "1", c.key, value} })
	}
}

func deleteByScript(c *session) { c.sendDelete("EVAL", deleteScript, "1", c.key) }

// runFailingScript records a put that must never take effect, whatever the reply is.
func runFailingScript(c *session) {
	c.useRedis(c.lwwBucket())
	value := c.newValue()
	o := c.startWrite(history.Put, c.key, value, henge.WriteOptions{})

	if reply, err := c.redis("EVAL", failingScript, "1", c.key, string(value)); err == nil {
		c.AddAnomaly("phantom", o, "a script that raises an error replied %q", reply)
	}
	c.finish(o, errNotApplied)
}
