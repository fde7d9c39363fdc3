package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// This file implements cjson. Package encoding/json would replace bytes that are not UTF-8, and allocate without
// charging the budget.

// The letters that may follow a backslash in a JSON string, and the bytes for which they stand.
const escapeLetters, escapedBytes = `"\/bfnrt`, "\"\\/\b\f\n\r\t"

// jsonNull is the value cjson.null.
type jsonNull struct{}

func jsonEncode(c call) []value {
	out := buffer{run: c.run}
	out.writeJSON(c.anyArg(1), 0)
	return list(string(out.data))
}

func (b *buffer) writeJSON(v value, depth int) {
	if v == nil || v == (jsonNull{}) {
		b.write("null")
		return
	}

	switch v := v.(type) {
	case bool:
		b.write(describe(v))
	case string:
		b.writeQuoted(v, jsonEscape)
	case float64:
		if math.IsInf(v, 0) || math.IsNaN(v) {
			b.failf("Cannot serialise number: must not be NaN or Inf")
		}
		b.write(describe(v))
	case *table:
		if depth == maxNesting {
			b.failf("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		b.writeJSONTable(v, depth+1)
	default:
		b.failf("Cannot serialise %s: type not supported", typeName(v))
	}
}

// writeJSONTable writes a table as an array if it has keys and all are positive 32-bit integers, and otherwise as an
// object.
func (b *buffer) writeJSONTable(t *table, depth int) {
	count, length := 0, 0
	isArray := true
	for key, _ := b.next(t, nil); key != nil && isArray; key, _ = b.next(t, key) {
		n, _ := key.(float64)
		isArray = arrayIndex(key) < math.MaxInt32
		count++
		length = max(length, int(n))
	}

	if isArray && count > 0 {
		if length > max(10, 2*count) {
			b.failf("Cannot serialise table: excessively sparse array")
		}
		separator := "["
		for i := 1; i <= length; i++ {
			b.write(separator)
			b.writeJSON(t.element(i), depth)
			separator = ","
		}
		b.write("]")
		return
	}

	b.write("{")
	separator := ""
	for key, v := b.next(t, nil); key != nil; key, v = b.next(t, key) {
		name, ok := toString(key)
		if !ok {
			b.failf("Cannot serialise %s: table key must be a number or string", typeName(key))
		}
		b.write(separator)
		b.writeQuoted(name, jsonEscape)
		b.write(":")
		b.writeJSON(v, depth)
		separator = ","
	}
	b.write("}")
}

func jsonEscape(c byte) string {
	if i := strings.IndexByte(escapedBytes, c); i >= 0 {
		return `\` + escapeLetters[i:i+1]
	}
	if isInClass('c', c) {
		return fmt.Sprintf(`\u%04x`, c)
	}
	return ""
}

type jsonDecoder struct {
	*run
	size int    // of the whole input
	rest string // the input that has not been consumed
}

func jsonDecode(c call) []value {
	text := c.stringArg(1)
	c.step(len(text) / 8)
	d := jsonDecoder{run: c.run, size: len(text), rest: text}
	v := d.decodeValue(0)
	if strings.TrimLeft(d.rest, whitespace) != "" {
		d.fail("the end")
	}
	return list(v)
}

func (d *jsonDecoder) fail(expected string) {
	d.failf("Expected %s but found invalid token at character %d", expected, d.size-len(d.rest)+1)
}

// accept skips whitespace, and consumes the token if it comes next.
func (d *jsonDecoder) accept(token string) (found bool) {
	d.rest, found = strings.CutPrefix(strings.TrimLeft(d.rest, whitespace), token)
	return found
}

func (d *jsonDecoder) expect(token string) {
	if !d.accept(token) {
		d.fail("'" + token + "'")
	}
}

func (d *jsonDecoder) decodeValue(depth int) value {
	const valueSteps = 10
	d.step(valueSteps)
	switch {
	case d.accept(`"`):
		return d.decodeString()
	case d.accept("["):
		return d.decodeTable("]", depth+1)
	case d.accept("{"):
		return d.decodeTable("}", depth+1)
	case d.accept("true"):
		return true
	case d.accept("false"):
		return false
	case d.accept("null"):
		return jsonNull{}
	}

	// cjson also accepts hexadecimal numbers, NaN and Infinity.
	rest := strings.TrimLeft(d.rest, "0123456789+-.abcdefinptxyABCDEFINPTXY")
	n, ok := parseNumber(d.rest[:len(d.rest)-len(rest)])
	if !ok || d.rest[0] == '.' {
		d.fail("value")
	}
	d.rest = rest
	return n
}

// decodeTable decodes an array or object whose opening bracket has been consumed.
func (d *jsonDecoder) decodeTable(closing string, depth int) value {
	if depth > maxNesting {
		d.failf("Found too many nested data structures (%d)", depth)
	}

	t := d.newTable(0, 0)
	for i := 1; !d.accept(closing); i++ {
		if i > 1 {
			d.expect(",")
		}
		var key value = float64(i)
		if closing == "}" {
			d.expect(`"`)
			key = d.decodeString()
			d.expect(":")
		}
		d.rawSet(t, key, d.decodeValue(depth))
	}
	return t
}

// decodeString decodes a string whose opening quote has been consumed.
func (d *jsonDecoder) decodeString() value {
	out := buffer{run: d.run}
	for {
		i := strings.IndexAny(d.rest, `"\`)
		if i < 0 || d.rest[i:] == `\` {
			d.fail("the end of the string")
		}
		out.write(d.rest[:i])
		d.rest = d.rest[i:]
		if d.accept(`"`) {
			return string(out.data)
		}

		if letter := strings.IndexByte(escapeLetters, d.rest[1]); letter >= 0 {
			out.write(escapedBytes[letter : letter+1])
			d.rest = d.rest[2:]
			continue
		}
		code := d.decodeCodeUnit()
		if utf16.IsSurrogate(code) {
			code = utf16.DecodeRune(code, d.decodeCodeUnit())
			if code == unicode.ReplacementChar {
				d.fail("a surrogate pair")
			}
		}
		out.write(string(code))
	}
}

// decodeCodeUnit consumes an escape of the form \uXXXX.
func (d *jsonDecoder) decodeCodeUnit() rune {
	digits, isEscape := strings.CutPrefix(d.rest, `\u`)
	code, err := strconv.ParseUint(digits[:min(4, len(digits))], 16, 16)
	if !isEscape || len(digits) < 4 || err != nil {
		d.fail("an escape code")
	}
	d.rest = digits[4:]
	return rune(code)
}
