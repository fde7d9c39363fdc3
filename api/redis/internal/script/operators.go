package script

import (
	"math"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// operators returns the functions that rewritten code calls.
func operators() map[string]function {
	return map[string]function{
		"(set)":    assignField,
		"(concat)": concatenate,
		"(modulo)": arithmetic("__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }),
		"(values)": func(_ *run, l *lua.LState) int { return l.GetTop() },
		"(number)": func(_ *run, l *lua.LState) int {
			n, ok := toNumber(l.Get(1))
			if !ok {
				l.RaiseError("'for' initial value, limit and step must be numbers")
			}
			return push(l, lua.LNumber(n))
		},
		"(closure)": func(r *run, l *lua.LState) int {
			r.allocate(2+len(l.CheckFunction(1).Upvalues), upvalueBytes)
			return 1
		},
		"(table)": func(r *run, l *lua.LState) int {
			r.allocate(1, literalTableBytes+l.CheckInt(2)*elementBytes)
			return push(l, l.Get(1))
		},
		"(elements)": func(r *run, l *lua.LState) int {
			r.allocate(l.GetTop(), elementBytes)
			return l.GetTop()
		},
		"(key)": func(r *run, l *lua.LState) int {
			r.allocateKey(new(lua.LTable), l.Get(1))
			return 1
		},
	}
}

// stringArithmetic returns the metamethods that coerce strings to numbers. gopher-lua's own coercion would read "010" as
// octal.
func stringArithmetic() map[string]function {
	methods := map[string]function{"__unm": func(_ *run, l *lua.LState) int { return push(l, lua.LNumber(-numberArg(l, 1))) }}
	for event, operation := range map[string]func(a, b float64) float64{
		"__add": func(a, b float64) float64 { return a + b },
		"__sub": func(a, b float64) float64 { return a - b },
		"__mul": func(a, b float64) float64 { return a * b },
		"__div": func(a, b float64) float64 { return a / b },
		"__pow": math.Pow,
	} {
		methods[event] = arithmetic(event, operation)
	}
	return methods
}

func arithmetic(event string, operation func(a, b float64) float64) function {
	return func(_ *run, l *lua.LState) int {
		a, isNumberA := toNumber(l.Get(1))
		b, isNumberB := toNumber(l.Get(2))
		if isNumberA && isNumberB {
			return push(l, lua.LNumber(operation(a, b)))
		}

		culprit := l.Get(1)
		if isNumberA {
			culprit = l.Get(2)
		}
		return push(l, callMetamethod(l, event, l.Get(1), l.Get(2), "perform arithmetic on a "+culprit.Type().String()))
	}
}

// callMetamethod applies a binary operator to operands that cannot be coerced, or fails with the attempted action.
func callMetamethod(l *lua.LState, event string, a, b lua.LValue, action string) lua.LValue {
	for _, operand := range []lua.LValue{a, b} {
		if method := l.GetMetaField(operand, event); method != lua.LNil && operand.Type() == lua.LTTable {
			return callForValue(l, method, a, b)
		}
	}
	l.RaiseError("attempt to %s value", action)
	return nil
}

// concatenate implements a chain of "..", which associates to the right.
func concatenate(r *run, l *lua.LState) int {
	operands := arguments(l)
	for len(operands) > 1 {
		// Join the longest suffix of strings and numbers.
		var parts []string
		for _, operand := range slices.Backward(operands) {
			text, ok := toString(operand)
			if !ok {
				break
			}
			r.allocate(len(text), 1)
			parts = append(parts, text)
		}
		if len(parts) > 1 {
			slices.Reverse(parts)
			operands = append(operands[:len(operands)-len(parts)], lua.LString(strings.Join(parts, "")))
			continue
		}

		last := len(operands) - 1
		action := "concatenate a " + operands[last-len(parts)].Type().String()
		operands = append(operands[:last-1], callMetamethod(l, "__concat", operands[last-1], operands[last], action))
	}
	return push(l, operands[0])
}

// assignField implements "object[key] = value".
func assignField(r *run, l *lua.LState) int {
	object, key, value := l.Get(1), l.Get(2), l.Get(3)
	for range lua.MaxTableGetLoop {
		table, isTable := object.(*lua.LTable)
		handler := l.GetMetaField(object, "__newindex")

		switch {
		case isTable && (handler == lua.LNil || table.RawGet(key) != lua.LNil):
			r.rawSet(l, table, key, value)
			return 0
		case handler == lua.LNil:
			l.RaiseError("attempt to index a %s value", object.Type())
		case handler.Type() == lua.LTFunction:
			callForValue(l, handler, object, key, value)
			return 0
		}
		object = handler
	}
	l.RaiseError("loop in settable")
	return 0
}

func (r *run) rawSet(l *lua.LState, table *lua.LTable, key, value lua.LValue) {
	if table.RawGet(key) == lua.LNil {
		if value == lua.LNil && key != lua.LNil {
			return
		}
		r.allocateKey(table, key)
	}
	l.RawSet(table, key, value)
}

// allocateKey charges for a new key of a table. gopher-lua stores every integer key below lua.MaxArrayIndex in an array,
// which it extends up to that key.
func (r *run) allocateKey(table *lua.LTable, key lua.LValue) {
	n, _ := key.(lua.LNumber)
	if n >= 1 && n < lua.LNumber(lua.MaxArrayIndex) && n == lua.LNumber(int(n)) {
		r.allocate(int(n)-table.Len(), elementBytes)
	} else {
		r.allocate(1, entryBytes)
	}
}

// newTable returns an empty table. It asks for a capacity of one, because the default is 32.
func (r *run) newTable() *lua.LTable {
	r.allocate(1, tableBytes)
	return r.states[0].CreateTable(1, 1)
}
