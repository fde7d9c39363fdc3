package resp

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
)

const whitespace = " \t\r\n\v\f"

// splitInline splits an inline command into arguments, with the quoting rules of Redis. The arguments share one
// buffer, and do not refer to line.
func splitInline(line []byte) (args [][]byte, err error) {
	text := make([]byte, 0, len(line))
	for line = bytes.TrimLeft(line, whitespace); len(line) > 0; line = bytes.TrimLeft(line, whitespace) {
		start, end := len(text), bytes.IndexAny(line, " \t\r\"'")
		if end < 0 {
			end = len(line)
		}
		if text, line = append(text, line[:end]...), line[end:]; len(line) > 0 && (line[0] == '"' || line[0] == '\'') {
			if text, line, err = appendUnquoted(text, line); err != nil {
				return nil, err
			}
		}
		args = append(args, text[start:len(text):len(text)])
	}
	return args, nil
}

// appendUnquoted decodes the quoted string at the start of line, which must end its argument. Between double quotes a
// backslash escapes any byte, and between single quotes only the quote.
func appendUnquoted(dst, line []byte) (text, rest []byte, err error) {
	quote, rest := line[0], line[1:]
	for len(rest) > 0 && rest[0] != quote {
		c, size := [1]byte{rest[0]}, 1
		if rest[0] == '\\' && len(rest) > 1 && (quote == '"' || rest[1] == quote) {
			c[0], size = rest[1], 2
			if i := strings.IndexByte("nrtba", rest[1]); i >= 0 {
				c[0] = "\n\r\t\b\a"[i]
			} else if rest[1] == 'x' && len(rest) > 3 {
				n, _ := hex.Decode(c[:], rest[2:4]) // without two hex digits, \x is an x
				size += 2 * n
			}
		}
		dst = append(dst, c[0])
		rest = rest[size:]
	}
	if len(rest) == 0 || len(rest) > 1 && strings.IndexByte(whitespace, rest[1]) < 0 {
		return nil, nil, fmt.Errorf("%w: unbalanced quotes in request", ErrProtocol)
	}
	return dst, rest[1:], nil
}
