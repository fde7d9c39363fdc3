package indexes

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// KeyString implements kv.KeyString.
func KeyString(s string) string {
	var part strings.Builder
	for i, c := range []byte(s) {
		switch {
		case c <= '%': // so that every byte sorts after the final '!'
			fmt.Fprintf(&part, "%%%02X", c)
		case c == '/': // between its neighbors '.' and '0'
			part.WriteString(".~2")
		case c == '.' && s[i+1:] >= "~": // before the escaped slash
			part.WriteString(".~1")
		default:
			part.WriteByte(c)
		}
	}
	return part.String() + "!/"
}

// KeyNegative implements kv.KeyInt for n < 0.
func KeyNegative(n int64) string { return fmt.Sprintf("-%019d/", n-math.MinInt64) }

// KeyUint implements kv.KeyInt for all other integers.
func KeyUint(n uint64) string { return fmt.Sprintf("%020d/", n) }

// KeyPart is a value as one part of a key, with the function that has encoded it.
type KeyPart struct{ Part, Function string }

// KeyPartsOf returns the key parts that the text of a query's value can stand for.
func KeyPartsOf(text string) []KeyPart {
	parts := []KeyPart{{KeyString(text), "kv.KeyString"}}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return append(parts, KeyPart{KeyUint(n), "kv.KeyInt"})
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n < 0 {
		return append(parts, KeyPart{KeyNegative(n), "kv.KeyInt"})
	}
	return parts
}
