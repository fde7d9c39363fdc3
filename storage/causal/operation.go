package causal

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/hengedb/henge/internal/opid"
)

// OpID identifies a client operation, and makes retries idempotent. The zero value means none.
//
// The last 15 bytes identify the client's write. The first counts its follow-ups, modulo 256 and from an arbitrary start: a
// coordinator increments it whenever it writes again over versions that it had missed. That is a stored format.
type OpID [16]byte

// FollowUp returns the ID of the next follow-up of the write.
func (op OpID) FollowUp() OpID {
	op[0]++
	return op
}

// IsSameWrite reports whether two IDs belong to one client's write or its follow-ups.
func (op OpID) IsSameWrite(other OpID) bool { return [15]byte(op[1:]) == [15]byte(other[1:]) }

// NewOpID derives an OpID from the client's operation ID, the request method and the body, so that reusing an ID for a
// different request yields a different operation. secret prevents clients from choosing the result.
func NewOpID(secret, id, verb string, body []byte) OpID {
	prefix := make([]byte, 0, 256) // on the stack
	for _, part := range []string{secret, id, verb} {
		prefix = append(binary.BigEndian.AppendUint64(prefix, uint64(len(part))), part...)
	}
	h := sha256.New()
	h.Write(prefix)

	if checksum, ok := opid.BodyChecksum(id, body); ok {
		body = binary.BigEndian.AppendUint64(prefix[:0], checksum)
	}
	h.Write(body)
	var sum [sha256.Size]byte
	return OpID(h.Sum(sum[:0])[:16])
}

// Operation records which version a client operation created, so that a retry can be recognized.
type Operation struct {
	Stamp Stamp
	Dot   Dot
	Op    OpID
}

// maxOps is the number of recent operations that an object remembers. It is enough for retries within a few seconds; a
// later retry is applied as a new write, unless an earlier retry has pinned the operation.
const maxOps = 8

// Find looks up op among the object's recent operations. The zero OpID is never found.
func (o *Object) Find(op OpID) (Operation, bool) {
	if o == nil || op == (OpID{}) {
		return Operation{}, false
	}
	i := slices.IndexFunc(o.Ops, func(known Operation) bool { return known.Op == op })
	if i < 0 {
		return Operation{}, false
	}
	return o.Ops[i], true
}

// RemembersSince reports whether the object's recent operations include all that it has had since the given time.
func (o *Object) RemembersSince(since Stamp) bool {
	return len(o.Ops) < maxOps || o.Ops[len(o.Ops)-1].Stamp < since
}

// joinOps merges two lists of operations that are sorted newest first, and keeps the newest maxOps.
func joinOps(a, b []Operation) []Operation { return joinNewest(a, b, maxOps) }

// insertOp is joinOps for one operation. It modifies ops.
func insertOp(ops []Operation, op Operation) []Operation {
	i := 0
	for i < len(ops) && compareOps(&ops[i], &op) > 0 {
		i++
	}
	if i == maxOps || i < len(ops) && ops[i] == op {
		return ops
	}

	if len(ops) < maxOps {
		ops = append(ops, op)
	}
	copy(ops[i+1:], ops[i:])
	ops[i] = op
	return ops
}

func joinNewest(a, b []Operation, limit int) []Operation {
	switch {
	case len(b) == 0:
		return a
	case len(a) == 0:
		return b
	}
	return appendNewest(make([]Operation, 0, min(len(a)+len(b), limit)), a, b, limit)
}

// appendNewest merges a and b into out, which must be empty.
func appendNewest(out, a, b []Operation, limit int) []Operation {
	for len(out) < limit && len(a) > 0 && len(b) > 0 {
		switch order := compareOps(&a[0], &b[0]); {
		case order > 0:
			out = append(out, a[0])
			a = a[1:]
		case order < 0:
			out = append(out, b[0])
			b = b[1:]
		default:
			out = append(out, a[0])
			a = a[1:]
			b = b[1:]
		}
	}

	// At most one list has operations left.
	for _, rest := range [][]Operation{a, b} {
		out = append(out, rest[:min(len(rest), limit-len(out))]...)
	}
	return out
}

func compareOps(x, y *Operation) int {
	if x.Stamp != y.Stamp {
		return cmp.Compare(x.Stamp, y.Stamp)
	}
	return cmp.Or(x.Dot.Compare(y.Dot), bytes.Compare(x.Op[:], y.Op[:]))
}
