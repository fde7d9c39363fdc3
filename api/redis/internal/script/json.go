package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	lua "github.com/yuin/gopher-lua"
)

// This file implements cjson. Package encoding/json would replace bytes that are not UTF-8, and allocate without
// charging the budget.

// The letters that may follow a backslash in a JSON string, and the bytes for which they stand.
const escapeLetters, escapedBytes = `"\/bfnrt`, "\"\\/\b\f\n\r\t"

func jsonEncode(r *run, l *lua.LState) int {
	out := buffer{run: r}
	out.writeJSON(l, l.CheckAny(1), 0)
	return push(l, lua.LString(out.data))
}

func (b *buffer) writeJSON(l *lua.LState, value lua.LValue, depth int) {
	if value == lua.LNil || value == b.engine.jsonNull {
		b.write("null")
		return
	}

	switch value := value.(type) {
	case lua.LBool:
		b.write(value.String())
	case lua.LString:
		b.writeQuoted(string(value), jsonEscape)
	case lua.LNumber:
		if math.IsInf(float64(value), 0) || math.IsNaN(float64(value)) {
			l.RaiseError("Cannot serialise number: must not be NaN or Inf")
		}
		b.write(describe(value))
	case *lua.LTable:
		if depth == maxNesting {
			l.RaiseError("Cannot serialise, excessive nesting (%d)", depth+1)
		}
		b.writeJSONTable(l, value, depth+1)
	default:
		l.RaiseError("Cannot serialise %s: type not supported", value.Type())
	}
}

// writeJSONTable writes a table as an array if it has keys and all are positive integers, and otherwise as an object.
func (b *buffer) writeJSONTable(l *lua.LState, table *lua.LTable, depth int) {
	count, length := 0, 0
	isArray := true
	for key, _ := table.Next(lua.LNil); key != lua.LNil && isArray; key, _ = table.Next(key) {
		b.step(1)
		n, _ := key.(lua.LNumber)
		isArray = n >= 1 && n == lua.LNumber(int(n))
		count++
		length = max(length, int(n))
	}

	if isArray && count > 0 {
		if length > max(10, 2*count) {
			l.RaiseError("Cannot serialise table: excessively sparse array")
		}
		separator := "["
		for i := 1; i <= length; i++ {
			b.write(separator)
			b.writeJSON(l, table.RawGetInt(i), depth)
			separator = ","
		}
		b.write("]")
		return
	}

	b.write("{")
	separator := ""
	for key, value := table.Next(lua.LNil); key != lua.LNil; key, value = table.Next(key) {
		name, ok := toString(key)
		if !ok {
			l.RaiseError("Cannot serialise %s: table key must be a number or string", key.Type())
		}
		b.write(separator)
		b.writeQuoted(name, jsonEscape)
		b.write(":")
		b.writeJSON(l, value, depth)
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
	state *lua.LState
	size  int    // of the whole input
	rest  string // the input that has not been consumed
}

func jsonDecode(r *run, l *lua.LState) int {
	text := stringArg(l, 1)
	r.step(len(text) / 8)
	d := jsonDecoder{run: r, state: l, size: len(text), rest: text}
	value := d.decodeValue(0)
	if strings.TrimLeft(d.rest, whitespace) != "" {
		d.fail("the end")
	}
	return push(l, value)
}

func (d *jsonDecoder) fail(expected string) {
	d.state.RaiseError("Expected %s but found invalid token at character %d", expected, d.size-len(d.rest)+1)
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

func (d *jsonDecoder) decodeValue(depth int) lua.LValue {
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
		return lua.LTrue
	case d.accept("false"):
		return lua.LFalse
	case d.accept("null"):
		return d.engine.jsonNull
	}

	rest := strings.TrimLeft(d.rest, "0123456789+-.eE")
	n, ok := parseNumber(d.rest[:len(d.rest)-len(rest)])
	if !ok {
		d.fail("value")
	}
	d.rest = rest
	return lua.LNumber(n)
}

// decodeTable decodes an array or object whose opening bracket has been consumed.
func (d *jsonDecoder) decodeTable(closing string, depth int) lua.LValue {
	if depth > maxNesting {
		d.state.RaiseError("Found too many nested data structures (%d)", depth)
	}

	table := d.newTable()
	for i := 1; !d.accept(closing); i++ {
		if i > 1 {
			d.expect(",")
		}
		var key lua.LValue = lua.LNumber(i)
		if closing == "}" {
			d.expect(`"`)
			key = d.decodeString()
			d.expect(":")
		}
		d.rawSet(d.state, table, key, d.decodeValue(depth))
	}
	return table
}

// decodeString decodes a string whose opening quote has been consumed.
func (d *jsonDecoder) decodeString() lua.LValue {
	out := buffer{run: d.run}
	for {
		i := strings.IndexAny(d.rest, `"\`)
		if i < 0 || d.rest[i:] == `\` {
			d.fail("the end of the string")
		}
		out.write(d.rest[:i])
		d.rest = d.rest[i:]
		if d.accept(`"`) {
			return lua.LString(out.data)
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
