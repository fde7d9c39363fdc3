package document

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/hengedb/henge/storage/causal"
)

// ErrEntry means that a sibling is not a valid document entry.
var ErrEntry = errors.New("invalid document entry")

// The entry kinds, stored as the sibling's content type.
const (
	kindRegister = "r"
	kindMember   = "m"
	kindCounter  = "c"
	kindFold     = causal.Fold // the sum of the counters of actors that no longer write; see Shrink
)

// entry is a decoded sibling.
type entry struct {
	causal.Sibling
	path path
	json []byte      // value of a register or set member
	sum  int64       // total of a counter entry
	ops  []counterOp // the latest increments included in sum, oldest first, to deduplicate retries

	folded []causal.Dot // if GC merged several counters into this entry, their dots
}

// isCounter reports whether e is the counter of one actor, or the merged counter of several.
func (e *entry) isCounter() bool { return e.ContentType == kindCounter || e.ContentType == kindFold }

// counterOp is one increment that a counter's sum includes.
type counterOp struct {
	id    [8]byte
	delta int64
}

// maxOps is the number of recent increments that a counter remembers for deduplication. An older increment is counted
// twice if a node that also applied it has been partitioned ever since. For retries, see Document.RemembersSince.
const maxOps = causal.MaxListedIncrements

// shortOpID truncates an operation ID to 64 bits, which suffices among one counter's recent operations.
func shortOpID(op causal.OpID) [8]byte { return [8]byte(op[:8]) }

func decodeEntry(s causal.Sibling) (entry, error) {
	e := entry{Sibling: s}
	n, used := binary.Uvarint(s.Value)
	if used <= 0 || n > uint64(len(s.Value)-used) {
		return e, fmt.Errorf("%w: truncated path", ErrEntry)
	}
	rest := s.Value[used:]
	e.path, rest = path(rest[:n]), rest[n:]
	if e.path != "" && e.path[0] != '/' {
		return e, fmt.Errorf("%w: path %.100q", ErrEntry, string(e.path))
	}
	switch s.ContentType {
	case kindRegister, kindMember:
		e.json = rest
		if len(rest) == 0 {
			return e, fmt.Errorf("%w: empty value", ErrEntry)
		}
		return e, nil
	case kindFold:
		rest, err := e.decodeFolded(rest)
		if err != nil {
			return e, err
		}
		return e, e.decodeSum(rest)
	case kindCounter:
		return e, e.decodeSum(rest)
	}
	return e, fmt.Errorf("%w: kind %.20q", ErrEntry, s.ContentType)
}

// decodeFolded reads the dots of the counters that were merged into e, and returns the remaining bytes, which are
// encoded like a counter.
func (e *entry) decodeFolded(b []byte) ([]byte, error) {
	const size = 16
	n, used := binary.Uvarint(b)
	if used <= 0 || n > uint64(len(b)-used)/size {
		return nil, fmt.Errorf("%w: truncated dot list", ErrEntry)
	}
	for b = b[used:]; n > 0; n-- {
		e.folded = append(e.folded, causal.Dot{Actor: causal.Actor(binary.BigEndian.Uint64(b)), Counter: binary.BigEndian.Uint64(b[8:])})
		b = b[size:]
	}
	return b, nil
}

func (e *entry) decodeSum(b []byte) error {
	number := func() int64 {
		n, used := binary.Varint(b)
		if used <= 0 {
			b = nil
			return 0
		}
		b = b[used:]
		return n
	}
	e.sum = number()
	if b == nil {
		return fmt.Errorf("%w: truncated sum", ErrEntry)
	}

	const minOpSize = 9
	e.ops = slices.Grow(e.ops, len(b)/minOpSize)
	for len(b) > 0 {
		var op counterOp
		if len(b) <= len(op.id) {
			return fmt.Errorf("%w: truncated operation", ErrEntry)
		}
		b = b[copy(op.id[:], b):]
		op.delta = number()
		if b == nil {
			return fmt.Errorf("%w: truncated operation", ErrEntry)
		}
		e.ops = append(e.ops, op)
	}
	return nil
}

// encode sets the sibling's Value and Size from the decoded fields.
func (e *entry) encode() {
	b := make([]byte, 0, len(e.path)+len(e.json)+12+10*len(e.ops))
	b = append(binary.AppendUvarint(b, uint64(len(e.path))), e.path...)
	if e.ContentType == kindFold {
		b = binary.AppendUvarint(b, uint64(len(e.folded)))
		for _, d := range e.folded {
			b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(d.Actor)), d.Counter)
		}
	}
	if b = append(b, e.json...); e.isCounter() {
		b = binary.AppendVarint(b, e.sum)
		for _, op := range e.ops {
			b = binary.AppendVarint(append(b, op.id[:]...), op.delta)
		}
	}
	e.Value, e.Size = b, len(b)
}

func (e *entry) listsOp(id [8]byte) bool {
	return slices.ContainsFunc(e.ops, func(op counterOp) bool { return op.id == id })
}

// IsInField reports whether a sibling is an entry of the top-level field with the given name, at any depth.
func IsInField(s *causal.Sibling, name string) bool {
	n, used := binary.Uvarint(s.Value)
	if used <= 0 || n > uint64(len(s.Value)-used) {
		return false
	}
	rest, found := bytes.CutPrefix(s.Value[used:][:n], []byte(path("").childPath(name)))
	return found && (len(rest) == 0 || rest[0] == '/')
}
