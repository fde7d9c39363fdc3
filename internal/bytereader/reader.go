// Package bytereader has the primitives with which all binary formats are decoded, on disk and between nodes.
package bytereader

import (
	"encoding/binary"
	"math"
)

// Reader decodes the fields of a message in order. Its error is sticky: from the first malformed field on, all methods
// return zero values, so the caller can decode everything and check Err once. Returned byte slices alias the message.
type Reader struct {
	rest   []byte // the unread bytes; nil after an error
	failed bool
	// err is the error to report once failed is set. Copying it from another field at the first failure would make the
	// compiler move every caller's message to the heap.
	err error
}

// New returns a Reader for an encoded message. Its decoding errors wrap the given sentinel error.
func New(message []byte, malformed error) Reader {
	return Reader{rest: message, err: malformed}
}

// Take reads the next n bytes.
func (r *Reader) Take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.fail()
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.rest) == 0 {
		r.fail()
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

// Uint64 reads a big-endian 64-bit integer.
func (r *Reader) Uint64() uint64 {
	if b := r.Take(8); len(b) == 8 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// Uvarint reads a uvarint, which must not exceed limit.
func (r *Reader) Uvarint(limit uint64) uint64 {
	if len(r.rest) > 0 && r.rest[0] < 0x80 && uint64(r.rest[0]) <= limit { // fast path: most values fit in one byte
		return uint64(r.Byte())
	}
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > limit || n > 1 && r.rest[n-1] == 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// Uint reads a uvarint of any size.
func (r *Reader) Uint() uint64 { return r.Uvarint(math.MaxUint64) }

// Bytes reads a length-prefixed byte string of at most limit bytes.
func (r *Reader) Bytes(limit int) []byte {
	return r.Take(int(r.Uvarint(uint64(max(limit, 0)))))
}

// Rest reads all remaining bytes.
func (r *Reader) Rest() []byte { return r.Take(len(r.rest)) }

// Check marks the message as malformed unless ok is true.
func (r *Reader) Check(ok bool) {
	if !ok {
		r.fail()
	}
}

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.rest) }

// More reports whether unread bytes remain.
func (r *Reader) More() bool { return len(r.rest) > 0 }

// Err returns the first error, or nil.
func (r *Reader) Err() error {
	if !r.failed {
		return nil
	}
	return r.err
}

// End is like Err, but also fails if unread bytes remain.
func (r *Reader) End() error {
	r.Check(len(r.rest) == 0)
	return r.Err()
}

func (r *Reader) fail() {
	r.rest = nil
	r.failed = true
}

// Fail records err unless there is an earlier error.
func (r *Reader) Fail(err error) {
	if !r.failed {
		r.err = err
	}
	r.fail()
}
