package document

import (
	"slices"

	"github.com/hengedb/henge/internal/jsonscan"
	"github.com/hengedb/henge/storage/causal"
)

// This file computes the members of a document's fingerprint: a hash of each leaf with its path, and one more for each array.
// Clients hold them across upgrades, so they must never change, and neither must canonicalEncoder.
//
// Every get and put needs them, so they are computed without building paths, and without rendering stored entries. With those, a
// put would take about a quarter longer.

// hashFields returns the hashes of a compact object, which may be nil.
func hashFields(object []byte) []uint64 {
	var h fieldHasher
	if object != nil {
		h.addValue(path("").hash(), object)
	}
	return h.hashes
}

// hashFields returns the hashes of the JSON that r renders.
func (d *Document) hashFields(r Renderer) []uint64 {
	var h fieldHasher
	h.addNode(&d.root, r)
	return h.hashes
}

// areEqualSets compares two results of hashFields by their sums, which are as unlikely to collide as two hashes.
func areEqualSets(a, b []uint64) bool {
	if len(a) != len(b) {
		return false
	}

	var difference uint64
	for i := range a {
		difference += a[i] - b[i]
	}
	return difference == 0
}

// A fieldHasher collects hashes. Its methods take paths as results of path.hash. The zero value is ready to use.
type fieldHasher struct {
	hashes  []uint64
	encoder canonicalEncoder
}

func (h *fieldHasher) addNode(n *node, r Renderer) {
	isPlain := len(n.entries) == 1 && len(n.children) == 0 && n.entries[0].ContentType == kindRegister
	if isPlain {
		h.addValue(n.path.hash(), n.entries[0].json)
		return
	}

	switch typ, _ := n.visibleType(); {
	case typ == typeObject && n.hasFields():
		for _, sub := range n.children {
			h.addNode(sub, r)
		}
	case typ != typeNone:
		h.addValue(n.path.hash(), n.appendAs(typ, nil, r))
	}
}

func (h *fieldHasher) addValue(at uint64, value []byte) {
	if isLeaf(value) {
		h.hashes = append(h.hashes, h.hash(at, value))
		if value[0] == '[' {
			h.hashes = append(h.hashes, hashAnyArray(at))
		}
		return
	}

	fields := splitObject(at, value)
	h.hashes = slices.Grow(h.hashes, len(fields))
	for _, field := range fields {
		h.addValue(field.at, field.value)
	}
}

// hash returns the hash of a leaf, which is the same for all spellings of its value.
func (h *fieldHasher) hash(at uint64, value []byte) uint64 {
	return causal.HashPair(causal.HashPair(at, 0), causal.HashPath(h.encoder.encode(value)))
}

// hashAnyArray stands for any array at a path. It tells a put whether its client has changed an array, or has written a new one.
func hashAnyArray(at uint64) uint64 { return causal.HashPair(at, 1) }

// A hashedField is a field of an object, with the hash of its path.
type hashedField struct {
	at    uint64
	value []byte
}

// splitObject returns the fields of a compact object in any order. Of two with one name, it returns the last.
func splitObject(at uint64, object []byte) (fields []hashedField) {
	for rest := object[1:]; len(rest) > 1; {
		var name, value []byte
		name, rest = jsonscan.Cut(rest)
		value, rest = jsonscan.Cut(rest)
		fields = append(fields, hashedField{hashChildPath(at, jsonscan.Unquote(name)), value})
	}

	isTaken := make(map[uint64]bool, len(fields))
	slices.Reverse(fields)
	return slices.DeleteFunc(fields, func(f hashedField) bool {
		isReplaced := isTaken[f.at]
		isTaken[f.at] = true
		return isReplaced
	})
}

// hashChildPath returns the hash of a result of path.childPath, given that of its parent. It continues the FNV-1a of
// causal.HashPath.
func hashChildPath(parent uint64, name []byte) uint64 {
	const fnvPrime = 1099511628211
	hash := parent
	add := func(b byte) { hash = (hash ^ uint64(b)) * fnvPrime }

	add('/')
	for _, b := range name {
		switch b {
		case '~':
			add('~')
			add('0')
		case '/':
			add('~')
			add('1')
		default:
			add(b)
		}
	}
	return hash
}
