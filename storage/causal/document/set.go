package document

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"strconv"

	"github.com/hengedb/henge/internal/jsonscan"
)

// This file compares the elements of a set by their values, because encoders differ in how they escape strings, order
// fields and spell numbers. An add or remove replaces the equal members. An add cannot replace an element of a
// register, whose duplicate would then restore the other elements, so a read omits the member instead.

// jsonSet is a set of JSON values.
type jsonSet struct {
	indexes map[string]int // by canonical form, the last index of a value in the original list
	encoder canonicalEncoder
}

func newJSONSet[V ~[]byte](values []V) *jsonSet {
	s := &jsonSet{indexes: make(map[string]int, len(values))}
	for i, value := range values {
		s.add(value, i)
	}
	return s
}

func (s *jsonSet) add(value []byte, index int) {
	s.indexes[string(s.encoder.encode(compactJSON(value)))] = index
}

// index returns the last index in the original list of a value that equals the given compact one, or -1.
func (s *jsonSet) index(value []byte) int {
	if i, found := s.indexes[string(s.encoder.encode(value))]; found {
		return i
	}
	return -1
}

func (s *jsonSet) has(value []byte) bool { return s.index(value) >= 0 }

// withoutValues deletes the members that equal one of the elements. Those that differ only in escapes must be gone already.
func withoutValues(members, elements [][]byte) [][]byte {
	if len(elements) == 0 || !slices.ContainsFunc(members, hasSpellings) {
		return members
	}

	// A jsonSet of the elements would take several times as long, because it compacts and stores each.
	var encoder canonicalEncoder
	missing := make(map[string]bool, len(members))
	for _, member := range members {
		missing[string(encoder.encode(member))] = true
	}
	for _, element := range elements {
		delete(missing, string(encoder.encode(element)))
	}
	return slices.DeleteFunc(members, func(member []byte) bool { return !missing[string(encoder.encode(member))] })
}

// hasSpellings reports whether equalJSON can distinguish a value from an equal one. Among strings, it distinguishes only the
// line and paragraph separators of Unicode from their escapes.
func hasSpellings(value []byte) bool {
	return value[0] != '"' || bytes.ContainsAny(jsonscan.Unquote(value), "\u2028\u2029")
}

const (
	// endOfScalar ends a string or number in a canonical form. It does not occur in UTF-8.
	endOfScalar = 0xff
	// maxUnhashedBytes is the size above which an object is represented by its hash. Otherwise each enclosing object would
	// copy it again, which takes quadratic time if they are deeply nested.
	maxUnhashedBytes = 256
	// maxExponentDigits is the length up to which an exponent fits into an int64, with room for the mantissa's length.
	maxExponentDigits = 18
)

// canonicalEncoder converts compact, valid JSON to a form that is the same for two values only if they are equal. The
// form is never stored. The zero value is ready to use.
type canonicalEncoder struct {
	out    []byte
	fields []canonicalField // of the objects that are being encoded, the innermost last
}

// canonicalField has the offsets of an object's field in canonicalEncoder.out.
type canonicalField struct{ start, nameEnd, end int }

// encode returns the canonical form of value, which is valid until the next call.
func (e *canonicalEncoder) encode(value []byte) []byte {
	e.out = e.out[:0]
	e.appendValue(value)
	return e.out
}

// appendValue encodes the first value in text, and returns what follows it. It reads each byte once, unlike a recursion
// over children.
func (e *canonicalEncoder) appendValue(text []byte) (rest []byte) {
	switch text[0] {
	case '{':
		return e.appendObject(text)
	case '[':
		e.out = append(e.out, '[')
		for rest = text[1:]; rest[0] != ']'; {
			rest = e.appendValue(bytes.TrimPrefix(rest, []byte(",")))
		}
		e.out = append(e.out, ']')
		return rest[1:]
	}

	scalar := text[:jsonscan.ScalarLength(text)]
	switch {
	case scalar[0] == '"' && bytes.IndexByte(scalar, '\\') >= 0:
		e.out = append(append(e.out, '"'), jsonscan.Unquote(scalar)...)
	case scalar[0] == '"':
		e.out = append(e.out, scalar[:len(scalar)-1]...)
	case scalar[0] >= 'a': // true, false or null
		e.out = append(e.out, scalar...)
	default:
		e.out = appendNumber(e.out, scalar)
	}
	e.out = append(e.out, endOfScalar)
	return text[len(scalar):]
}

// appendObject is appendValue for an object. Of several fields with one name the last counts, as in most decoders.
func (e *canonicalEncoder) appendObject(text []byte) (rest []byte) {
	start := len(e.out)
	outerFields := len(e.fields)
	for rest = text[1:]; rest[0] != '}'; {
		field := canonicalField{start: len(e.out)}
		rest = e.appendValue(bytes.TrimPrefix(rest, []byte(",")))
		field.nameEnd = len(e.out)
		rest = e.appendValue(rest[1:])
		field.end = len(e.out)
		e.fields = append(e.fields, field)
	}

	// Append the fields again, in the order of their names.
	fields := e.fields[outerFields:]
	e.fields = e.fields[:outerFields]
	compareNames := func(a, b canonicalField) int {
		return bytes.Compare(e.out[a.start:a.nameEnd], e.out[b.start:b.nameEnd])
	}
	slices.SortStableFunc(fields, compareNames)
	sortedStart := len(e.out)
	for i, field := range fields {
		if i == len(fields)-1 || compareNames(field, fields[i+1]) != 0 {
			e.out = append(e.out, e.out[field.start:field.end]...)
		}
	}

	// The object takes the place of the unsorted fields.
	if sorted := e.out[sortedStart:]; len(sorted) > maxUnhashedBytes {
		sum := sha256.Sum256(sorted)
		e.out = append(append(e.out[:start], '#'), sum[:]...)
	} else {
		e.out = append(append(append(e.out[:start], '{'), sorted...), '}')
	}
	return rest[1:]
}

// appendNumber appends a JSON number exactly, as its significant digits and a power of ten. It never computes that power.
func appendNumber(dst, number []byte) []byte {
	mantissa, isNegative := bytes.CutPrefix(number, []byte("-"))
	var exponent []byte
	if i := bytes.IndexAny(mantissa, "eE"); i >= 0 {
		mantissa, exponent = mantissa[:i], mantissa[i+1:]
	}

	whole, fraction, _ := bytes.Cut(mantissa, []byte("."))
	var buffer [32]byte // saves an allocation for most numbers
	digits := bytes.TrimLeft(append(append(buffer[:0], whole...), fraction...), "0")
	significant := bytes.TrimRight(digits, "0")
	if len(significant) == 0 {
		return append(dst, '0')
	}

	if isNegative {
		dst = append(dst, '-')
	}
	dst = append(append(dst, significant...), 'e')
	return appendSum(dst, exponent, int64(len(digits)-len(significant)-len(fraction)))
}

// appendSum appends the sum of an exponent, which may be empty or have any length, and a small offset. math/big would take
// more than linear time to parse a long one.
func appendSum(dst, exponent []byte, offset int64) []byte {
	sign := int64(1)
	if bytes.HasPrefix(exponent, []byte("-")) {
		sign = -1
	}
	digits := bytes.TrimLeft(exponent, "+-0")

	if len(digits) <= maxExponentDigits {
		var magnitude int64
		for _, digit := range digits {
			magnitude = 10*magnitude + int64(digit-'0')
		}
		return strconv.AppendInt(dst, sign*magnitude+offset, 10)
	}

	// The offset is too small to change the sign, so add it to the digits, with room for a carry.
	digits = append([]byte{'0'}, digits...)
	for i, carry := len(digits)-1, sign*offset; carry != 0; i-- {
		sum := int64(digits[i]-'0') + carry
		digit := (sum%10 + 10) % 10
		digits[i] = '0' + byte(digit)
		carry = (sum - digit) / 10
	}
	if sign < 0 {
		dst = append(dst, '-')
	}
	return append(dst, bytes.TrimLeft(digits, "0")...)
}
