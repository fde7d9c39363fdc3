package document

import (
	"fmt"
	"iter"
	"strings"

	"github.com/hengedb/henge/internal/jsonscan"
)

// This file measures a request before anything is built from it, because a field costs hundreds of bytes of memory. All
// functions require compact, valid JSON, and return parts of it without copying.

const (
	// maxUpdateEntries lets one update remove a full document's entries and write as many, with room to spare.
	maxUpdateEntries = 25_000
	// maxInputBytes exceeds MaxBytes because a client may escape a stored value in a longer way, and write it back.
	maxInputBytes = 4 * MaxBytes
)

// inputSize counts the entries that a request names, and the bytes of their paths and values, up to a limit on each.
type inputSize struct{ entries, bytes, maxEntries, maxBytes int }

func (s *inputSize) addEntry(size int) error {
	if s.entries++; s.entries > s.maxEntries {
		return fmt.Errorf("%w: the request has more than %d fields and set elements; a document is limited to %d", ErrTooLarge, s.maxEntries, MaxEntries)
	}
	s.bytes += size
	if s.bytes > s.maxBytes {
		return fmt.Errorf("%w: the request has more than %d bytes of paths and values; a document is limited to %d", ErrTooLarge, s.maxBytes, MaxBytes)
	}
	return nil
}

// isLeaf reports whether a value is stored as one entry, which is true of all but objects that have fields.
func isLeaf(value []byte) bool { return value[0] != '{' || value[1] == '}' }

// addValue counts the entries that writeValue would create at a path.
func (s *inputSize) addValue(at path, value []byte) error {
	if err := at.validate(); err != nil {
		return err
	}
	if isLeaf(value) {
		return s.addEntry(len(at) + len(value))
	}
	for name, field := range children(value) {
		if err := s.addValue(at.childPath(name), field); err != nil {
			return err
		}
	}
	return nil
}

// addSnapshotField counts the entries in a field of a Snapshot: the document, or the array of its expiring parts.
func (s *inputSize) addSnapshotField(value []byte) error {
	if value[0] != '[' {
		return s.addValue("", value)
	}
	for _, element := range children(value) {
		if err := s.addEntry(len(element)); err != nil {
			return err
		}
	}
	return nil
}

// checkUpdateSize rejects the JSON of an Update that is too wide, too large or too deep.
func checkUpdateSize(update []byte) (err error) {
	s := inputSize{maxEntries: maxUpdateEntries, maxBytes: maxInputBytes}

	// A snapshot can name each entry twice, in the document and with its expiry.
	snapshot := inputSize{maxEntries: 2 * maxRestoreFactor * MaxEntries, maxBytes: maxRestoreFactor * maxInputBytes}

	for part, changes := range children(update) {
		for name, value := range children(changes) {
			switch strings.ToLower(part) { // encoding/json ignores the case of field names
			case "restore":
				err = snapshot.addSnapshotField(value)
			case "patch":
				err = s.addValue(path("").childPath(name), value)
			case "add", "remove":
				err = s.addEntry(len(name))
				for _, member := range children(value) {
					if err = s.addEntry(len(name) + len(member)); err != nil {
						break
					}
				}
			default:
				err = s.addValue(path("/"+name), value)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// children yields the fields of an object, or the elements of an array with empty names.
func children(value []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for rest := value[1:]; len(rest) > 1 && (value[0] == '{' || value[0] == '['); {
			var name string
			var child []byte
			if value[0] == '{' {
				child, rest = jsonscan.Cut(rest)
				name = string(jsonscan.Unquote(child))
			}
			if child, rest = jsonscan.Cut(rest); !yield(name, child) {
				return
			}
		}
	}
}
