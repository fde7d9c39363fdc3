package codec

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hengedb/henge/internal/bytereader"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Reader is a bytereader.Reader that can also read keys and objects.
type Reader struct {
	bytereader.Reader
	malformed error
}

// NewReader returns a Reader for an encoded message. Its decoding errors wrap the given sentinel error.
func NewReader(message []byte, malformed error) Reader {
	return Reader{bytereader.New(message, malformed), malformed}
}

// Key reads a bucket name and a key. It enforces the maximum lengths of storage.Key, but allows empty ones.
func (r *Reader) Key() storage.Key {
	bucket := string(r.Bytes(storage.MaxBucket))
	return storage.Key{Bucket: bucket, Key: string(r.Bytes(storage.MaxKey))}
}

// Object reads a length-prefixed object, or nil if the length is zero. Its values may alias the message. An object
// whose values were stripped is an error, because storing it would destroy them.
func (r *Reader) Object() *causal.Object {
	raw := r.Bytes(r.Len())
	if len(raw) == 0 {
		return nil
	}
	o, err := causal.Decode(raw)
	switch {
	case err != nil:
		r.Fail(fmt.Errorf("%w: %w", r.malformed, err))
		return nil
	case o.Stripped():
		r.Fail(fmt.Errorf("%w: %w", r.malformed, ErrStripped))
		return nil
	}
	return o
}

// ErrStripped means that an object arrived without its values where they are required.
var ErrStripped = errors.New("object is missing its values")

// Append appends b with a length prefix, for Reader.Bytes.
func Append[T ~string | ~[]byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

// AppendKey appends k, for Reader.Key.
func AppendKey(dst []byte, k storage.Key) []byte {
	return Append(Append(dst, k.Bucket), k.Key)
}
