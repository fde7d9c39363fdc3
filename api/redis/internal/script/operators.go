package script

import (
	"math"
	"slices"
	"strings"
)

// maxMetatableChain is the number of tables that __index and __newindex may lead through, as in Lua.
const maxMetatableChain = 100

// An operator computes a value from its operands. A unary one receives its operand twice, as its metamethod does.
type operator func(r *run, a, b value) value

var binaryOperators = map[string]operator{
	"+":  arithmetic("__add", func(a, b float64) float64 { return a + b }),
	"-":  arithmetic("__sub", func(a, b float64) float64 { return a - b }),
	"*":  arithmetic("__mul", func(a, b float64) float64 { return a * b }),
	"/":  arithmetic("__div", func(a, b float64) float64 { return a / b }),
	"%":  arithmetic("__mod", func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }), // the conversion prevents FMA
	"^":  arithmetic("__pow", pow),
	"==": func(r *run, a, b value) value { return r.isEqual(a, b) },
	"~=": func(r *run, a, b value) value { return !r.isEqual(a, b) },
	"<":  func(r *run, a, b value) value { return r.compare(a, b, "__lt") },
	">":  func(r *run, a, b value) value { return r.compare(b, a, "__lt") },
	"<=": func(r *run, a, b value) value { return r.compare(a, b, "__le") },
	">=": func(r *run, a, b value) value { return r.compare(b, a, "__le") },
}

func (r *run) metatable(v value) *table {
	switch v := v.(type) {
	case *table:
		return v.metatable
	case string:
		return r.engine.stringMetatable
	}
	return nil
}

func (r *run) metamethod(v value, event string) value {
	if metatable := r.metatable(v); metatable != nil {
		return metatable.get(event)
	}
	return nil
}

func arithmetic(event string, operation func(a, b float64) float64) operator {
	return func(r *run, a, b value) value {
		x, isNumberA := toNumber(a)
		y, isNumberB := toNumber(b)
		switch {
		case !isNumberA:
			return r.callMetamethod(event, a, b, "perform arithmetic on", a)
		case !isNumberB:
			return r.callMetamethod(event, a, b, "perform arithmetic on", b)
		}
		return operation(x, y)
	}
}

// callMetamethod applies a binary operator to operands that cannot be coerced, or fails with the attempted action.
func (r *run) callMetamethod(event string, a, b value, action string, invalid value) value {
	for _, operand := range list(a, b) {
		if method := r.metamethod(operand, event); method != nil {
			return r.callForValue(method, a, b)
		}
	}
	r.failf("attempt to %s a %s value", action, typeName(invalid))
	return nil
}

// callComparison calls the metamethod of a comparison, which applies only if both operands have the same one.
func (r *run) callComparison(event string, a, b value) (result, found bool) {
	method := r.metamethod(a, event)
	found = method != nil && method == r.metamethod(b, event)
	return found && isTrue(r.callForValue(method, a, b)), found
}

func (r *run) isEqual(a, b value) bool {
	if a == b {
		return true
	}
	result, _ := r.callComparison("__eq", a, b)
	return result
}

// compare implements "a < b" for the event __lt, and "a <= b" for __le.
func (r *run) compare(a, b value, event string) bool {
	orEqual := event == "__le"
	switch x := a.(type) {
	case float64:
		if y, ok := b.(float64); ok {
			return x < y || orEqual && x == y
		}
	case string:
		if y, ok := b.(string); ok {
			return x < y || orEqual && x == y
		}
	}

	if result, found := r.callComparison(event, a, b); found {
		return result
	}
	isGreater, found := r.callComparison("__lt", b, a) // the fallback for __le
	if !found {
		r.failf("attempt to compare %s with %s", typeName(a), typeName(b))
	}
	return !isGreater
}

func lengthOf(r *run, v, _ value) value {
	switch v := v.(type) {
	case string:
		return float64(len(v))
	case *table:
		return float64(v.length())
	}
	r.failf("attempt to get length of a %s value", typeName(v))
	return nil
}

// concatenate implements a chain of "..", which associates to the right. It overwrites operands.
func (r *run) concatenate(operands []value) value {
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
			operands = append(operands[:len(operands)-len(parts)], strings.Join(parts, ""))
			continue
		}

		last := len(operands) - 1
		result := r.callMetamethod("__concat", operands[last-1], operands[last], "concatenate", operands[last-len(parts)])
		operands = append(operands[:last-1], result)
	}
	return operands[0]
}

// index implements "object[key]".
func (r *run) index(object, key value) value {
	object, handler, v := r.findField(object, key, "__index")
	if handler != nil {
		return r.callForValue(handler, object, key)
	}
	return v
}

// assignField implements "object[key] = v".
func (r *run) assignField(object, key, v value) {
	object, handler, _ := r.findField(object, key, "__newindex")
	t, _ := object.(*table) // only tables have this metamethod
	if handler == nil {
		r.rawSet(t, key, v)
		return
	}
	r.checkAssignable(t, key)
	r.invoke(handler, t, key, v)
}

// findField follows the metamethod event from object, until it reaches a table that has the key or lacks the
// metamethod, or an object whose metamethod is a function.
func (r *run) findField(object, key value, event string) (owner value, handler *function, v value) {
	for range maxMetatableChain {
		t, isTable := object.(*table)
		if isTable {
			v = t.get(key)
		}
		if v != nil {
			return object, nil, v
		}

		next := r.metamethod(object, event)
		if next == nil && !isTable {
			r.failf("attempt to index a %s value with key '%.100s'", typeName(object), describe(key))
		}
		if handler, isFunction := next.(*function); isFunction || next == nil {
			return object, handler, nil
		}
		r.step(1)
		object = next
	}
	r.failf("loop in the metamethod %s", event)
	return nil, nil, nil
}
