package script

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// stringLibrary returns the table "string". gopher-lua's version is unbounded, and corrupts text that is not UTF-8.
func stringLibrary() map[string]function {
	return map[string]function{
		"byte": stringByte, "char": stringChar, "format": stringFormat, "rep": stringRep,
		"find": stringFind, "match": stringMatch, "gmatch": stringGmatch, "gsub": stringGsub,
		"len":     func(_ *run, l *lua.LState) int { return push(l, lua.LNumber(len(stringArg(l, 1)))) },
		"sub":     func(_ *run, l *lua.LState) int { return push(l, lua.LString(substring(l, intArg(l, 2), -1))) },
		"reverse": editCopy(slices.Reverse[[]byte]),
		"lower":   editCopy(func(data []byte) { switchCase(data, 'A') }),
		"upper":   editCopy(func(data []byte) { switchCase(data, 'a') }),
	}
}

// editCopy returns a function that applies edit to a copy of its argument.
func editCopy(edit func([]byte)) function {
	return func(r *run, l *lua.LState) int {
		r.allocate(len(stringArg(l, 1)), 2)
		data := []byte(stringArg(l, 1))
		edit(data)
		return push(l, lua.LString(data))
	}
}

// switchCase changes the case of the ASCII letters in the alphabet that begins with first.
func switchCase(data []byte, first byte) {
	for i, c := range data {
		if c-first < 26 {
			data[i] ^= 'a' - 'A'
		}
	}
}

// fromStart resolves a position that may count from the end of text.
func fromStart(position int, text string) int {
	if position < 0 {
		return max(0, position+len(text)+1)
	}
	return position
}

// substring returns argument 1 from the position first to that in argument 3, or else to defaultLast.
func substring(l *lua.LState, first, defaultLast int) string {
	text := stringArg(l, 1)
	end := min(len(text), fromStart(optionalIntArg(l, 3, defaultLast), text))
	start := max(0, fromStart(first, text)-1)
	return text[min(start, end):end]
}

func stringByte(_ *run, l *lua.LState) int {
	first := optionalIntArg(l, 2, 1)
	text := substring(l, first, first)
	for i := range len(text) {
		l.Push(lua.LNumber(text[i]))
	}
	return len(text)
}

func stringChar(r *run, l *lua.LState) int {
	r.allocate(l.GetTop(), 1)
	data := make([]byte, l.GetTop())
	for i := range data {
		code := intArg(l, i+1)
		if code < 0 || code > math.MaxUint8 {
			l.ArgError(i+1, "invalid value")
		}
		data[i] = byte(code)
	}
	return push(l, lua.LString(data))
}

func stringRep(r *run, l *lua.LState) int {
	text := stringArg(l, 1)
	count := max(0, intArg(l, 2))
	r.allocate(count, len(text))
	return push(l, lua.LString(strings.Repeat(text, count)))
}

// formatDirective captures the flags, width, precision and verb. As in Lua, width and precision have at most two digits.
var formatDirective = regexp.MustCompile(`^%([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?([cdiouxXeEfgGqs%])`)

func stringFormat(r *run, l *lua.LState) int {
	out := buffer{run: r}
	format := stringArg(l, 1)
	for arg := 2; ; {
		literal, _, found := strings.Cut(format, "%")
		out.write(literal)
		if !found {
			return push(l, lua.LString(out.data))
		}

		const directiveSteps = 30
		r.step(directiveSteps)
		directive := formatDirective.FindStringSubmatch(format[len(literal):])
		if directive == nil {
			l.RaiseError("invalid option, width or precision in 'format'")
		}
		format = format[len(literal)+len(directive[0]):]

		switch verb := directive[4]; verb {
		case "%":
			out.write("%")
			continue
		case "q":
			out.writeQuoted(stringArg(l, arg), luaEscape)
		default:
			out.write(formatArgument(l, arg, directive[1], directive[2], directive[3], verb))
		}
		arg++
	}
}

// formatArgument formats an argument as C's printf does.
func formatArgument(l *lua.LState, arg int, flags, width, precision, verb string) string {
	if verb == "s" {
		text := stringArg(l, arg)
		if precision != "" {
			limit, _ := parseNumber("0" + precision[1:])
			text = text[:min(len(text), int(limit))]
		}
		return pad(text, flags, width)
	}

	n := numberArg(l, arg)
	switch {
	case verb == "c":
		return pad(string([]byte{byte(truncate(n))}), flags, width)
	case verb == "d" || verb == "i":
		return fmt.Sprintf("%"+flags+width+precision+"d", truncate(n))
	case strings.Contains("ouxX", verb):
		return fmt.Sprintf("%"+strings.Trim(flags, "+ ")+width+precision+strings.Replace(verb, "u", "d", 1), uint64(truncate(n)))
	case math.IsInf(n, 0) || math.IsNaN(n):
		return pad(formatNumber(n, 0), flags, width)
	case precision == "":
		precision = ".6"
	}
	return fmt.Sprintf("%"+flags+width+precision+verb, n)
}

// pad pads text to a width in bytes, where package fmt would count characters.
func pad(text, flags, width string) string {
	size, _ := parseNumber(width)
	padding := strings.Repeat(" ", max(0, int(size)-len(text)))
	if strings.Contains(flags, "-") {
		return text + padding
	}
	return padding + text
}

// writeQuoted writes text in double quotes. The function escape returns "" for a byte that needs no escaping.
func (b *buffer) writeQuoted(text string, escape func(byte) string) {
	b.write(`"`)
	start := 0
	for i := range len(text) {
		if escaped := escape(text[i]); escaped != "" {
			b.write(text[start:i])
			b.write(escaped)
			start = i + 1
		}
	}
	b.write(text[start:])
	b.write(`"`)
}

func luaEscape(c byte) string {
	switch c {
	case '"', '\\', '\n':
		return `\` + string(c)
	case '\r':
		return `\r`
	case 0:
		return `\000`
	}
	return ""
}

// startArg returns the offset at which find or match begins.
func (m *matcher) startArg() int {
	return min(len(m.subject), max(0, fromStart(optionalIntArg(m.state, 3, 1), m.subject)-1))
}

func stringFind(r *run, l *lua.LState) int {
	m := newMatcher(r, l)
	if l.ToBool(4) {
		m.isPlain = true
	}
	if !m.search(m.startArg()) {
		return push(l, lua.LNil)
	}

	push(l, lua.LNumber(m.start+1), lua.LNumber(m.end))
	if len(m.captures) == 0 {
		return 2
	}
	return 2 + push(l, m.values()...)
}

func stringMatch(r *run, l *lua.LState) int {
	m := newMatcher(r, l)
	if !m.search(m.startArg()) {
		return push(l, lua.LNil)
	}
	return push(l, m.values()...)
}

func stringGmatch(r *run, l *lua.LState) int {
	r.allocate(1, tableBytes)
	m := newMatcher(r, l)
	m.ignoresAnchor = true
	from := 0
	return push(l, newFunction(func(_ *run, l *lua.LState) int {
		m.state = l
		if !m.search(from) {
			return 0
		}
		from = max(m.end, m.start+1)
		return push(l, m.values()...)
	}))
}

func stringGsub(r *run, l *lua.LState) int {
	m := newMatcher(r, l)
	l.CheckTypes(3, lua.LTString, lua.LTNumber, lua.LTTable, lua.LTFunction)
	limit := optionalIntArg(l, 4, math.MaxInt)
	if strings.HasPrefix(m.pattern, "^") {
		limit = min(limit, 1)
	}

	out := buffer{run: r}
	count := 0
	copied := 0
	for from := 0; count < limit && m.search(from); count++ {
		out.write(m.subject[copied:m.start])
		m.writeReplacement(&out, l.Get(3))
		copied = m.end
		from = max(m.end, m.start+1)
	}
	out.write(m.subject[copied:])
	return push(l, lua.LString(out.data), lua.LNumber(count))
}

// writeReplacement writes what gsub substitutes for the current match.
func (m *matcher) writeReplacement(out *buffer, replacement lua.LValue) {
	var value lua.LValue
	switch replacement.Type() {
	case lua.LTTable:
		value = m.state.GetTable(replacement, m.values()[0])
	case lua.LTFunction:
		value = callForValue(m.state, replacement, m.values()...)
	default:
		m.expand(out, describe(replacement))
		return
	}

	text, ok := toString(value)
	if lua.LVIsFalse(value) {
		text = m.subject[m.start:m.end]
	} else if !ok {
		m.state.RaiseError("invalid replacement value (a %s)", value.Type())
	}
	out.write(text)
}

// expand writes a template in which %0 stands for the match, and %1 to %9 for its captures.
func (m *matcher) expand(out *buffer, template string) {
	values := m.values()
	for {
		literal, rest, _ := strings.Cut(template, "%")
		out.write(literal)

		switch {
		case rest == "":
			return
		case rest[0] == '0':
			out.write(m.subject[m.start:m.end])
		case !isInClass('d', rest[0]):
			out.write(rest[:1])
		case int(rest[0]-'0') > len(values):
			m.state.RaiseError("invalid capture index")
		default:
			out.write(describe(values[rest[0]-'1']))
		}
		template = rest[1:]
	}
}
