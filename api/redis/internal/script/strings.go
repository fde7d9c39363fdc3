package script

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
)

// stringLibrary returns the table "string".
func stringLibrary() map[string]builtin {
	return map[string]builtin{
		"byte": stringByte, "char": stringChar, "format": stringFormat, "rep": stringRep,
		"find": stringFind, "match": stringMatch, "gmatch": stringGmatch, "gsub": stringGsub,
		"len":     func(c call) []value { return list(float64(len(c.stringArg(1)))) },
		"sub":     func(c call) []value { return list(substring(c, c.intArg(2), -1)) },
		"reverse": editCopy(slices.Reverse[[]byte]),
		"lower":   editCopy(func(data []byte) { switchCase(data, 'A') }),
		"upper":   editCopy(func(data []byte) { switchCase(data, 'a') }),
	}
}

// editCopy returns a function that applies edit to a copy of its argument.
func editCopy(edit func([]byte)) builtin {
	return func(c call) []value {
		c.allocate(len(c.stringArg(1)), 2)
		data := []byte(c.stringArg(1))
		edit(data)
		return list(string(data))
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
func substring(c call, first, defaultLast int) string {
	text := c.stringArg(1)
	end := min(len(text), fromStart(c.optionalIntArg(3, defaultLast), text))
	start := max(0, fromStart(first, text)-1)
	return text[min(start, end):end]
}

func stringByte(c call) (codes []value) {
	first := c.optionalIntArg(2, 1)
	text := substring(c, first, first)
	c.checkValueCount(len(text))
	for i := range len(text) {
		codes = append(codes, float64(text[i]))
	}
	return codes
}

func stringChar(c call) []value {
	c.allocate(len(c.args), 1)
	data := make([]byte, len(c.args))
	for i := range data {
		code := c.intArg(i + 1)
		if code < 0 || code > math.MaxUint8 {
			c.argError(i+1, "invalid value")
		}
		data[i] = byte(code)
	}
	return list(string(data))
}

func stringRep(c call) []value {
	text := c.stringArg(1)
	count := max(0, c.intArg(2))
	c.allocate(count, len(text))
	return list(strings.Repeat(text, count))
}

// formatDirective captures the flags, width, precision and verb. As in Lua, width and precision have at most two digits.
var formatDirective = regexp.MustCompile(`^%([-+ #0]{0,5})(\d{0,2})(\.\d{0,2})?([cdiouxXeEfgGqs%])`)

func stringFormat(c call) []value {
	out := buffer{run: c.run}
	format := c.stringArg(1)
	for arg := 2; ; {
		literal, _, found := strings.Cut(format, "%")
		out.write(literal)
		if !found {
			return list(string(out.data))
		}

		const directiveSteps = 30
		c.step(directiveSteps)
		directive := formatDirective.FindStringSubmatch(format[len(literal):])
		if directive == nil {
			c.failf("invalid option, width or precision in 'format'")
		}
		format = format[len(literal)+len(directive[0]):]

		switch verb := directive[4]; verb {
		case "%":
			out.write("%")
			continue
		case "q":
			out.writeQuoted(c.stringArg(arg), luaEscape)
		default:
			out.write(formatArgument(c, arg, directive[1], directive[2], directive[3], verb))
		}
		arg++
	}
}

// formatArgument formats an argument as C's printf does.
func formatArgument(c call, arg int, flags, width, precision, verb string) string {
	if verb == "s" {
		text := c.stringArg(arg)
		if precision != "" {
			limit, _ := parseNumber("0" + precision[1:])
			text = text[:min(len(text), int(limit))]
		}
		return pad(text, flags, width)
	}

	n := c.numberArg(arg)
	switch {
	case verb == "c":
		return pad(string([]byte{byte(truncate(n))}), flags, width)
	case strings.Contains("diouxX", verb):
		return formatInteger(n, flags, width, precision, verb)
	case math.IsInf(n, 0) || math.IsNaN(n):
		text := signPrefix(math.Signbit(n), flags) + formatNumber(math.Abs(n), 0)
		if verb == "E" || verb == "G" {
			text = strings.ToUpper(text)
		}
		return pad(text, flags, width)
	case precision == "":
		precision = ".6"
	}
	return fmt.Sprintf("%"+flags+width+precision+verb, n)
}

// formatInteger adds the sign, prefix and padding itself, because package fmt differs from C in all three.
func formatInteger(n float64, flags, width, precision, verb string) string {
	integer, prefix := uint64(truncate(n)), ""
	if verb == "d" || verb == "i" {
		prefix = signPrefix(truncate(n) < 0, flags)
		integer = min(integer, -integer)
	} else if n >= 1<<63 {
		integer ^= uint64(truncate(n - 1<<63))
	}

	digits := fmt.Sprintf("%"+precision+cmp.Or(strings.Trim(verb, "iu"), "d"), integer)
	switch {
	case !strings.Contains(flags, "#"):
	case verb == "o" && !strings.HasPrefix(digits, "0"):
		prefix = "0"
	case strings.EqualFold(verb, "x") && integer != 0:
		prefix = "0" + verb
	}

	padded := pad(prefix+digits, flags, width)
	if strings.Contains(flags, "0") && !strings.Contains(flags, "-") && precision == "" {
		return prefix + strings.Repeat("0", len(padded)-len(prefix+digits)) + digits
	}
	return padded
}

func signPrefix(isNegative bool, flags string) string {
	switch {
	case isNegative:
		return "-"
	case strings.Contains(flags, "+"):
		return "+"
	case strings.Contains(flags, " "):
		return " "
	}
	return ""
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
func (m *matcher) startArg(c call) int {
	return min(len(m.subject), max(0, fromStart(c.optionalIntArg(3, 1), m.subject)-1))
}

func stringFind(c call) []value {
	m := newMatcher(c)
	c.step(len(m.pattern) / bytesPerStep)
	m.isPlain = isTrue(c.arg(4)) || !strings.ContainsAny(m.pattern, "^$*+?.([%-")
	if !m.search(m.startArg(c)) {
		return list(nil)
	}

	bounds := list(float64(m.start+1), float64(m.end))
	if len(m.captures) == 0 {
		return bounds
	}
	return append(bounds, m.values()...)
}

func stringMatch(c call) []value {
	m := newMatcher(c)
	if !m.search(m.startArg(c)) {
		return list(nil)
	}
	return m.values()
}

func stringGmatch(c call) []value {
	c.allocate(1, matcherBytes)
	m := newMatcher(c)
	m.ignoresAnchor = true
	from := 0
	return list(&function{builtin: func(call) []value {
		if !m.search(from) {
			return nil
		}
		from = max(m.end, m.start+1)
		return m.values()
	}})
}

func stringGsub(c call) []value {
	m := newMatcher(c)
	switch c.arg(3).(type) {
	case nil, bool, jsonNull:
		c.typeError(3, "string, function or table")
	}
	limit := c.optionalIntArg(4, math.MaxInt)
	if strings.HasPrefix(m.pattern, "^") {
		limit = min(limit, 1)
	}

	out := buffer{run: c.run}
	count := 0
	copied := 0
	for from := 0; count < limit && m.search(from); count++ {
		out.write(m.subject[copied:m.start])
		m.writeReplacement(&out, c.arg(3))
		copied = m.end
		from = max(m.end, m.start+1)
	}
	out.write(m.subject[copied:])
	return list(string(out.data), float64(count))
}

// writeReplacement writes what gsub substitutes for the current match.
func (m *matcher) writeReplacement(out *buffer, replacement value) {
	var v value
	switch replacement.(type) {
	case *table:
		v = m.index(replacement, m.values()[0])
	case *function:
		v = m.callForValue(replacement, m.values()...)
	default:
		m.expand(out, describe(replacement))
		return
	}

	text, ok := toString(v)
	if !isTrue(v) {
		text = m.subject[m.start:m.end]
	} else if !ok {
		m.failf("invalid replacement value (a %s)", typeName(v))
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
			m.failf("invalid capture index")
		default:
			out.write(describe(values[rest[0]-'1']))
		}
		template = rest[1:]
	}
}
