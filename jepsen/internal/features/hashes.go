package features

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// A hash is a key in the bucket of the counters. One of its fields is a counter, and the others form a set.
const (
	hashPrefix = "hash/"
	countField = "count"
)

// useHash increments a hash's counter, sets a new field, or reads the hash and deletes one of its fields.
func useHash(c *session) {
	c.useRedis(model.CounterBucket)
	c.key = hashPrefix + c.key

	switch c.r.IntN(3) {
	case 0:
		c.increment("HINCRBY", c.key, countField, "1")
	case 1:
		o := c.start(history.Update, c.key)
		o.EditsField = true
		_, err := c.redis("HSET", c.key, o.ID, "x")
		c.finish(o, err)
	default:
		if _, _ = c.Get(c.ctx, c.key, henge.ReadOptions{}); len(c.last.Shown) == 0 {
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
	}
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
