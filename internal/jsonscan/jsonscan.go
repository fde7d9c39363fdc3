// Package jsonscan splits JSON text into its parts without decoding, copying or validating it.
//
// Index entries and documents are derived with it and then stored, and a later write must derive the same entries in
// order to delete them. Its results are therefore part of the format on disk, also for input that is not valid JSON.
package jsonscan

import (
	"bytes"
	"encoding/json/jsontext"
)

// Cut splits off the first value or field name in b, with any white space around it, and drops the delimiter that
// follows it. If that delimiter closes the enclosing object or array, rest is nil.
func Cut(b []byte) (value, rest []byte) {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			i = closingQuote(b, i)
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return b[:i:i], nil
			}
			depth--
		case ',', ':':
			if depth == 0 {
				return b[:i:i], b[i+1:]
			}
		}
	}
	return b, nil
}

// ScalarLength returns the length of the string, number or literal with which b begins, including any quotes. b must not
// be empty.
func ScalarLength(b []byte) int {
	if b[0] == '"' {
		return min(closingQuote(b, 0)+1, len(b))
	}
	for i, c := range b {
		if c <= ' ' || c == ',' || c == '}' || c == ']' {
			return i
		}
	}
	return len(b)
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

// Unquote returns the text of a JSON string, and any other value unchanged.
//
// A string without a backslash is not checked, and its text aliases value. Any other is decoded as encoding/json does it:
// invalid UTF-8 and lone surrogates become U+FFFD, and the result is nil if the string is malformed.
func Unquote(value []byte) []byte {
	if len(value) < 2 || value[0] != '"' {
		return value
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1]
	}

	// AppendUnquote also returns an error if it has only replaced characters.
	text, err := jsontext.AppendUnquote(nil, value)
	if err != nil && !jsontext.Value(value).IsValid(jsontext.AllowInvalidUTF8(true)) {
		return nil
	}
	return text
}
