package kv

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

// encoding/json decodes a number in an interface into a float64, which rounds 64-bit IDs and times in nanoseconds. We
// restore the digits afterwards instead of decoding with UseNumber, because programs assert the type float64.

// longNumber matches all JSON that has a number with more than the 15 digits that a float64 always preserves.
var longNumber = regexp.MustCompile(`[0-9.]{16}`)

// keepDigits returns updated, which encodes a T, with the stored digits of the numbers that T has only rounded. If there
// are none, the bytes are unchanged.
func keepDigits[T any](stored, updated []byte) []byte {
	if !longNumber.Match(stored) {
		return updated
	}
	unchanged, err := reencode[T](stored)
	if err != nil {
		return updated // a marshaller rejects the stored value, which must not block the update that corrects it
	}
	return restoreDigits(stored, unchanged, updated)
}

// restoreDigits is keepDigits for a part of the value, given its encodings before and after the update.
func restoreDigits(stored, before, after json.RawMessage) json.RawMessage {
	if isNull(after) || bytes.Equal(stored, before) || !longNumber.Match(stored) {
		return after
	}

	if fields, beforeFields, afterFields, areObjects := decodeAll[jsonObject](stored, before, after); areObjects {
		isRestored := false
		for name, content := range fields {
			name = encodedName(name, beforeFields)
			if restored := restoreDigits(content, beforeFields[name], afterFields[name]); !bytes.Equal(restored, afterFields[name]) {
				afterFields[name] = restored
				isRestored = true
			}
		}
		if isRestored { // encoding sorts the fields
			after, _ = json.Marshal(afterFields) // cannot fail, because all parts are valid JSON
		}
		return after
	}

	// The elements of a changed list cannot be matched by position, because neighbouring IDs round to the same number.
	if !bytes.Equal(before, after) {
		return after
	}

	if elements, _, restored, areLists := decodeAll[[]json.RawMessage](stored, before, after); areLists && len(elements) == len(restored) {
		for i, element := range elements {
			restored[i] = restoreDigits(element, restored[i], restored[i])
		}
		after, _ = json.Marshal(restored) // cannot fail, as above
		return after
	}

	// An UnmarshalJSON may have migrated the value to another number, or to another form, which is not rounding.
	number, _, encoded, areNumbers := decodeAll[float64](stored, before, after)
	if areNumbers && number == encoded && significantDigits(stored) != significantDigits(after) {
		return stored
	}
	return after
}

// significantDigits returns the digits of a JSON number without the zeros around them.
func significantDigits(number []byte) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(string(number)), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0 \t\r\n")
}
