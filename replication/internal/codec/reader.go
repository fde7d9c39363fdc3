package codec

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Reader decodes the fields of a message in order. Its error is sticky: from the first malformed field on, all methods
// return zero values, so the caller can decode everything and check Err once. Returned byte slices alias the message.
type Reader struct {
	rest      []byte // the unread bytes; nil after an error
	malformed error
	err       error
}

// NewReader returns a Reader for an encoded message. Its decoding errors wrap the given sentinel error.
func NewReader(message []byte, malformed error) Reader {
	return Reader{rest: message, malformed: malformed}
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

// Bytes reads a length-prefixed byte string of at most limit bytes.
func (r *Reader) Bytes(limit int) []byte {
	return r.Take(int(r.Uvarint(uint64(max(limit, 0)))))
}

// Key reads a bucket name and a key. It enforces the maximum lengths of storage.Key, but allows empty ones.
func (r *Reader) Key() storage.Key {
	bucket := string(r.Bytes(storage.MaxBucket))
	return storage.Key{Bucket: bucket, Key: string(r.Bytes(storage.MaxKey))}
}

// Object reads a length-prefixed object, or nil if the length is zero. Its values may alias the message. An object
// whose values were stripped is an error, because storing it would destroy them.
func (r *Reader) Object() *causal.Object {
	raw := r.Bytes(len(r.rest))
	if len(raw) == 0 {
		return nil
	}
	o, err := causal.Decode(raw)
	switch {
	case err != nil:
		r.failWith(fmt.Errorf("%w: %w", r.malformed, err))
		return nil
	case o.Stripped():
		r.failWith(fmt.Errorf("%w: %w", r.malformed, ErrStripped))
		return nil
	}
	return o
}

// ErrStripped means that an object arrived without its values where they are required.
var ErrStripped = errors.New("object is missing its values")

// Rest reads all remaining bytes.
func (r *Reader) Rest() []byte { return r.Take(len(r.rest)) }

// Check marks the message as malformed unless ok is true.
func (r *Reader) Check(ok bool) {
	if !ok {
		r.fail()
	}
}

// More reports whether unread bytes remain.
func (r *Reader) More() bool { return len(r.rest) > 0 }

// Err returns the first error, or nil.
func (r *Reader) Err() error { return r.err }

// End is like Err, but also fails if unread bytes remain.
func (r *Reader) End() error {
	r.Check(len(r.rest) == 0)
	return r.err
}

func (r *Reader) fail() { r.failWith(r.malformed) }

// failWith records err unless there is an earlier error.
func (r *Reader) failWith(err error) {
	if r.err == nil {
		r.rest, r.err = nil, err
	}
}

// Append appends b with a length prefix, for Reader.Bytes.
func Append[T ~string | ~[]byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// AppendKey appends k, for Reader.Key.
func AppendKey(dst []byte, k storage.Key) []byte {
	return Append(Append(dst, k.Bucket), k.Key)
}
