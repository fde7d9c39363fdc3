package document

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/hengedb/henge/internal/humanize"
)

// IsUpdateArray reports whether the body of an update is meant as an array. Unlike the fields of an object, its elements have
// an order that every JSON encoder keeps.
func IsUpdateArray(body []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(body, " \t\r\n"), []byte("["))
}

// ParseUpdateArray combines the updates in a body for which IsUpdateArray holds. Only the node that receives the request calls
// it, and passes on the result, because the coordinator may run a release that knows no arrays.
func ParseUpdateArray(body []byte) (*Update, error) {
	if err := json.Unmarshal(body, &[0]struct{}{}); err != nil { // checks the syntax, and decodes no element
		return nil, fmt.Errorf("%w: %w", ErrInvalid, humanize.JSONError(err))
	}
	compact := compactJSON(body)
	if err := checkArraySize(compact); err != nil {
		return nil, err
	}

	var updates []Update
	for _, element := range children(compact) {
		u, err := ParseUpdate(element)
		if err != nil {
			return nil, fmt.Errorf("element %d of the array: %w", len(updates), err)
		}
		updates = append(updates, *u)
	}
	return Combine(updates)
}

// checkArraySize applies the limits of one update to all the updates in a compact array together.
func checkArraySize(array []byte) error {
	// Join their parts in one object, in which names may repeat.
	parts := append(make([]byte, 0, len(array)), '{')
	elements := 0
	for _, element := range children(array) {
		elements++
		if elements > maxUpdateEntries {
			return fmt.Errorf("%w: the array has more than %d updates", ErrTooLarge, maxUpdateEntries)
		}
		if !isLeaf(element) {
			parts = append(parts, element[1:len(element)-1]...)
			parts = append(parts, ',')
		}
	}
	return checkUpdateSize(append(bytes.TrimSuffix(parts, []byte(",")), '}'))
}
