package records

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal/document"
)

// writeMerged writes the siblings of r, which are sorted oldest first, as one document. Separate puts with one context would
// merge too, but only while the document's history has all the fields that the first has replaced.
func (im *importer) writeMerged(ctx context.Context, r Record, o request.WriteOptions) error {
	merged, err := mergeSiblings(r)
	if err != nil {
		return err
	}

	options := im.writeOptions(merged, o.OpID)
	options.RetryAge = o.RetryAge
	err = im.writeOnce(ctx, merged, options, nil)
	if im.expiredInFlight(merged, err) {
		return errAllExpired
	}
	return err
}

// mergeSiblings returns a record with the fields of all siblings of r, of which the latest wins a conflict. It expires with the
// last sibling, and each field with its own.
func mergeSiblings(r Record) (Record, error) {
	merged := r.Siblings[0]
	merged.Meta = nil
	var root mergedValue
	for _, s := range r.Siblings {
		if err := document.Check(s.Value); err != nil {
			return Record{}, fmt.Errorf("%w: merge the siblings: %w", request.ErrBadValue, err)
		}
		root.add(s.Value, s.Expires, 0)

		// A document has no metadata, so the cluster must get the chance to reject it.
		if len(s.Meta) > 0 {
			merged.Meta = s.Meta
		}
		if !merged.Expires.IsZero() && (s.Expires.IsZero() || s.Expires.After(merged.Expires)) {
			merged.Expires = s.Expires
			merged.NeverExpires = s.NeverExpires
		}
	}

	var err error
	merged.Key = r.Key
	merged.ContentType = "application/json"
	merged.Value, err = encodeVerbatim(root.tree())
	if parts := root.appendExpiring(nil, "", merged.Expires); parts != nil && err == nil {
		merged.FieldExpiry, err = encodeVerbatim(parts)
	}
	return merged, err
}

// A mergedValue is either an object with fields, or a leaf.
type mergedValue struct {
	fields  map[string]*mergedValue
	leaf    json.RawMessage
	expires time.Time // of the leaf
}

// maxMergeDepth bounds the work on nested objects. It exceeds the depth that a document may have.
const maxMergeDepth = 64

// add merges the valid JSON of a later sibling into v.
func (v *mergedValue) add(value json.RawMessage, expires time.Time, depth int) {
	var fields map[string]json.RawMessage
	isObject := depth < maxMergeDepth && json.Unmarshal(value, &fields) == nil && fields != nil
	if !isObject || len(fields)+len(v.fields) == 0 {
		*v = mergedValue{leaf: value, expires: expires}
		return
	}

	if v.fields == nil {
		*v = mergedValue{fields: make(map[string]*mergedValue)}
	}
	for name, field := range fields {
		if v.fields[name] == nil {
			v.fields[name] = &mergedValue{}
		}
		v.fields[name].add(field, expires, depth+1)
	}
}

// tree returns v as a value for encoding/json.
func (v *mergedValue) tree() any {
	if v.fields == nil {
		return v.leaf
	}
	fields := make(map[string]any, len(v.fields))
	for name, field := range v.fields {
		fields[name] = field.tree()
	}
	return fields
}

// expiringField is an element of Record.FieldExpiry.
type expiringField struct {
	Path      string          `json:"path"`
	Set       json.RawMessage `json:"set"`
	ExpiresAt time.Time       `json:"expires_at"`
}

// appendExpiring appends the leaves of v, which is at the given JSON Pointer, that expire before their document.
func (v *mergedValue) appendExpiring(parts []expiringField, path string, documentExpiry time.Time) []expiringField {
	if !v.expires.IsZero() && !v.expires.Equal(documentExpiry) {
		return append(parts, expiringField{path, v.leaf, v.expires})
	}
	for _, name := range slices.Sorted(maps.Keys(v.fields)) {
		escaped := strings.ReplaceAll(strings.ReplaceAll(name, "~", "~0"), "/", "~1")
		parts = v.fields[name].appendExpiring(parts, path+"/"+escaped, documentExpiry)
	}
	return parts
}

// encodeVerbatim is json.Marshal without the escapes for HTML, so that values keep their bytes.
func encodeVerbatim(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}
