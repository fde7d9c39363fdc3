package features

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// A hash is a key in the bucket of the counters. One of its fields is a counter, and the others form a set.
const (
	hashPrefix = "hash/"
	countField = "count"
)

func useHash(c *session) { draw.Pick(c.r, incrementField, setField, toggleField)(c) }

func (c *session) selectHash() {
	c.useRedis(model.CounterBucket)
	c.key = hashPrefix + strings.TrimPrefix(c.key, hashPrefix)
}

func incrementField(c *session) {
	c.selectHash()
	c.increment("HINCRBY", c.key, countField, "1")
}

func setField(c *session) {
	c.selectHash()
	o := c.start(history.Update, c.key)
	o.EditsField = true
	_, err := c.redis("HSET", c.key, o.ID, "x")
	c.finish(o, err)
}

// toggleField reads a hash, and deletes one of its fields, or sets one if it has none.
func toggleField(c *session) {
	c.selectHash()
	_, _ = c.Get(c.ctx, c.key, henge.ReadOptions{})
	if len(c.last.Shown) == 0 {
		setField(c)
		return
	}

	field := draw.Pick(c.r, c.last.Shown...).ID
	c.retry(func() bool {
		o := c.start(history.Update, c.key)
		o.EditsField, o.Removes = true, field
		_, err := c.redis("HDEL", c.key, field)
		c.finish(o, err)
		return isUnknown(o)
	})

	c.pause(time.Microsecond) // so that the model can order the read
	c.node, c.quorums = c.DrawNode(c.r), model.StrongQuorums
	_, _ = c.Get(c.ctx, c.key, henge.ReadOptions{})
}

// observeHash records a hash, in the form that it has outside the Redis protocol, as the result of a read.
func observeHash(o *model.Operation, data []byte) (err error) {
	var fields map[string]string
	if err := json.Unmarshal(data, &fields); err != nil {
		return err
	}

	o.Number, err = strconv.ParseInt(cmp.Or(fields[countField], "0"), 10, 64)
	delete(fields, countField)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		o.Shown = append(o.Shown, model.Version{ID: name})
	}
	return err
}
