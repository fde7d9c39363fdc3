package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

// Sibling is the JSON form of one version of a key.
type Sibling struct {
	ID          string            `json:"id"`
	ContentType string            `json:"content_type"`
	Modified    time.Time         `json:"last_modified"`
	Expires     time.Time         `json:"expires_at,omitzero"`
	Meta        map[string]string `json:"meta,omitempty"`
	Size        *int              `json:"size,omitempty"` // only in a listing with metadata
	Value       *string           `json:"value,omitempty"`
	Base64      *[]byte           `json:"base64,omitempty"`
	FieldExpiry json.RawMessage   `json:"field_expiry,omitempty"` // only in listings and feeds with values
}

// SiblingOf converts a sibling to its JSON form, with the value in base64.
func SiblingOf(s request.Sibling) Sibling {
	data := s.Data
	if data == nil {
		data = []byte{} // null would decode as an absent value
	}
	return Sibling{
		ID: s.ID, ContentType: TypeOr(s.ContentType), Modified: s.Modified.UTC(), Expires: s.Expires, Meta: s.Meta,
		Base64: &data, FieldExpiry: s.FieldExpiry,
	}
}

// TextOf is like SiblingOf, but sends the value as a string if IsText allows it.
func TextOf(s request.Sibling) Sibling {
	out := SiblingOf(s)
	if IsText(s.Data) {
		text := string(s.Data)
		out.Value, out.Base64 = &text, nil
	}
	return out
}

// Request is the inverse of SiblingOf and TextOf.
func (s Sibling) Request() request.Sibling {
	out := request.Sibling{ID: s.ID, ContentType: s.ContentType, Meta: s.Meta, Modified: s.Modified, Expires: s.Expires, FieldExpiry: s.FieldExpiry}
	switch {
	case s.Value != nil:
		out.Data = []byte(*s.Value)
	case s.Base64 != nil:
		out.Data = *s.Base64
	}
	out.Size = len(out.Data)
	if s.Size != nil {
		out.Size = *s.Size
	}
	return out
}

// TypeOr returns contentType, or Octets if it is empty.
func TypeOr(contentType string) string {
	return cmp.Or(contentType, Octets)
}

// Set is the body of a 300 response, which lists a key's siblings.
type Set struct {
	Siblings []Sibling `json:"siblings"`
}

// Key is the JSON form of a key: a string if it is valid UTF-8, and otherwise base64.
type Key struct {
	Text   *string `json:"key,omitempty"`
	Base64 []byte  `json:"key_base64,omitempty"`
}

// KeyOf converts a key to its JSON form.
func KeyOf(key string) Key {
	if utf8.ValidString(key) {
		return Key{Text: &key}
	}
	return Key{Base64: []byte(key)}
}

// String is the inverse of KeyOf.
func (k Key) String() string {
	if k.Text != nil {
		return *k.Text
	}
	return string(k.Base64)
}

// Pulse is the heartbeat interval of a listing that finds no keys. It exceeds the default page timeout, so that a
// failure of the first page can still be sent as an error status, and is far below the idle timeouts of clients and
// proxies.
const Pulse = 2 * time.Second

// Line is one line of a listing: either an entry, or the final line, which sets Complete.
type Line struct {
	Key
	Context  string    `json:"context,omitempty"`
	ETag     string    `json:"etag,omitempty"`
	Siblings []Sibling `json:"siblings,omitempty"`

	Complete *bool            `json:"complete,omitempty"` // the scan reached the end of the range
	Count    *int             `json:"count,omitempty"`    // number of keys listed
	Skipped  *int             `json:"skipped,omitempty"`  // number of deleted and expired keys skipped
	Sorted   *bool            `json:"sorted,omitempty"`   // the keys were in byte order
	Error    *problem.Problem `json:"error,omitempty"`    // why the listing is incomplete; nil if only its page has ended

	Cursor string `json:"cursor"` // resumes after this key, or where the listing ended
}

// LineOf converts an entry, including its values, to its JSON form.
func LineOf(e request.Entry) Line {
	line := Line{Key: KeyOf(e.Key), Context: string(e.Value.Context), ETag: e.Value.ETag, Cursor: e.Cursor}
	for _, s := range e.Value.Siblings {
		line.Siblings = append(line.Siblings, TextOf(s))
	}
	return line
}

// Entry is the inverse of LineOf.
func (l Line) Entry() request.Entry {
	e := request.Entry{Key: l.String(), Cursor: l.Cursor}
	e.Value.Context = request.Context(l.Context)
	e.Value.ETag = l.ETag
	for _, s := range l.Siblings {
		e.Value.Siblings = append(e.Value.Siblings, s.Request())
	}
	return e
}

// Explanation is the JSON form of request.Explanation. It supports keys that are not valid UTF-8.
type Explanation struct {
	request.Explanation
	Text   *string `json:"key,omitempty"` // shadows the embedded Key
	Base64 []byte  `json:"key_base64,omitempty"`
}

// ExplanationOf converts an explanation to its JSON form.
func ExplanationOf(e request.Explanation) Explanation {
	key := KeyOf(e.Key)
	return Explanation{Explanation: e, Text: key.Text, Base64: key.Base64}
}

// Request is the inverse of ExplanationOf.
func (e Explanation) Request() request.Explanation {
	out := e.Explanation
	out.Key = Key{e.Text, e.Base64}.String()
	return out
}

// IsText reports whether a value should be sent as a JSON string instead of base64. It must be valid UTF-8, and
// escaping must add no more than base64 would (a third), or at most 1 KiB.
func IsText(data []byte) bool {
	return utf8.Valid(data) && escapeOverhead(data) <= max(minEscapeAllowance, len(data)/3)
}

// minEscapeAllowance is the number of bytes that JSON escaping may always add to a value before IsText prefers base64.
// Short values are more readable as text, even where base64 is smaller.
const minEscapeAllowance = 1 << 10

// escapeOverhead returns the number of bytes that JSON escaping adds to text. Control characters grow sixfold, which
// could push a line past the reader's size limit.
func escapeOverhead(text []byte) int {
	n := 3 * (bytes.Count(text, []byte("\u2028")) + bytes.Count(text, []byte("\u2029")))
	for _, b := range text {
		n += int(escapeBytes[b])
	}
	return n
}

// escapeBytes is what JSON escaping adds to each byte. With a switch instead, mispredicted branches took a sixth of the CPU of
// an export of random text.
var escapeBytes = func() (added [256]uint8) {
	for b := range ' ' {
		added[b] = 5
	}
	for _, b := range "\"\\\b\f\n\r\t" {
		added[b] = 1
	}
	return added
}()
