package script

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A value is a Lua value: nil, bool, float64, string, *table, *function or jsonNull. Go's == is Lua's rawequal.
type value = any

func isTrue(v value) bool { return v != nil && v != false }

func typeName(v value) string {
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return "boolean"
	case float64:
		return "number"
	case string:
		return "string"
	case *table:
		return "table"
	case *function:
		return "function"
	}
	return "userdata"
}

func list(values ...value) []value { return values }

// nth returns an element of a slice, or the zero value if there is none.
func nth[T any](elements []T, i int) (element T) {
	if i < 0 || i >= len(elements) {
		return element
	}
	return elements[i]
}

// formatNumber formats a number as C's printf does with %g and the given precision.
func formatNumber(n float64, precision int) string {
	switch {
	case !math.IsInf(n, 0) && !math.IsNaN(n):
		return strconv.FormatFloat(n, 'g', precision, 64)
	case math.Signbit(n):
		return "-" + formatNumber(math.Abs(n), precision)
	case math.IsNaN(n):
		return "nan"
	}
	return "inf"
}

const whitespace = " \t\n\v\f\r"

// parseNumber parses a number as C's strtod does.
func parseNumber(text string) (n float64, ok bool) {
	// The limit keeps the time constant. It fits every float64 in fixed notation.
	const maxLen = 512
	if len(text) > maxLen || strings.Contains(text, "_") {
		return 0, false
	}

	text = strings.Trim(text, whitespace)
	if strings.EqualFold(text, "-nan") { // the text of 0/0, which ParseFloat rejects
		return math.Copysign(math.NaN(), -1), true
	}
	if strings.ContainsAny(text, "xX") && !strings.ContainsAny(text, "pP") {
		text += "p0"
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// truncate converts a number to an integer as C does on amd64. Go leaves the result of an overflow to the platform.
func truncate(n float64) int64 {
	if n >= math.MinInt64 && n < math.MaxInt64 {
		return int64(n)
	}
	return math.MinInt64
}

// toString applies Lua's coercion of numbers to strings.
func toString(v value) (text string, ok bool) {
	if n, isNumber := v.(float64); isNumber {
		return formatNumber(n, 14), true
	}
	s, ok := v.(string)
	return s, ok
}

// toNumber applies Lua's coercion of strings to numbers.
func toNumber(v value) (n float64, ok bool) {
	if s, isString := v.(string); isString {
		return parseNumber(s)
	}
	number, ok := v.(float64)
	return number, ok
}

// describe returns any value as text. Unlike Lua's tostring, it does not call a metamethod.
func describe(v value) string {
	if text, ok := toString(v); ok {
		return text
	}
	switch v.(type) {
	case nil:
		return "nil"
	case bool:
		return fmt.Sprint(v)
	case jsonNull:
		return "userdata: (nil)"
	}
	return fmt.Sprintf("%s: %p", typeName(v), v)
}

// stringField returns a field of a value, if the value is a table and the field is a string.
func stringField(v value, name string) (text string, ok bool) {
	t, isTable := v.(*table)
	if !isTable {
		return "", false
	}
	s, ok := t.get(name).(string)
	return s, ok
}

// A builtin is a library function. It must not modify its arguments, but may return them.
type builtin func(c call) []value

// A call holds the arguments of a builtin. Its methods count them from 1, and raise an error for one of the wrong type.
type call struct {
	*run
	args []value
}

func (c call) arg(i int) value { return nth(c.args, i-1) }

func (c call) argError(i int, reason string) { c.failf("bad argument #%d (%s)", i, reason) }

func (c call) typeError(i int, want string) { c.argError(i, want+" expected, got "+typeName(c.arg(i))) }

func (c call) anyArg(i int) value {
	if i > len(c.args) {
		c.argError(i, "value expected")
	}
	return c.arg(i)
}

func (c call) tableArg(i int) *table {
	t, ok := c.arg(i).(*table)
	if !ok {
		c.typeError(i, "table")
	}
	return t
}

func (c call) stringArg(i int) string {
	text, ok := toString(c.arg(i))
	if !ok {
		c.typeError(i, "string")
	}
	return text
}

func (c call) optionalStringArg(i int, fallback string) string {
	if c.arg(i) == nil {
		return fallback
	}
	return c.stringArg(i)
}

func (c call) numberArg(i int) float64 {
	n, ok := toNumber(c.arg(i))
	if !ok {
		c.typeError(i, "number")
	}
	return n
}

// intArg returns an integer argument, clamped so that sums of such arguments cannot overflow.
func (c call) intArg(i int) int {
	return int(max(math.MinInt/4, min(math.MaxInt/4, truncate(c.numberArg(i)))))
}

func (c call) optionalIntArg(i, fallback int) int {
	if c.arg(i) == nil {
		return fallback
	}
	return c.intArg(i)
}
