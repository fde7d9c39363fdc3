package storage

import (
	"encoding/binary"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/hengedb/henge/storage/causal"
)

// A delta saves the replicas of a unit's write the lookup that its coordinator has made. It describes the object that
// the write replaces, and the Merkle leaf of which that was a part:
//
//	+----------------------------------+-----------------------------------------------------+
//	| leaf hash ^ xxhash of the rest: 8 | digest: 16 | size: uvarint | object without values |
//	+----------------------------------+-----------------------------------------------------+
//	                                     omitted if the key had no object
//
// A replica with the same leaf has the same object, by the hash that anti-entropy and read leases rely on. The delta
// only stands in for reading that object: the write's transaction, with all its checks, is the same with or without
// it. A delta that arrives late or twice therefore has the effect that its write would have had alone. The checksum
// makes a damaged delta mismatch, because a wrong digest would corrupt the replica's leaf.
//
// For a batch of new keys, deltas save 15% of the nodes' CPU. They are not sent for objects in the metadata cache, where
// even skipping the replicas' digests saved only 4%.

// AppendDelta appends the delta of a write that WriteUnit has stored. It appends nothing unless the write has used what
// Preload read from disk.
func (w *UnitWrite) AppendDelta(dst []byte) []byte {
	t := &w.tx
	if t.preloaded == nil {
		return dst
	}

	start := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, 0)
	if t.prevObject != nil {
		dst = binary.AppendUvarint(append(dst, t.prevDigest[:]...), uint64(t.prevObjectBytes))
		dst = t.prevObject.Strip().At(causal.Epoch{}).Append(dst)
	}
	binary.BigEndian.PutUint64(dst[start:], t.preloaded.version.hash^xxhash.Sum64(dst[start+8:]))
	return dst
}

// decodeDelta returns the object that a delta describes, or nil unless the delta is valid for the given leaf.
func decodeDelta(delta []byte, version leafVersion) *preloadedObject {
	if len(delta) < 8 || binary.BigEndian.Uint64(delta)^xxhash.Sum64(delta[8:]) != version.hash {
		return nil
	}
	p := &preloadedObject{version: version}
	r := newCompactDecoder(delta[8:])
	if !r.More() {
		return p
	}

	copy(p.digest[:], r.Take(len(p.digest)))
	p.diskSize = int(r.Uvarint(math.MaxInt32))
	object, err := causal.Decode(r.Rest())
	if err != nil || r.Err() != nil {
		return nil
	}
	p.object = object.At(version.epochs.Raised)
	return p
}
