package indexterm

import (
	"bytes"
	"encoding/json"
)

// This file finds fields in JSON without decoding or validating it, because every replica does so twice for each write.

// visitPath calls visit with each JSON value at a path, and returns false as soon as visit does. The wildcard selects all
// fields of an object, or all elements of an array. Otherwise the last field with a name counts. value may be any bytes.
func visitPath(value []byte, path []string, visit func(found []byte) bool) bool {
	value = bytes.TrimSpace(value)
	switch {
	case len(value) == 0:
		return true
	case len(path) == 0:
		return visit(value)
	case value[0] != '{' && (value[0] != '[' || path[0] != wildcard):
		return true
	}

	var name, child, selected []byte
	for rest := value[1:]; len(rest) > 0; {
		if value[0] == '{' {
			name, rest = cutValue(rest)
		}
		child, rest = cutValue(rest)

		if path[0] == wildcard {
			if !visitPath(child, path[1:], visit) {
				return false
			}
		} else if string(unquote(bytes.TrimSpace(name))) == path[0] {
			selected = child
		}
	}
	return visitPath(selected, path[1:], visit)
}

// cutValue splits off the first value or field name in b, and drops the delimiter that follows it.
func cutValue(b []byte) (value, rest []byte) {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = closingQuote(b, i)
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return b[:i], nil
			}
			depth--
		case ',', ':':
			if depth == 0 {
				return b[:i], b[i+1:]
			}
		}
	}
	return b, nil
}

// closingQuote returns the position of the quote that closes the one at b[at], or len(b).
func closingQuote(b []byte, at int) int {
	for {
		n := bytes.IndexByte(b[at+1:], '"')
		if n < 0 {
			return len(b)
		}
		at += n + 1

		backslashes := 0
		for b[at-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return at
		}
	}
}

// isScalar reports whether a JSON value is a string, a number or a boolean.
func isScalar(value []byte) bool { return value[0] != 'n' && value[0] != '{' && value[0] != '[' }

// unquote returns the text of a JSON string, and any other value unchanged.
func unquote(value []byte) []byte {
	if len(value) < 2 || value[0] != '"' {
		return value
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1]
	}

	var text string
	_ = json.Unmarshal(value, &text) // invalid JSON matches no query, so its entries do not matter
	return []byte(text)
}
