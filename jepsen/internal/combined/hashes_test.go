package combined

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// A hash is a key in the bucket of the counters. One of its fields is a counter, and the others form a set.
const (
	hashPrefix = "hash/"
	countField = "count"
)

// useHash increments a hash's counter, sets a new field, or reads the hash and deletes one of its fields.
func useHash(c *session) {
	c.useRedis(counterBucket)
	c.key = hashPrefix + c.key

	switch c.r.IntN(3) {
	case 0:
		c.increment("HINCRBY", c.key, countField, "1")
	case 1:
		o := c.start(history.Update, c.key)
		o.editsField = true
		_, err := c.redis("HSET", c.key, o.id, "x")
		c.finish(o, err)
	default:
		if _, _ = c.Get(c.ctx, c.key, henge.ReadOptions{}); len(c.last.shown) == 0 {
			return
		}
		o := c.start(history.Update, c.key)
		o.editsField, o.removes = true, pick(c.r, c.last.shown...).id
		_, err := c.redis("HDEL", c.key, o.removes)
		c.finish(o, err)
	}
}

// observeHash records a hash, in the form that it has outside the Redis protocol, as the result of a read.
func observeHash(o *operation, data []byte) (err error) {
	var fields map[string]string
	if err := json.Unmarshal(data, &fields); err != nil {
		return err
	}

	o.number, err = strconv.ParseInt(cmp.Or(fields[countField], "0"), 10, 64)
	delete(fields, countField)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		o.shown = append(o.shown, version{id: name})
	}
	return err
}

// checkHashes checks that a hash has the fields that were set and not deleted, whatever happened to its other fields.
func checkHashes(m *model, result *checker.Result) {
	for _, k := range m.keysOf(counterBucket) {
		for _, o := range k.updates {
			for _, read := range k.reads {
				if o.editsField && o.removes == "" && !m.isRolledBack(read.ended) {
					result.Stats["fields"]++
					checkElement(result, k, read, o)
				}
			}
		}
	}
}
