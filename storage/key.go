package storage

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/hengedb/henge/ring"
)

// The maximum lengths of a bucket name and a key, in bytes. The length of the bucket name is encoded in one byte. Keys
// are limited because they are repeated in sstable index blocks.
const (
	MaxBucket = 255
	MaxKey    = 1024
)

// Key identifies an object by a bucket name of 1 to 255 bytes and a key of 1 to 1024 arbitrary bytes.
type Key struct {
	Bucket string
	Key    string
}

// Position returns the key's position on the hash ring.
func (k Key) Position() ring.Position { return ring.PositionOf(k.Bucket, k.Key) }

// Compare returns -1, 0 or +1 according to the order on disk: by ring position, then by bucket and key.
func (k Key) Compare(other Key) int {
	return cmp.Or(
		cmp.Compare(k.Position(), other.Position()), cmp.Compare(len(k.Bucket), len(other.Bucket)),
		strings.Compare(k.Bucket, other.Bucket), strings.Compare(k.Key, other.Key),
	)
}

// validate rejects a key that cannot be encoded.
func (k Key) validate() error {
	if n := len(k.Bucket); n < 1 || n > MaxBucket {
		return fmt.Errorf("%w: bucket name has %d bytes, want 1 to %d", ErrBadKey, n, MaxBucket)
	}
	if n := len(k.Key); n < 1 || n > MaxKey {
		return fmt.Errorf("%w: key has %d bytes, want 1 to %d", ErrBadKey, n, MaxKey)
	}
	return nil
}

// keySection is the first byte of a Pebble key, which identifies the kind of record.
type keySection byte

// The key sections, in their order on disk.
const (
	sectionQuarantine keySection = 'a'
	sectionChange     keySection = 'c'
	sectionHint       keySection = 'h'
	sectionIndex      keySection = 'i'
	sectionMeta       keySection = 'm'
	sectionObject     keySection = 'o'
	sectionLeafLog    keySection = 't'
)

// bounds returns the section's key range, [lower, upper).
func (s keySection) bounds() (lower, upper []byte) { return []byte{byte(s)}, []byte{byte(s) + 1} }

// keyHeaderSize covers the section byte, the ring position and the length of the bucket name.
const keyHeaderSize = 1 + 8 + 1

// appendKey appends the Pebble key of k's object or hint.
func appendKey(dst []byte, s keySection, pos ring.Position, k Key) []byte {
	dst = appendPosition(dst, s, pos)
	dst = append(dst, byte(len(k.Bucket)))
	dst = append(dst, k.Bucket...)
	return append(dst, k.Key...)
}

// appendPosition appends the lower bound of the keys at ring position pos in section s.
func appendPosition(dst []byte, s keySection, pos ring.Position) []byte {
	dst = append(dst, byte(s))
	return binary.BigEndian.AppendUint64(dst, uint64(pos))
}

// positionEnd returns the exclusive upper bound of the keys at ring position pos in section s.
func positionEnd(s keySection, pos ring.Position) []byte {
	if pos == ^ring.Position(0) {
		return []byte{byte(s) + 1}
	}
	return appendPosition(nil, s, pos+1)
}

// redactedKey formats a Pebble key for errors and logs: its header in hexadecimal, which locates it in the store,
// and its length. The rest is the user's key, which may be a credential.
type redactedKey []byte

// Format implements fmt.Formatter.
func (k redactedKey) Format(f fmt.State, _ rune) {
	_, _ = fmt.Fprintf(f, "%x (%d bytes)", []byte(k[:min(len(k), keyHeaderSize)]), len(k)) // a Formatter cannot return an error
}

// parseKey is the inverse of appendKey. The result does not alias raw.
func parseKey(raw []byte, s keySection) (ring.Position, Key, error) {
	if len(raw) <= keyHeaderSize || raw[0] != byte(s) || len(raw) < keyHeaderSize+int(raw[keyHeaderSize-1]) {
		return 0, Key{}, fmt.Errorf("%w: key %s is not a valid key of section %q", ErrCorrupt, redactedKey(raw), byte(s))
	}
	pos := ring.Position(binary.BigEndian.Uint64(raw[1:]))
	text := string(raw[keyHeaderSize:])
	n := int(raw[keyHeaderSize-1])
	k := Key{Bucket: text[:n], Key: text[n:]}
	if k.validate() != nil || k.Position() != pos {
		return 0, Key{}, fmt.Errorf("%w: key %s does not hash to its ring position", ErrCorrupt, redactedKey(raw))
	}
	return pos, k, nil
}

// Names of the meta records. They are part of the format on disk. Names chosen by callers are prefixed, so that they
// cannot collide with these.
const (
	metaNode         = "node"     // 8 bytes: the node ID
	metaStarts       = "starts"   // 8 bytes: how often the store has been opened
	metaStopped      = "stopped"  // 8 bytes: how often the store had been opened at its last clean shutdown
	metaClock        = "clock"    // 8 bytes: the upper bound of the hybrid clock
	metaCluster      = "cluster"  // the cluster ID
	metaClusterState = "document" // the encoded cluster state
	metaEpochs       = "epochs/"  // prefix of a 4-byte partition number; 34 bytes, see Epochs.encode
	metaQuarantine   = "aside/"   // prefix of a 4-byte quarantine set number; JSON, see QuarantineSet
	metaChanges      = "changes/" // prefix of an 8-byte change log ID; the time since which that log is complete
	metaTurnover     = "turnover" // JSON: see the type turnover
	metaRenewals     = "renewals" // 8 bytes: the time since which TTL renewals are in the change logs
	metaUserPrefix   = "+"        // prefix of the names passed to Meta.Save
)

// metaKey returns the Pebble key of a meta record.
func metaKey(name string) []byte { return append([]byte{byte(sectionMeta)}, name...) }
