package redis

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/jsonscan"
	"github.com/hengedb/henge/replication/request"
)

// A hash is stored as one value: a JSON object of strings, with the content type hashContentType. HTTP clients can
// therefore read it, and exports and backups preserve it without knowing about hashes. A field or value that is not
// text, or that begins with binaryPrefix, is written as that prefix and its base64 encoding:
//
//	{"avatar":"base64:/9j/4A==","name":"alice"}
const (
	hashContentType = "application/vnd.henge.hash+json"
	binaryPrefix    = "base64:"
)

// Every script or batch of commands scans the whole hash, and every write replicates it.
// These limits keep that to milliseconds.
const (
	maxHashBytes  = 1 << 20 // in the stored encoding
	maxHashFields = 10_000
)

// A hash is an index into the canonical stored form, which has no whitespace and is sorted by escaped field. A command
// therefore decodes and encodes only the fields that it names, and a write copies the other members as bytes. A hash is
// immutable, and the zero value is empty.
type hash struct {
	data    []byte
	members []member
}

// A member is data[start:end], of the form "field":"value".
type member struct {
	start, colon, end int32
	unquoted          *[]byte // the field, if it has JSON escapes, which every search would otherwise decode again
}

func newMember(field []byte, start, colon, end int) member {
	m := member{start: int32(start), colon: int32(colon), end: int32(end)}
	if len(field) != colon-start-len(`""`) {
		m.unquoted = new(field)
	}
	return m
}

// hashChanges maps fields to their new values, or to nil to delete them. Both may contain any bytes.
type hashChanges map[string]*string

func isHash(value *request.Sibling) bool { return value != nil && value.ContentType == hashContentType }

func checkHashSize(fields, size int) error {
	if fields > maxHashFields {
		return fmt.Errorf("%w: the hash has %d fields; the limit is %d", request.ErrTooLarge, fields, maxHashFields)
	}
	if size > maxHashBytes {
		return fmt.Errorf("%w: the hash has %d bytes as JSON; the limit is %d", request.ErrTooLarge, size, maxHashBytes)
	}
	return nil
}

// search returns the index that an escaped field has or would have.
func (h hash) search(escaped string) (i int, found bool) {
	return slices.BinarySearchFunc(h.members, []byte(escaped), func(m member, target []byte) int {
		if m.unquoted != nil {
			return bytes.Compare(*m.unquoted, target)
		}
		return bytes.Compare(h.data[m.start+1:m.colon-1], target)
	})
}

// decodeString returns the field or value in data[start:end], which indexHash has checked.
func (h hash) decodeString(start, end int32) string {
	text := jsonscan.Unquote(h.data[start:end])
	decoded, _ := unescapeBinary(string(text))
	return decoded
}

func (h hash) get(field []byte) (value string, found bool) {
	i, found := h.search(escapeBinary(string(field)))
	if !found {
		return "", false
	}
	return h.decodeString(h.members[i].colon+1, h.members[i].end), true
}

// all yields the fields with their values, in the byte order of the fields.
func (h hash) all(yield func(field, value string) bool) {
	pairs := make([][2]string, len(h.members))
	for i, m := range h.members {
		pairs[i] = [2]string{h.decodeString(m.start, m.colon), h.decodeString(m.colon+1, m.end)}
	}
	slices.SortFunc(pairs, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })

	for _, pair := range pairs {
		if !yield(pair[0], pair[1]) {
			return
		}
	}
}

// with returns a changed copy of the hash, which may exceed the limits.
func (h hash) with(changes hashChanges) hash {
	escaped := make(hashChanges, len(changes))
	for field, value := range changes {
		escaped[escapeBinary(field)] = value
	}

	const typicalGrowth = 64
	next := hash{data: make([]byte, 1, len(h.data)+typicalGrowth), members: make([]member, 0, len(h.members)+len(changes))}
	next.data[0] = '{'
	copied := 0
	for _, field := range slices.Sorted(maps.Keys(escaped)) {
		i, found := h.search(field)
		next.appendMembers(h.data, h.members[copied:i]...)
		copied = i
		if found {
			copied++
		}

		if value := escaped[field]; value != nil {
			name := quote(field)
			data := slices.Concat(name, []byte(":"), quote(escapeBinary(*value)))
			next.appendMembers(data, newMember([]byte(field), 0, len(name), len(data)))
		}
	}

	next.appendMembers(h.data, h.members[copied:]...)
	next.data = append(bytes.TrimSuffix(next.data, []byte(",")), '}')
	return next
}

// appendMembers adds adjacent members of data, and a comma, to a hash that is being built.
func (h *hash) appendMembers(data []byte, members ...member) {
	if len(members) == 0 {
		return
	}
	shift := int32(len(h.data)) - members[0].start
	for _, m := range members {
		h.members = append(h.members, member{m.start + shift, m.colon + shift, m.end + shift, m.unquoted})
	}
	h.data = append(h.data, data[members[0].start:members[len(members)-1].end]...)
	h.data = append(h.data, ',')
}

func quote(text string) []byte {
	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // neither a string nor a bytes.Buffer can fail
	return bytes.TrimSuffix(buf.Bytes(), []byte("\n"))
}

// parseHash parses the stored form of a hash, and retains data.
func parseHash(data []byte) (hash, error) {
	if err := checkHashSize(0, len(data)); err != nil {
		return hash{}, err
	}
	if h, isCanonical := indexHash(data); isCanonical {
		return h, nil
	}
	all, err := decodeHash(data)
	return hash{}.with(all), err
}

// indexHash reports false unless data is a valid hash in the canonical form, with at least one field.
func indexHash(data []byte) (h hash, isCanonical bool) {
	h.data = data
	h.members = make([]member, 0, min(maxHashFields, bytes.Count(data, []byte(":"))))

	var previous []byte
	end := 0
	for separator := byte('{'); end < len(data)-1; separator = ',' {
		start := end + 1
		field, colon := scanString(data, end, separator)
		_, end = scanString(data, colon, ':')
		if separator == ',' && bytes.Compare(previous, field) >= 0 {
			return hash{}, false
		}
		h.members = append(h.members, newMember(field, start, colon, end))
		previous = field
	}
	return h, end > 0 && string(data[end:]) == "}" && utf8.Valid(data)
}

// scanString returns the text and the end of a JSON string that follows a separator at the given offset. The end is
// len(data) if there is no such string, or escapeBinary would not have returned its text.
func scanString(data []byte, offset int, separator byte) (text []byte, end int) {
	for end = offset + 2; end < len(data) && data[end] != '"' && data[end] >= ' '; end++ {
		if data[end] == '\\' {
			end++
		}
	}
	if end >= len(data) || data[offset] != separator || data[offset+1] != '"' || data[end] != '"' {
		return nil, len(data)
	}

	text = jsonscan.Unquote(data[offset+1 : end+1])
	if text == nil || !isCanonicalEscape(text) {
		return nil, len(data)
	}
	return text, end + 1
}

func isCanonicalEscape(text []byte) bool {
	if !bytes.HasPrefix(text, []byte(binaryPrefix)) {
		return wire.IsText(text)
	}
	decoded, err := unescapeBinary(string(text))
	return err == nil && escapeBinary(decoded) == string(text)
}

// errInvalidHash is possible because HTTP clients can store anything under hashContentType.
var errInvalidHash = errors.New("the value has the content type of a hash, but is not a valid hash; replace or delete it")

// decodeHash parses a hash in any form, as an HTTP client may have written it.
func decodeHash(data []byte) (hashChanges, error) {
	// Unmarshal would replace invalid UTF-8, and would decode null as an empty string unless the target is a pointer.
	var object map[string]*string
	if !utf8.Valid(data) || json.Unmarshal(data, &object) != nil || object == nil {
		return nil, errInvalidHash
	}

	h := make(hashChanges, len(object))
	for escapedField, escapedValue := range object {
		if escapedValue == nil {
			return nil, errInvalidHash
		}
		field, fieldErr := unescapeBinary(escapedField)
		value, valueErr := unescapeBinary(*escapedValue)
		if fieldErr != nil || valueErr != nil {
			return nil, errInvalidHash
		}
		h[field] = &value
	}

	// If a field is spelled both as text and in base64, its value would depend on the order of iteration.
	if len(h) != len(object) {
		return nil, errInvalidHash
	}
	return h, nil
}

func escapeBinary(s string) string {
	if wire.IsText([]byte(s)) && !strings.HasPrefix(s, binaryPrefix) {
		return s
	}
	return binaryPrefix + base64.StdEncoding.EncodeToString([]byte(s))
}

func unescapeBinary(s string) (string, error) {
	encoded, isBinary := strings.CutPrefix(s, binaryPrefix)
	if !isBinary {
		return s, nil
	}
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	return string(decoded), err
}
