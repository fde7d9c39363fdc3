package script

import "strings"

// A matcher searches a string for a Lua pattern by backtracking. It charges a step for every comparison.
type matcher struct {
	*run
	subject, pattern string
	isPlain          bool // the pattern has no special characters
	ignoresAnchor    bool // a leading ^ is an ordinary character, as in gmatch

	start, end int // the latest match
	captures   []capture
}

type capture struct{ start, end int }

const (
	maxCaptures = 32 // as in Lua

	// Special values of capture.end.
	captureOpen     = -1
	capturePosition = -2
)

func newMatcher(c call) *matcher {
	return &matcher{run: c.run, subject: c.stringArg(1), pattern: c.stringArg(2)}
}

// search finds the first match that begins at the offset from, or later.
func (m *matcher) search(from int) bool {
	pattern := m.pattern
	last := len(m.subject)
	if strings.HasPrefix(pattern, "^") && !m.isPlain && !m.ignoresAnchor {
		pattern = pattern[1:]
		last = min(last, from)
	}

	for m.start = from; m.start <= last; m.start++ {
		m.captures = m.captures[:0]
		if m.isPlain && m.hasText(m.start, pattern) {
			m.end = m.start + len(pattern)
			return true
		}
		if !m.isPlain && m.match(m.start, pattern, 0) {
			return true
		}
	}
	return false
}

func (m *matcher) hasText(at int, text string) bool {
	m.step(1 + len(text)/bytesPerStep)
	return strings.HasPrefix(m.subject[at:], text)
}

// values returns the captures of the latest match, or the whole match if the pattern has none.
func (m *matcher) values() (values []value) {
	for _, c := range m.captures {
		switch c.end {
		case captureOpen:
			m.failf("unfinished capture")
		case capturePosition:
			values = append(values, float64(c.start+1))
		default:
			values = append(values, m.subject[c.start:c.end])
		}
	}
	if values == nil {
		return list(m.subject[m.start:m.end])
	}
	return values
}

// match reports whether the pattern matches at the given offset, and sets m.end if so.
func (m *matcher) match(at int, pattern string, depth int) bool {
	if depth > maxNesting {
		m.failf("pattern too complex")
	}

	for at >= 0 {
		m.step(1)
		switch {
		case pattern == "" || pattern == "$":
			m.end = at
			return pattern == "" || at == len(m.subject)
		case pattern[0] == '(':
			return m.openCapture(at, pattern[1:], depth+1)
		case pattern[0] == ')':
			return m.closeCapture(at, pattern[1:], depth+1)
		case len(pattern) > 1 && pattern[0] == '%' && strings.Contains("bf0123456789", pattern[1:2]):
			at, pattern = m.matchEscape(at, pattern[1], pattern[2:])
			continue
		}

		class, rest := m.cutClass(pattern)
		if rest != "" && strings.Contains("?*+-", rest[:1]) {
			return m.matchRepetition(at, class, rest[0], rest[1:], depth+1)
		}
		if !m.matchesAt(at, class) {
			return false
		}
		at++
		pattern = rest
	}
	return false
}

func (m *matcher) matchRepetition(at int, class string, quantifier byte, rest string, depth int) bool {
	if quantifier == '-' {
		for !m.match(at, rest, depth) {
			if !m.matchesAt(at, class) {
				return false
			}
			at++
		}
		return true
	}

	// The other quantifiers try the longest repetition first.
	end := at
	for (quantifier != '?' || end == at) && m.matchesAt(end, class) {
		end++
	}
	if quantifier == '+' {
		at++
	}
	for ; end >= at; end-- {
		if m.match(end, rest, depth) {
			return true
		}
	}
	return false
}

func (m *matcher) openCapture(at int, rest string, depth int) bool {
	count := len(m.captures)
	if count == maxCaptures {
		m.failf("too many captures")
	}

	opened := capture{start: at, end: captureOpen}
	rest, isPosition := strings.CutPrefix(rest, ")")
	if isPosition {
		opened.end = capturePosition
	}
	m.captures = append(m.captures, opened)
	if m.match(at, rest, depth) {
		return true
	}
	m.captures = m.captures[:count]
	return false
}

func (m *matcher) closeCapture(at int, rest string, depth int) bool {
	i := len(m.captures) - 1
	for i >= 0 && m.captures[i].end != captureOpen {
		i--
	}
	if i < 0 {
		m.failf("invalid pattern capture")
	}

	m.captures[i].end = at
	if m.match(at, rest, depth) {
		return true
	}
	m.captures[i].end = captureOpen
	return false
}

// matchEscape matches %b, %f or a back reference. It returns the offset after it, or -1, and the rest of the pattern.
func (m *matcher) matchEscape(at int, kind byte, pattern string) (next int, rest string) {
	switch kind {
	case 'b':
		if len(pattern) < 2 {
			m.failf("unbalanced pattern")
		}
		return m.matchBalanced(at, pattern[0], pattern[1]), pattern[2:]
	case 'f':
		if !strings.HasPrefix(pattern, "[") {
			m.failf("missing '[' after '%s' in pattern", "%f")
		}
		set, rest := m.cutClass(pattern)
		if isInSet(set, m.byteOrZero(at-1)) || !isInSet(set, m.byteOrZero(at)) {
			return -1, rest
		}
		return at, rest
	}

	i := int(kind) - '1'
	if i < 0 || i >= len(m.captures) || m.captures[i].end == captureOpen {
		m.failf("invalid capture index")
	}
	c := m.captures[i]
	if c.end == capturePosition || !m.hasText(at, m.subject[c.start:c.end]) {
		return -1, pattern
	}
	return at + c.end - c.start, pattern
}

func (m *matcher) byteOrZero(at int) byte {
	if at < 0 || at >= len(m.subject) {
		return 0
	}
	return m.subject[at]
}

func (m *matcher) matchBalanced(at int, opening, closing byte) int {
	if at == len(m.subject) || m.subject[at] != opening {
		return -1
	}

	open := 1
	for at++; at < len(m.subject); at++ {
		m.step(1)
		switch m.subject[at] {
		case closing:
			open--
		case opening:
			open++
		}
		if open == 0 {
			return at + 1
		}
	}
	return -1
}

// cutClass splits a pattern after its first item that matches a single byte, such as x, %d or [a-z].
func (m *matcher) cutClass(pattern string) (class, rest string) {
	end := 1
	switch pattern[0] {
	case '%':
		end = 2
	case '[':
		// The first member of a set may be a closing bracket.
		end = len(pattern) - len(strings.TrimPrefix(pattern[1:], "^"))
		for first := end; end < len(pattern) && (end == first || pattern[end] != ']'); end++ {
			if pattern[end] == '%' {
				end++
			}
		}
		end++
		m.step(end / 8)
	}

	if end > len(pattern) {
		m.failf("malformed pattern (ends with '%s' or lacks ']')", "%")
	}
	return pattern[:end], pattern[end:]
}

func (m *matcher) matchesAt(at int, class string) bool {
	m.step(1 + len(class)/8)
	switch {
	case at >= len(m.subject):
		return false
	case class[0] == '%':
		return isInClass(class[1], m.subject[at])
	case class[0] == '[':
		return isInSet(class, m.subject[at])
	}
	return class == "." || class[0] == m.subject[at]
}

// isInSet reports whether c belongs to a set, which includes its brackets.
func isInSet(set string, c byte) bool {
	members, isComplement := strings.CutPrefix(set[1:len(set)-1], "^")
	found := false
	for members != "" && !found {
		switch {
		case members[0] == '%' && len(members) > 1:
			found = isInClass(members[1], c)
			members = members[2:]
		case len(members) > 2 && members[1] == '-':
			found = members[0] <= c && c <= members[2]
			members = members[3:]
		default:
			found = members[0] == c
			members = members[1:]
		}
	}
	return found != isComplement
}

// classRanges has the first and last byte of each range in a class, indexed by the class's lowercase letter.
var classRanges = [256]string{
	'a': "azAZ", 'c': "\x00\x1f\x7f\x7f", 'd': "09", 'l': "az", 'p': "!/:@[`{~",
	's': "\t\r  ", 'u': "AZ", 'w': "09azAZ", 'x': "09afAF", 'z': "\x00\x00",
}

// isInClass reports whether c matches the letter or other byte that follows a %. An uppercase letter is the complement
// of its lowercase form.
func isInClass(name, c byte) bool {
	lower := name | ('a' - 'A')
	ranges := classRanges[lower]
	if ranges == "" {
		return name == c
	}

	for ; ranges != ""; ranges = ranges[2:] {
		if ranges[0] <= c && c <= ranges[1] {
			return name == lower
		}
	}
	return name != lower
}
