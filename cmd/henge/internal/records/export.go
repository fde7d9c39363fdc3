package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// Blob is the JSON representation of a value. Exactly one field is set.
type Blob struct {
	JSON   json.RawMessage `json:"json,omitempty"`   // the value is compact JSON
	Value  *string         `json:"value,omitempty"`  // the value is UTF-8 text
	Base64 *[]byte         `json:"base64,omitempty"` // anything else
}

// BlobOf returns the most readable representation that preserves every byte of data.
func BlobOf(data []byte, contentType string) Blob {
	if contentType == JSONType && isCompact(data) {
		return Blob{JSON: data}
	}
	if wire.IsText(data) {
		text := string(data)
		return Blob{Value: &text}
	}
	return Blob{Base64: &data}
}

// isCompact reports whether data is JSON that round-trips byte for byte when embedded in an export line.
func isCompact(data []byte) bool {
	var compact bytes.Buffer
	return utf8.Valid(data) && json.Compact(&compact, data) == nil && bytes.Equal(compact.Bytes(), data)
}

// Bytes returns the value. It fails unless exactly one field is set.
func (b Blob) Bytes() ([]byte, error) {
	switch {
	case b.JSON != nil && b.Value == nil && b.Base64 == nil:
		return b.JSON, nil
	case b.JSON == nil && b.Value != nil && b.Base64 == nil:
		return []byte(*b.Value), nil
	case b.JSON == nil && b.Value == nil && b.Base64 != nil:
		return *b.Base64, nil
	}
	return nil, errors.New("want exactly one of json, value and base64")
}

// Line is one line of an export: a key with its value and metadata.
type Line struct {
	wire.Key
	Blob
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	Expires     time.Time         `json:"expires_at,omitzero"`
	FieldExpiry json.RawMessage   `json:"field_expiry,omitempty"` // the fields of a document that expire before it
	Siblings    []SiblingLine     `json:"siblings,omitempty"`     // set instead of a single value if the key has concurrent versions
	Deleted     bool              `json:"deleted,omitempty"`      // set instead of a value if the key was deleted; backups only
	At          time.Time         `json:"at,omitzero"`            // time of the change; backups only
}

// SiblingLine is one sibling in a Line.
type SiblingLine struct {
	ID string `json:"id"`
	Blob
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	Modified    time.Time         `json:"modified,omitzero"`
	Expires     time.Time         `json:"expires_at,omitzero"`
}

// LineOf converts a listing entry to an export line.
func LineOf(e request.Entry) Line {
	line := Line{Key: wire.KeyOf(e.Key)}
	if data, ok := e.Value.Bytes(); ok {
		s := e.Value.Siblings[0]
		line.Blob = BlobOf(data, s.ContentType)
		line.ContentType = s.ContentType
		line.Meta = s.Meta
		line.Expires = s.Expires
		line.FieldExpiry = s.FieldExpiry
		return line
	}
	for _, s := range e.Value.Siblings {
		line.Siblings = append(line.Siblings, SiblingOf(s))
	}
	return line
}

// SiblingOf converts a sibling to its export representation.
func SiblingOf(s request.Sibling) SiblingLine {
	return SiblingLine{ID: s.ID, Blob: BlobOf(s.Data, s.ContentType), ContentType: s.ContentType, Meta: s.Meta, Modified: s.Modified, Expires: s.Expires}
}

// Encode writes v as one line of JSON without HTML escaping.
func Encode(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// decodeLine decodes one line of an export.
func decodeLine(raw []byte) (Record, error) {
	// Decoding makes three copies, so first reject a value that no cluster accepts. An escape adds at most five bytes,
	// base64 adds a third, and the other fields have far less than 1 MiB.
	if minValueBytes := (len(raw) - 5*bytes.Count(raw, []byte{'\\'})) / 4 * 3; minValueBytes > maxRecordBytes+1<<20 && !bytes.Contains(raw, []byte(`"siblings"`)) {
		return Record{}, fmt.Errorf("invalid value: %w", tooLongError(maxRecordBytes))
	}
	line, err := parseLineStrict(raw)
	if err != nil {
		return Record{}, err
	}

	key := line.String()
	switch {
	case key == "", line.Text != nil && line.Key.Base64 != nil:
		return Record{}, errors.New("want exactly one of key and key_base64")
	case line.Deleted:
		if _, err := line.Bytes(); err == nil || line.Siblings != nil {
			return Record{}, errors.New("the key is marked as deleted but has a value")
		}
		return Record{Key: key, Deleted: true, At: line.At}, nil
	case line.Siblings != nil && !line.CollapseSiblings():
		return line.toSiblingRecord(key)
	}

	value, err := line.Bytes()
	if err != nil {
		return Record{}, err
	}
	return Record{Key: key, Value: value, ContentType: line.ContentType, Meta: line.Meta, Expires: line.Expires, FieldExpiry: line.FieldExpiry, At: line.At}, nil
}

func (l *Line) toSiblingRecord(key string) (Record, error) {
	r := Record{Key: key, At: l.At}
	for _, s := range l.Siblings {
		value, err := s.Bytes()
		if err != nil {
			return Record{}, fmt.Errorf("sibling %s: %w", s.ID, err)
		}
		r.Siblings = append(r.Siblings, Record{Value: value, ContentType: s.ContentType, Meta: s.Meta, Expires: s.Expires, At: s.Modified})
	}
	return r, nil
}

// parseLineStrict parses an export line. It rejects unknown fields, because ignoring a misspelled one could change the
// value or drop its expiry. It also rejects unpaired surrogates, which would be altered by decoding.
func parseLineStrict(raw []byte) (Line, error) {
	var line Line
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&line); err != nil {
		if json.Unmarshal(raw, &line) == nil {
			return line, fmt.Errorf("%s: the export format has key, key_base64, json, value, base64, content_type, meta, expires_at, field_expiry, siblings, deleted and at",
				strings.TrimPrefix(err.Error(), "json: "))
		}
		return line, fmt.Errorf("invalid export line: %w", humanize.JSONError(err))
	}

	// Look for unpaired surrogates, except in JSON that is stored without being decoded.
	if !bytes.Contains(raw, []byte(`\u`)) {
		return line, nil
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return line, err
	}
	for name, text := range fields {
		isVerbatim := slices.Contains([]string{"json", "field_expiry", "siblings"}, strings.ToLower(name))
		if !isVerbatim && hasLoneSurrogate(text) {
			return line, fmt.Errorf("the %s cannot be stored: %w", name, errLoneSurrogate)
		}
	}
	return line, nil
}

// CollapseSiblings replaces identical siblings with a single value. It returns false, leaving l unchanged, if they
// differ. Two concurrent imports of the same file create such siblings.
func (l *Line) CollapseSiblings() bool {
	if len(l.Siblings) == 0 {
		return false
	}

	first := l.Siblings[0]
	data, err := first.Bytes()
	for _, s := range l.Siblings {
		other, oerr := s.Bytes()
		same := bytes.Equal(data, other) && s.ContentType == first.ContentType && maps.Equal(s.Meta, first.Meta) && s.Expires.Equal(first.Expires)
		if err != nil || oerr != nil || !same {
			return false
		}
	}

	l.Siblings = nil
	l.Blob = first.Blob
	l.ContentType = first.ContentType
	l.Meta = first.Meta
	l.Expires = first.Expires
	return true
}
