package resp

import (
	"bytes"
	"fmt"
	"strconv"
)

// Error is an error reply. Its first word is the error code, on which clients depend.
type Error string

func (e Error) Error() string { return string(e) }

// maxDepth limits the nesting of arrays, and with it the stack that Decode uses.
const maxDepth = 10_000

// Decode parses one reply that Encode has written as RESP3. It returns every string as a []byte that aliases b, every
// array as a []any, and every error as an Error.
func Decode(b []byte) (any, error) {
	reply, rest, err := decodeNested(b, 0)
	if err == nil && len(rest) > 0 {
		return nil, fmt.Errorf("%w: %d bytes follow the reply", ErrProtocol, len(rest))
	}
	return reply, err
}

func decodeNested(b []byte, depth int) (reply any, rest []byte, err error) {
	line, rest, found := bytes.Cut(b, []byte("\r\n"))
	if !found || len(line) == 0 || depth > maxDepth {
		return nil, nil, fmt.Errorf("%w: the reply is truncated or nested too deeply", ErrProtocol)
	}

	kind := line[0]
	switch kind {
	case '_':
		return nil, rest, nil
	case '+':
		return Status(line[1:]), rest, nil
	case '-':
		return Error(line[1:]), rest, nil
	case ':':
		n, err := strconv.Atoi(string(line[1:]))
		return n, rest, err
	case '$':
		size, err := parseLength(line, kind, int64(len(rest)-len("\r\n")))
		if err != nil {
			return nil, nil, err
		}
		return rest[:size:size], rest[size+2:], nil
	case '%':
		count, err := parseLength(line, kind, int64(len(rest)))
		if err != nil {
			return nil, nil, err
		}
		elements, rest, err := decodeElements(rest, 2*count, depth)
		return Fields(elements), rest, err
	}

	count, err := parseLength(line, '*', int64(len(rest)))
	if err != nil {
		return nil, nil, err
	}
	return decodeElements(rest, count, depth)
}

func decodeElements(b []byte, count int64, depth int) (elements []any, rest []byte, err error) {
	elements = []any{}
	for range count {
		var element any
		element, b, err = decodeNested(b, depth+1)
		if err != nil {
			return nil, nil, err
		}
		elements = append(elements, element)
	}
	return elements, b, nil
}
