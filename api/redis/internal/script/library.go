package script

import (
	"errors"
	"maps"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// buildEnvironment creates the global variables of scripts.
func (e *Engine) buildEnvironment() {
	stringLib := newLibrary(stringLibrary())
	jsonLib := newLibrary(map[string]builtin{"encode": jsonEncode, "decode": jsonDecode}, entry{"null", jsonNull{}})
	e.stringMetatable = newLibrary(nil, entry{"__index", stringLib})

	e.globals = newLibrary(baseLibrary(),
		entry{"_VERSION", "Lua 5.1"}, entry{"string", stringLib}, entry{"table", newLibrary(tableLibrary())},
		entry{"math", mathLibrary()}, entry{"cjson", jsonLib}, entry{"redis", redisLibrary()})
	e.globals.put("_G", e.globals)
	e.globals.metatable = newLibrary(map[string]builtin{"__index": lookUpRunGlobal})
}

// newLibrary returns a read-only table.
func newLibrary(functions map[string]builtin, constants ...entry) *table {
	library := &table{positions: map[value]int{}, isReadOnly: true}
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		library.put(name, &function{builtin: functions[name]})
	}
	for _, e := range constants {
		library.put(e.key, e.value)
	}
	return library
}

// lookUpRunGlobal returns a global variable that differs between runs.
func lookUpRunGlobal(c call) []value {
	switch c.arg(2) {
	case "KEYS":
		return list(c.keys)
	case "ARGV":
		return list(c.argv)
	}
	c.failf("Script attempted to access nonexistent global variable '%.100s'", describe(c.arg(2)))
	return nil
}

func baseLibrary() map[string]builtin {
	pairsIterator, ipairsIterator := &function{builtin: baseNext}, &function{builtin: nextElement}
	return map[string]builtin{
		"pcall": pcall, "xpcall": xpcall, "error": raiseError, "tonumber": baseToNumber, "unpack": unpack,
		"next": baseNext, "select": baseSelect, "getmetatable": getMetatable, "setmetatable": setMetatable,

		"type":     func(c call) []value { return list(typeName(c.anyArg(1))) },
		"pairs":    func(c call) []value { return list(pairsIterator, c.tableArg(1), nil) },
		"ipairs":   func(c call) []value { return list(ipairsIterator, c.tableArg(1), 0.0) },
		"rawequal": func(c call) []value { return list(c.anyArg(1) == c.anyArg(2)) },
		"rawget":   func(c call) []value { return list(c.tableArg(1).get(c.anyArg(2))) },
		"rawset": func(c call) []value {
			c.rawSet(c.tableArg(1), c.anyArg(2), c.anyArg(3))
			return c.args[:1]
		},
		"assert": func(c call) []value {
			if !isTrue(c.anyArg(1)) {
				c.failf("%s", c.optionalStringArg(2, "assertion failed!"))
			}
			return c.args
		},
		"tostring": func(c call) []value {
			if method := c.metamethod(c.anyArg(1), "__tostring"); method != nil {
				return list(c.callForValue(method, c.arg(1)))
			}
			c.allocate(1, 32)
			return list(describe(c.arg(1)))
		},
	}
}

func baseNext(c call) []value {
	if key, v := c.next(c.tableArg(1), c.arg(2)); key != nil {
		return list(key, v)
	}
	return list(nil)
}

func nextElement(c call) []value {
	i := c.intArg(2) + 1
	if v := c.tableArg(1).element(i); v != nil {
		return list(float64(i), v)
	}
	return nil
}

func baseSelect(c call) []value {
	if text, _ := c.arg(1).(string); strings.HasPrefix(text, "#") {
		return list(float64(len(c.args) - 1))
	}

	i := c.intArg(1)
	if i < 0 {
		i += len(c.args)
	}
	if i < 1 {
		c.argError(1, "index out of range")
	}
	return c.args[min(i, len(c.args)):]
}

func getMetatable(c call) []value {
	if substitute := c.metamethod(c.anyArg(1), "__metatable"); substitute != nil || c.metatable(c.arg(1)) == nil {
		return list(substitute)
	}
	return list(c.metatable(c.arg(1)))
}

func setMetatable(c call) []value {
	t := c.tableArg(1)
	c.checkWritable(t)
	switch {
	case c.metamethod(t, "__metatable") != nil:
		c.failf("cannot change a protected metatable")
	case c.anyArg(2) == nil:
		t.metatable = nil
	default:
		t.metatable = c.tableArg(2)
	}
	return list(t)
}

func pcall(c call) []value {
	callee := c.anyArg(1)
	results, raised := c.protectedCall(callee, c.args[1:]...)
	if raised == nil {
		return append(list(true), results...)
	}
	if _, isTable := raised.value.(*table); !isTable {
		return list(false, raised.value)
	}

	// Redis 7 replaces an error reply by its message, and returns that field of any other table as a third result.
	message := c.index(raised.value, "err")
	if _, isReply := toString(message); isReply {
		return list(false, message)
	}
	return list(false, raised.value, message)
}

func xpcall(c call) []value {
	handler := c.anyArg(2)
	results, raised := c.protectedCall(c.arg(1))
	if raised == nil {
		return append(list(true), results...)
	}

	results, raised = c.protectedCall(handler, raised.value)
	if raised != nil {
		return list(false, "error in error handling")
	}
	return list(false, nth(results, 0))
}

func raiseError(c call) []value {
	level := c.optionalIntArg(2, 1)
	if text, ok := toString(c.arg(1)); ok && level > 0 {
		c.raise(position(c.callerLine(level)) + text)
	}
	c.raise(c.arg(1))
	return nil
}

func baseToNumber(c call) []value {
	n, ok := toNumber(c.anyArg(1))
	if base := c.optionalIntArg(2, 10); base != 10 {
		if base < 2 || base > 36 {
			c.argError(2, "base out of range")
		}
		n, ok = parseUnsigned(c.stringArg(1), base)
	}

	if !ok {
		return list(nil)
	}
	return list(n)
}

// parseUnsigned parses an integer as C's strtoul does: a negative one wraps around, and an overflow saturates.
func parseUnsigned(text string, base int) (n float64, ok bool) {
	digits, isNegative := strings.CutPrefix(strings.Trim(text, whitespace), "-")
	if !isNegative {
		digits = strings.TrimPrefix(digits, "+")
	}
	if base == 16 && len(digits) > 2 && strings.EqualFold(digits[:2], "0x") {
		digits = digits[2:]
	}

	integer, err := strconv.ParseUint(digits, base, 64)
	if isNegative && err == nil {
		integer = -integer
	}

	// ParseUint reports an overflow before it has seen all digits.
	valid := "0123456789abcdefghijklmnopqrstuvwxyz"[:base]
	return float64(integer), err == nil || errors.Is(err, strconv.ErrRange) && strings.Trim(digits, valid+strings.ToUpper(valid)) == ""
}

func unpack(c call) (values []value) {
	t := c.tableArg(1)
	first, last := c.optionalIntArg(2, 1), c.optionalIntArg(3, t.length())
	c.checkValueCount(max(0, last-first+1))
	for i := first; i <= last; i++ {
		values = append(values, t.element(i))
	}
	return values
}

func tableLibrary() map[string]builtin {
	return map[string]builtin{
		"concat": tableConcat, "insert": tableInsert, "remove": tableRemove, "sort": tableSort, "maxn": tableMaxN,
		"getn": func(c call) []value { return list(float64(c.tableArg(1).length())) },
	}
}

func tableMaxN(c call) []value {
	t := c.tableArg(1)
	highest := 0.0
	for key, _ := c.next(t, nil); key != nil; key, _ = c.next(t, key) {
		n, _ := key.(float64)
		highest = max(highest, n)
	}
	return list(highest)
}

func tableConcat(c call) []value {
	t := c.tableArg(1)
	separator := c.optionalStringArg(2, "")

	out := buffer{run: c.run}
	last := c.optionalIntArg(4, t.length())
	for i := c.optionalIntArg(3, 1); i <= last; i++ {
		text, ok := toString(t.element(i))
		if !ok {
			c.failf("invalid value (at index %d) in table for 'concat'", i)
		}
		out.write(text)
		if i < last {
			out.write(separator)
		}
	}
	return list(string(out.data))
}

func tableInsert(c call) []value {
	t := c.tableArg(1)
	end := t.length() + 1
	index := end
	if len(c.args) == 3 {
		index = c.intArg(2)
	} else if len(c.args) != 2 {
		c.failf("wrong number of arguments to 'insert'")
	}

	for i := end; i > index; i-- {
		c.step(1)
		c.rawSet(t, float64(i), t.element(i-1))
	}
	c.rawSet(t, float64(index), c.arg(len(c.args)))
	return nil
}

func tableRemove(c call) []value {
	t := c.tableArg(1)
	length := t.length()
	index := c.optionalIntArg(2, length)
	if index < 1 || index > length {
		return nil
	}
	removed := t.element(index)

	// Shift the array part at once, because scripts consume queues with table.remove(t, 1).
	if end := min(length, len(t.array)); index < end {
		c.step((end - index) / 16)
		index += copy(t.array[index-1:], t.array[index:end])
	}
	for ; index <= length; index++ {
		c.step(1)
		c.rawSet(t, float64(index), t.element(index+1))
	}
	return list(removed)
}

func tableSort(c call) []value {
	t := c.tableArg(1)
	less, hasOrder := c.arg(2).(*function)
	if !hasOrder && c.arg(2) != nil {
		c.typeError(2, "function")
	}
	c.allocate(t.length(), 16)
	values := make([]value, t.length())
	for i := range values {
		values[i] = t.element(i + 1)
	}

	sort.Slice(values, func(i, j int) bool {
		c.step(2)
		if !hasOrder {
			return c.compare(values[i], values[j], "__lt")
		}
		return isTrue(c.callForValue(less, values[i], values[j]))
	})

	for i, v := range values {
		c.rawSet(t, float64(i+1), v)
	}
	return nil
}
