package indexterm

import (
	"bytes"

	"github.com/hengedb/henge/internal/jsonscan"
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
			name, rest = jsonscan.Cut(rest)
		}
		child, rest = jsonscan.Cut(rest)

		if path[0] == wildcard {
			if !visitPath(child, path[1:], visit) {
				return false
			}
		} else if string(jsonscan.Unquote(bytes.TrimSpace(name))) == path[0] {
			selected = child
		}
	}
	return visitPath(selected, path[1:], visit)
}

// isScalar reports whether a JSON value is a string, a number or a boolean.
func isScalar(value []byte) bool { return value[0] != 'n' && value[0] != '{' && value[0] != '[' }
