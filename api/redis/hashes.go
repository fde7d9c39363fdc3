package redis

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/request"
)

// errWrongType has the exact text of Redis, which some clients compare.
const errWrongType = replyError("WRONGTYPE Operation against a key holding the wrong kind of value")

// typeOf returns the Redis type of a value.
func typeOf(value *request.Sibling) string {
	if isHash(value) {
		return "hash"
	}
	return "string"
}

// onString wraps a command that needs the key to be a string, or missing. Commands that check their arguments before
// the type, as in Redis, call isHash themselves.
func onString(eval func(*operation) any) func(*operation) any {
	return func(op *operation) any {
		if isHash(op.Value) {
			return errWrongType
		}
		return eval(op)
	}
}

// onHash wraps a command that needs the key's hash.
func onHash(eval func(*operation, hash) any) func(*operation) any {
	return func(op *operation) any {
		h, err := op.loadHash()
		if err != nil {
			return err
		}
		return eval(op, h)
	}
}

// loadHash returns a copy of the key's hash, which is empty if the key is missing.
func (op *operation) loadHash() (hash, error) {
	switch {
	case op.Value == nil:
		return hash{}, nil
	case !isHash(op.Value):
		return nil, errWrongType
	}
	return decodeHash(op.Value.Data)
}

// storeHash makes h the key's value, and returns reply unless that fails. An empty hash deletes the key.
func (op *operation) storeHash(h hash, reply any) any {
	// Older nodes would treat the hash as a string, and APPEND or SET KEEPTTL would corrupt it.
	if level := op.server.FormatLevel(); level < formatlevel.Hashes {
		return errorf("unsupported command '%s': hashes need format level %d, but the cluster is at %d; upgrade all nodes%s",
			strings.ToLower(op.name), formatlevel.Hashes, level, notStored)
	}

	if len(h) == 0 {
		op.Delete()
		return reply
	}

	data, err := h.encode()
	if err != nil {
		return toReplyError(err) + notStored
	}
	op.Set(data)
	op.SetContentType(hashContentType)
	return reply
}

// cmdHSet implements HSET and HMSET.
func (op *operation) cmdHSet() any {
	if len(op.args)%2 == 0 {
		return errorf("wrong number of arguments for '%s' command", strings.ToLower(op.name))
	}
	h, err := op.loadHash()
	if err != nil {
		return err
	}

	before := len(h)
	for pair := range slices.Chunk(op.args[1:], 2) {
		h[string(pair[0])] = string(pair[1])
	}

	if op.name == "HMSET" {
		return op.storeHash(h, ok)
	}
	return op.storeHash(h, len(h)-before)
}

func (op *operation) cmdHSetNX(h hash) any {
	field := string(op.args[1])
	if _, exists := h[field]; exists {
		return 0
	}
	h[field] = string(op.args[2])
	return op.storeHash(h, 1)
}

func (op *operation) cmdHDel(h hash) any {
	before := len(h)
	for _, field := range op.args[1:] {
		delete(h, string(field))
	}

	if len(h) == before {
		return 0
	}
	return op.storeHash(h, before-len(h))
}

// lookup returns the reply for a field: its value, or nil.
func (h hash) lookup(field []byte) any {
	if value, exists := h[string(field)]; exists {
		return value
	}
	return nil
}

func (op *operation) cmdHGet(h hash) any { return h.lookup(op.args[1]) }

func (op *operation) cmdHMGet(h hash) any {
	values := make([]any, 0, len(op.args)-1)
	size := 0
	for _, field := range op.args[1:] {
		values = append(values, h.lookup(field))
		size += len(h[string(field)])
	}

	// Only repeated fields can exceed the size of the hash, but they could make a reply of gigabytes.
	if size > maxHashBytes {
		return errorf("the reply would have %d bytes; the limit is %d, so do not repeat fields", size, maxHashBytes)
	}
	return values
}

func (op *operation) cmdHExists(h hash) any {
	if h.lookup(op.args[1]) == nil {
		return 0
	}
	return 1
}

func (op *operation) cmdHLen(h hash) any { return len(h) }

func (op *operation) cmdHStrLen(h hash) any { return len(h[string(op.args[1])]) }

// cmdHGetAll implements HGETALL, HKEYS and HVALS, which all list the fields in byte order.
func (op *operation) cmdHGetAll(h hash) any {
	reply := []any{}
	for _, field := range slices.Sorted(maps.Keys(h)) {
		if op.name != "HVALS" {
			reply = append(reply, field)
		}
		if op.name != "HKEYS" {
			reply = append(reply, h[field])
		}
	}

	if op.name == "HGETALL" {
		return fields(reply)
	}
	return reply
}

// numberAt returns the value of a field that is to be incremented, which is 0 if the field is missing.
func (h hash) numberAt(field string) []byte {
	if value, exists := h[field]; exists {
		return []byte(value)
	}
	return []byte("0")
}

func (op *operation) cmdHIncrBy() any {
	by, err := parseInteger(op.args[2])
	if err != nil {
		return err
	}
	h, err := op.loadHash()
	if err != nil {
		return err
	}

	field := string(op.args[1])
	was, err := parseInteger(h.numberAt(field))
	if err != nil {
		return errorf("hash value is not an integer")
	}
	sum, err := addIntegers(was, by)
	if err != nil {
		return err
	}

	h[field] = strconv.FormatInt(sum, 10)
	return op.storeHash(h, int(sum))
}

func (op *operation) cmdHIncrByFloat() any {
	by, err := parseFloat(op.args[2])
	if err != nil {
		return err
	}
	if by.IsInf() {
		return errorf("value is NaN or Infinity")
	}
	h, err := op.loadHash()
	if err != nil {
		return err
	}

	field := string(op.args[1])
	was, err := parseFloat(h.numberAt(field))
	if err != nil {
		return errorf("hash value is not a float")
	}
	sum, err := addFloats(was, by)
	if err != nil {
		return err
	}

	h[field] = sum
	return op.storeHash(h, sum)
}
