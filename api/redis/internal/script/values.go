package script

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// function is a library function. It reads its arguments from the stack, pushes its results, and returns their number.
type function func(r *run, l *lua.LState) int

func newFunction(f function) *lua.LFunction {
	return &lua.LFunction{IsG: true, GFunction: func(l *lua.LState) int {
		r, _ := l.Context().(*run)
		results := f(r, l)
		r.step(1 + l.GetTop())
		return results
	}}
}

func push(l *lua.LState, values ...lua.LValue) int {
	for _, value := range values {
		l.Push(value)
	}
	return len(values)
}

func arguments(l *lua.LState) []lua.LValue {
	values := make([]lua.LValue, l.GetTop())
	for i := range values {
		values[i] = l.Get(i + 1)
	}
	return values
}

// callForValue calls a function and returns its first result.
func callForValue(l *lua.LState, function lua.LValue, args ...lua.LValue) lua.LValue {
	l.Push(function)
	l.Call(push(l, args...), 1)
	defer l.Pop(1)
	return l.Get(-1)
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
	if strings.ContainsAny(text, "xX") && !strings.ContainsAny(text, "pP") {
		text += "p0"
	}
	n, err := strconv.ParseFloat(text, 64)
	if math.IsNaN(n) {
		n = math.Abs(n)
	}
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
func toString(value lua.LValue) (text string, ok bool) {
	if n, isNumber := value.(lua.LNumber); isNumber {
		return formatNumber(float64(n), 14), true
	}
	s, ok := value.(lua.LString)
	return string(s), ok
}

// toNumber applies Lua's coercion of strings to numbers.
func toNumber(value lua.LValue) (n float64, ok bool) {
	if s, isString := value.(lua.LString); isString {
		return parseNumber(string(s))
	}
	number, ok := value.(lua.LNumber)
	return float64(number), ok
}

// describe returns any value as text. Unlike Lua's tostring, it does not call a metamethod.
func describe(value lua.LValue) string {
	if text, ok := toString(value); ok {
		return text
	}
	return fmt.Sprint(value)
}

// stringField returns a field of a value, if the value is a table and the field is a string.
func stringField(value lua.LValue, name string) (text string, ok bool) {
	table, isTable := value.(*lua.LTable)
	if !isTable {
		return "", false
	}
	s, ok := table.RawGetString(name).(lua.LString)
	return string(s), ok
}

func stringArg(l *lua.LState, i int) string {
	text, ok := toString(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTString)
	}
	return text
}

func numberArg(l *lua.LState, i int) float64 {
	n, ok := toNumber(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTNumber)
	}
	return n
}

// intArg returns an integer argument, clamped so that sums of such arguments cannot overflow.
func intArg(l *lua.LState, i int) int {
	return int(max(math.MinInt/4, min(math.MaxInt/4, truncate(numberArg(l, i)))))
}

func optionalIntArg(l *lua.LState, i, fallback int) int {
	if l.Get(i) == lua.LNil {
		return fallback
	}
	return intArg(l, i)
}
