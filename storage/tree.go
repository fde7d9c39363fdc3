package storage

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// tree is the hash tree of one held partition. A leaf is the sum (exclusive or) of the
// hashes of the objects in its segment, the root that of the leaves:
//
//	         root = leaf 0 ^ leaf 1 ^ ... ^ leaf 1023
//	leaf i = h(object) ^ h(object) ^ ...      h: the first 8 bytes of the keyed digest
//
// So a change of one object changes its leaf by h(old) ^ h(new), whatever else lies in the segment.
// The changes since a moment are the difference of the leaf now and then. Without the cluster's
// secret, a client cannot choose objects whose hashes cancel out. By chance two segments agree and
// differ once in 2^64.
//
// Beside each leaf are counts of its objects, and of those that reaping looks for. They change in
// the same way.
//
// A tree takes 20 KiB, whatever the partition holds: 5 MiB for 256 partitions. A leaf is
// changed under its segment's lock, and read without one.
type tree struct {
	number  atomic.Uint64 // another one when what is known beside the tree does not hold any more: see heads
	secret  []byte
	root    atomic.Uint64 // the sum of the leaves: leases ask for it many times a second
	leaves  [ring.SegmentsPerPartition]atomic.Uint64
	objects [ring.SegmentsPerPartition]atomic.Int32
	mortal  [ring.SegmentsPerPartition]atomic.Int32 // objects that are dead or will be: see causal.Object.Mortal
	wide    [ring.SegmentsPerPartition]atomic.Int32 // objects that a round may make smaller: see Wide and Crowded
	built   atomic.Bool                             // until then a leaf is only what changed since the tree was new

	// Sums of the counts of all segments. Most writes change none of them.
	allObjects, allMortal, allWide atomic.Int64
}

// leaf is the sum of the objects in a segment.
type leaf struct {
	hash                  uint64
	objects, mortal, wide int32
}

func (l leaf) plus(m leaf) leaf {
	return leaf{l.hash ^ m.hash, l.objects + m.objects, l.mortal + m.mortal, l.wide + m.wide}
}

func (l leaf) minus(m leaf) leaf {
	return leaf{l.hash ^ m.hash, l.objects - m.objects, l.mortal - m.mortal, l.wide - m.wide}
}

// leafFrom returns the part of an object in the sum of its leaf; nil adds nothing. The object may lack its
// values' bytes.
func leafFrom(o *causal.Object, digest causal.Digest) leaf {
	l := leaf{hash: binary.BigEndian.Uint64(digest[:])}
	if o != nil {
		l.objects = 1
	}
	if o.Mortal() {
		l.mortal = 1
	}
	if o.Wide() || o.Crowded() {
		l.wide = 1
	}
	return l
}

// leaf is leaf i as of now; the caller holds the lock of segment i.
func (t *tree) leaf(i ring.Segment) leaf {
	return leaf{t.leaves[i].Load(), t.objects[i].Load(), t.mortal[i].Load(), t.wide[i].Load()}
}

// add changes leaf i by a difference. The caller holds the lock of segment i.
func (t *tree) add(i ring.Segment, difference leaf) {
	l := t.leaf(i).plus(difference)
	t.leaves[i].Store(l.hash)
	for root := t.root.Load(); !t.root.CompareAndSwap(root, root^difference.hash); {
		root = t.root.Load() // a write to another segment came between
	}
	t.objects[i].Store(l.objects)
	t.mortal[i].Store(l.mortal)
	t.wide[i].Store(l.wide)
	grow(&t.allObjects, difference.objects)
	grow(&t.allMortal, difference.mortal)
	grow(&t.allWide, difference.wide)
}

func grow(all *atomic.Int64, by int32) {
	if by != 0 {
		all.Add(int64(by))
	}
}
