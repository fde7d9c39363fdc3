package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"time"
)

// ErrMalformed is returned for a [Call] or [Reply] that cannot be decoded.
var ErrMalformed = errors.New("malformed binary message")

// fieldsSizeBytes is the width of the size with which a message begins.
const fieldsSizeBytes = 4

// codec either encodes or decodes the fields that it visits, so that one list of fields defines both directions. It never
// modifies a field while it encodes. After a malformed field, it decodes zero values.
type codec struct {
	out        []byte
	start      int    // where the message begins in out
	in         string // the unread fields; decoded strings are substrings, so that they take one allocation together
	isDecoding bool
	hasFailed  bool
}

// newEncoder begins a message at the end of dst.
func newEncoder(dst []byte) codec { return codec{out: append(dst, 0, 0, 0, 0), start: len(dst)} }

// endFields returns the buffer, to which the caller must append the message's data.
func (c *codec) endFields() []byte {
	binary.BigEndian.PutUint32(c.out[c.start:], uint32(len(c.out)-c.start-fieldsSizeBytes))
	return c.out
}

// newDecoder splits a message into its fields, which may have up to maxFields bytes, and its data.
func newDecoder(message []byte, maxFields int) (_ codec, data []byte) {
	if len(message) < fieldsSizeBytes {
		return codec{isDecoding: true, hasFailed: true}, nil
	}

	size := binary.BigEndian.Uint32(message)
	rest := message[fieldsSizeBytes:]
	if int64(size) > int64(min(len(rest), maxFields)) {
		return codec{isDecoding: true, hasFailed: true}, nil
	}
	return codec{in: string(rest[:size]), isDecoding: true}, rest[size:]
}

// check marks a message that is being decoded as malformed unless ok is true.
func (c *codec) check(ok bool) {
	if !ok {
		c.hasFailed = true
		c.in = ""
	}
}

// err returns an error unless the message had exactly the fields that were visited.
func (c *codec) err() error {
	if c.hasFailed || c.in != "" {
		return ErrMalformed
	}
	return nil
}

func (c *codec) readInt() int64 {
	if c.in != "" && c.in[0] < 0x80 { // most fields are zero or small
		zigzag := int64(c.in[0])
		c.in = c.in[1:]
		return zigzag>>1 ^ -(zigzag & 1)
	}

	n, size := binary.Varint([]byte(c.in[:min(len(c.in), binary.MaxVarintLen64)]))
	c.in = c.in[max(size, 0):]
	c.check(size > 0)
	return n
}

func codeInt[T ~int | ~int8 | ~int64](c *codec, field *T) {
	if !c.isDecoding {
		c.out = binary.AppendVarint(c.out, int64(*field))
		return
	}

	n := c.readInt()
	*field = T(n)
	c.check(int64(*field) == n)
}

// codeLength visits the number of elements in a string or list, and returns it. Each must take at least elementSize bytes
// of the fields, so that a short message cannot cause a large allocation.
func codeLength(c *codec, length, elementSize int) int {
	codeInt(c, &length)
	if c.isDecoding && (length < 0 || length > len(c.in)/elementSize) {
		c.check(false)
		return 0
	}
	return length
}

func codeString[T ~string](c *codec, field *T) {
	length := codeLength(c, len(*field), 1)
	if !c.isDecoding {
		c.out = append(c.out, *field...)
		return
	}

	*field = T(c.in[:length])
	c.in = c.in[length:]
}

// codeFlag visits a boolean, and returns it.
func codeFlag(c *codec, isSet bool) bool {
	var n int
	if isSet {
		n = 1
	}
	codeInt(c, &n)
	c.check(n == 0 || n == 1)
	return n == 1
}

func codeBool(c *codec, field *bool) {
	isSet := codeFlag(c, *field)
	if c.isDecoding {
		*field = isSet
	}
}

// The years 0 to 9999 in Unix seconds. RFC 3339 has the same range, so no transport can carry another time.
const minSeconds, maxSeconds = -62167219200, 253402300799

func isTimeInRange(t time.Time) bool { return minSeconds <= t.Unix() && t.Unix() <= maxSeconds }

// codeTime visits a time, which it truncates to the given precision and decodes in UTC.
func codeTime(c *codec, field *time.Time, precision time.Duration) {
	if !codeFlag(c, !field.IsZero()) {
		return
	}

	seconds := field.Unix()
	fraction := time.Duration(field.Nanosecond()) / precision
	codeInt(c, &seconds)
	codeInt(c, &fraction)
	if c.isDecoding {
		c.check(minSeconds <= seconds && seconds <= maxSeconds && 0 <= fraction && fraction < time.Second/precision)
		*field = time.Unix(seconds, int64(fraction)*int64(precision)).UTC()
	}
}

// codeAge visits the time since a first attempt, in milliseconds as in [RetryAge]. A positive age stays positive.
func codeAge(c *codec, field *time.Duration) {
	var millis int64
	if *field > 0 {
		millis = min(max(field.Milliseconds(), 1), math.MaxUint32)
	}
	codeInt(c, &millis)
	if c.isDecoding {
		c.check(0 <= millis && millis <= math.MaxUint32)
		*field = time.Duration(millis) * time.Millisecond
	}
}

// codeMeta visits user metadata, which it decodes as nil if it is empty.
func codeMeta(c *codec, field *map[string]string) {
	entries := codeLength(c, len(*field), 2)
	if entries == 0 {
		return
	}
	if !c.isDecoding {
		for name, value := range *field {
			codeString(c, &name)
			codeString(c, &value)
		}
		return
	}

	*field = make(map[string]string)
	for range entries {
		var name, value string
		codeString(c, &name)
		codeString(c, &value)
		(*field)[name] = value
	}
}
