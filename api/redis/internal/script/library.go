package script

import (
	"math"
	"math/rand/v2"
	"sort"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// buildEnvironment creates the global variables of scripts. It lists what it takes from gopher-lua's libraries, so that
// nothing that reaches files, the process or shared state is included by default.
func (e *Engine) buildEnvironment() {
	stock := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer stock.Close()
	lua.OpenBase(stock)
	lua.OpenMath(stock)

	globals := functionTable(baseLibrary())
	for name := range strings.FieldsSeq("_VERSION assert ipairs next pairs rawequal rawget select") {
		globals.RawSetString(name, stock.GetGlobal(name))
	}

	stringLib := functionTable(stringLibrary())
	jsonLib := functionTable(map[string]function{"encode": jsonEncode, "decode": jsonDecode})
	jsonLib.RawSetString("null", e.jsonNull)
	for name, library := range map[string]*lua.LTable{
		"_G": globals, "string": stringLib, "table": functionTable(tableLibrary()), "math": mathLibrary(stock),
		"cjson": jsonLib, "redis": redisLibrary(),
	} {
		globals.RawSetString(name, &lua.LUserData{Metatable: readOnlyMetatable(library)})
	}
	globals.Metatable = functionTable(map[string]function{"__index": lookUpRunGlobal})

	e.env = functionTable(operators())
	e.env.Metatable = readOnlyMetatable(globals)
	e.stringMetatable = functionTable(stringArithmetic())
	e.stringMetatable.RawSetString("__index", stringLib)
}

func functionTable(functions map[string]function) *lua.LTable {
	table := &lua.LTable{Metatable: lua.LNil}
	for name, f := range functions {
		table.RawSetString(name, newFunction(f))
	}
	return table
}

func readOnlyMetatable(fields *lua.LTable) *lua.LTable {
	metatable := functionTable(map[string]function{"__newindex": func(_ *run, l *lua.LState) int {
		l.RaiseError("Attempt to modify a readonly table")
		return 0
	}})
	metatable.RawSetString("__index", fields)
	return metatable
}

// lookUpRunGlobal returns a global variable that differs between runs.
func lookUpRunGlobal(r *run, l *lua.LState) int {
	switch l.Get(2) {
	case lua.LString("KEYS"):
		return push(l, r.keys)
	case lua.LString("ARGV"):
		return push(l, r.args)
	}
	l.RaiseError("Script attempted to access nonexistent global variable '%.100s'", describe(l.Get(2)))
	return 0
}

func baseLibrary() map[string]function {
	return map[string]function{
		"pcall": pcall, "xpcall": xpcall, "error": raiseError, "tonumber": baseToNumber, "unpack": unpack,
		"type": func(r *run, l *lua.LState) int {
			value := l.CheckAny(1)
			if value.Type() == lua.LTUserData && value != r.engine.jsonNull { // a library
				return push(l, lua.LString("table"))
			}
			return push(l, lua.LString(value.Type().String()))
		},
		"tostring": func(r *run, l *lua.LState) int {
			if method := l.GetMetaField(l.CheckAny(1), "__tostring"); method != lua.LNil {
				return push(l, callForValue(l, method, l.Get(1)))
			}
			r.allocate(1, 32)
			return push(l, lua.LString(describe(l.Get(1))))
		},
		"rawset": func(r *run, l *lua.LState) int {
			r.rawSet(l, l.CheckTable(1), l.CheckAny(2), l.CheckAny(3))
			return push(l, l.Get(1))
		},
		"getmetatable": func(_ *run, l *lua.LState) int {
			if l.CheckAny(1).Type() != lua.LTTable { // the metatables of strings and libraries are shared
				return push(l, lua.LNil)
			}
			return push(l, l.GetMetatable(l.Get(1)))
		},
		"setmetatable": func(_ *run, l *lua.LState) int {
			if l.GetMetaField(l.CheckTable(1), "__metatable") != lua.LNil {
				l.RaiseError("cannot change a protected metatable")
			}
			l.SetMetatable(l.Get(1), l.CheckAny(2))
			return push(l, l.Get(1))
		},
	}
}

// tryCall is protectedCall for scripts. It does not catch the error of an exceeded limit.
func (r *run) tryCall(l *lua.LState, function lua.LValue, args ...lua.LValue) (results []lua.LValue, raised lua.LValue) {
	if r.depth > maxPcallDepth {
		l.RaiseError("pcall is nested more than %d levels deep", maxPcallDepth)
	}
	if r.depth == len(r.states) {
		r.allocate(1, stateBytes)
	}

	results, raised = r.protectedCall(function, args)
	if r.exceeded != nil {
		r.abort(r.exceeded)
	}
	if raised != nil {
		const unwindSteps = 1000
		r.step(unwindSteps)
		r.allocate(len(describe(raised)), 1) // the interpreter's messages may quote a long key
	}
	return results, raised
}

func pcall(r *run, l *lua.LState) int {
	results, raised := r.tryCall(l, l.CheckAny(1), arguments(l)[1:]...)
	if raised == nil {
		return push(l, lua.LTrue) + push(l, results...)
	}
	if message, isReply := stringField(raised, "err"); isReply { // as in Redis 7
		raised = lua.LString(message)
	}
	return push(l, lua.LFalse, raised)
}

func xpcall(r *run, l *lua.LState) int {
	results, raised := r.tryCall(l, l.CheckAny(1))
	if raised == nil {
		return push(l, lua.LTrue) + push(l, results...)
	}
	return push(l, lua.LFalse, callForValue(l, l.CheckAny(2), raised))
}

func raiseError(_ *run, l *lua.LState) int {
	value := l.Get(1)
	level := optionalIntArg(l, 2, 1)
	if text, ok := toString(value); ok && level > 0 {
		l.Error(lua.LString(text), level+1) // gopher-lua counts this function as a level
	}
	l.Error(value, 0)
	return 0
}

func baseToNumber(_ *run, l *lua.LState) int {
	n, ok := toNumber(l.CheckAny(1))
	if base := optionalIntArg(l, 2, 10); base != 10 {
		if base < 2 || base > 36 {
			l.ArgError(2, "base out of range")
		}
		digits := strings.Trim(stringArg(l, 1), whitespace)
		if base == 16 {
			digits = strings.TrimPrefix(digits, "0x")
		}
		integer, err := strconv.ParseUint(digits, base, 64)
		n, ok = float64(integer), err == nil
	}

	if !ok {
		return push(l, lua.LNil)
	}
	return push(l, lua.LNumber(n))
}

func unpack(_ *run, l *lua.LState) int {
	table := l.CheckTable(1)
	first, last := optionalIntArg(l, 2, 1), optionalIntArg(l, 3, table.Len())
	for i := first; i <= last; i++ {
		l.Push(table.RawGet(lua.LNumber(i))) // fails at maxStackValues
	}
	return max(0, last-first+1)
}

func tableLibrary() map[string]function {
	length := func(_ *run, l *lua.LState) int { return push(l, lua.LNumber(l.CheckTable(1).Len())) }
	return map[string]function{"concat": tableConcat, "insert": tableInsert, "remove": tableRemove, "sort": tableSort, "getn": length, "maxn": length}
}

func tableConcat(r *run, l *lua.LState) int {
	table := l.CheckTable(1)
	separator := ""
	if l.Get(2) != lua.LNil {
		separator = stringArg(l, 2)
	}

	out := buffer{run: r}
	last := optionalIntArg(l, 4, table.Len())
	for i := optionalIntArg(l, 3, 1); i <= last; i++ {
		text, ok := toString(table.RawGet(lua.LNumber(i)))
		if !ok {
			l.RaiseError("invalid value (at index %d) in table for 'concat'", i)
		}
		out.write(text)
		if i < last {
			out.write(separator)
		}
	}
	return push(l, lua.LString(out.data))
}

func tableInsert(r *run, l *lua.LState) int {
	table := l.CheckTable(1)
	end := table.Len() + 1
	position := end
	if l.GetTop() == 3 {
		position = intArg(l, 2)
	} else if l.GetTop() != 2 {
		l.RaiseError("wrong number of arguments to 'insert'")
	}

	for i := end; i > position; i-- {
		r.step(1)
		r.rawSet(l, table, lua.LNumber(i), table.RawGet(lua.LNumber(i-1)))
	}
	r.rawSet(l, table, lua.LNumber(position), l.Get(-1))
	return 0
}

func tableRemove(r *run, l *lua.LState) int {
	table := l.CheckTable(1)
	length := table.Len()
	position := optionalIntArg(l, 2, length)
	if position < 1 || position > length {
		return 0
	}
	r.step((length - position) / 16)
	return push(l, table.Remove(position))
}

func tableSort(r *run, l *lua.LState) int {
	table := l.CheckTable(1)
	less := l.Get(2)
	r.allocate(table.Len(), 16)
	values := make([]lua.LValue, table.Len())
	for i := range values {
		values[i] = table.RawGetInt(i + 1)
	}

	sort.Slice(values, func(i, j int) bool {
		r.step(2)
		if less == lua.LNil {
			return l.LessThan(values[i], values[j])
		}
		return lua.LVAsBool(callForValue(l, less, values[i], values[j]))
	})

	for i, value := range values {
		r.rawSet(l, table, lua.LNumber(i+1), value)
	}
	return 0
}

// mathLibrary returns gopher-lua's math functions with Lua's coercion of arguments, and a generator for each run.
func mathLibrary(stock *lua.LState) *lua.LTable {
	functions := map[string]function{"random": mathRandom, "randomseed": func(r *run, l *lua.LState) int {
		r.random = rand.New(rand.NewPCG(math.Float64bits(numberArg(l, 1)), 0))
		return 0
	}}
	for name := range strings.FieldsSeq("abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp ldexp log log10 max min modf pow rad sin sinh sqrt tan tanh") {
		original, _ := stock.GetField(stock.GetGlobal("math"), name).(*lua.LFunction)
		functions[name] = func(_ *run, l *lua.LState) int {
			for i := 1; i <= l.GetTop(); i++ {
				l.Replace(i, lua.LNumber(numberArg(l, i)))
			}
			return original.GFunction(l)
		}
	}
	functions["mod"] = functions["fmod"]

	library := functionTable(functions)
	library.RawSetString("pi", lua.LNumber(math.Pi))
	library.RawSetString("huge", lua.LNumber(math.Inf(1)))
	return library
}

func mathRandom(r *run, l *lua.LState) int {
	if r.random == nil {
		r.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	if l.GetTop() == 0 {
		return push(l, lua.LNumber(r.random.Float64()))
	}

	low, high := 1, intArg(l, 1)
	if l.GetTop() > 1 {
		low, high = high, intArg(l, 2)
	}
	if low > high {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return push(l, lua.LNumber(low+r.random.IntN(high-low+1)))
}
