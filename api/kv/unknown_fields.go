package kv

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// The decoder decides which fields a type has, so that its rules for tags, embedding and case apply. Comparing the stored
// fields with the encoded ones would instead bring back an omitempty field that an update has cleared.

type jsonObject map[string]json.RawMessage

// removedFieldRemedy ends the errors about unknown fields, because such a field may be obsolete instead of new.
const removedFieldRemedy = `if you have removed them from the type, drop them with one Update without KeepUnknown, as "Remove or rename a field" in docs/data-modelling.md describes`

// keepStored implements JSON.KeepUnknown. It returns updated, which encodes a T, with what T cannot represent of the
// siblings that it replaces.
func keepStored[T any](siblings []request.Sibling, updated []byte) ([]byte, error) {
	// JSON.Merge cannot see unknown fields, so they must agree.
	result := updated
	for i, sibling := range siblings {
		data, err := keepUnknown[T](sibling.Data, updated)
		if err != nil {
			return nil, err
		}
		if i > 0 && !bytes.Equal(data, result) {
			return nil, fmt.Errorf("%w, which differ in fields that %v does not have; merge them with a type that has those, or, %s",
				ErrSiblings, reflect.TypeFor[T](), removedFieldRemedy)
		}
		result = data
	}

	// Numbers need not agree, because JSON.Merge has chosen among them.
	for _, sibling := range siblings {
		result = keepDigits[T](sibling.Data, result)
	}
	return result, nil
}

// keepUnknown returns updated, which encodes a T, with the fields of stored that T does not have.
func keepUnknown[T any](stored, updated []byte) ([]byte, error) {
	t := indirect(reflect.TypeFor[T]())
	if t.Kind() == reflect.Struct && t != reflect.TypeFor[time.Time]() && implements[json.Unmarshaler](t) {
		return nil, fmt.Errorf("%w: KeepUnknown cannot determine the fields of %v, which implements json.Unmarshaler; move UnmarshalJSON to the type of a field", request.ErrBadParam, t)
	}
	if isNull(updated) || !hasUnknownFields[T](stored) {
		return updated, nil
	}

	unchanged, err := reencode[T](stored)
	if err != nil {
		return nil, err
	}
	fields, before, after, areObjects := decodeAll[jsonObject](stored, unchanged, updated)
	if !areObjects {
		return nil, fmt.Errorf("%w: the stored list has fields that %v would drop; update it with a type that has them, or, %s",
			request.ErrBadValue, t, removedFieldRemedy)
	}

	kept := make(jsonObject)
	for name, content := range fields {
		if bytes.Equal(content, before[name]) || !hasUnknownFields[T](objectWith(name, content)) {
			continue
		}

		// If T lacks this field, keep it, unless a MarshalJSON method computes it.
		if hasUnknownFields[T](objectWith(name, []byte("null"))) {
			if before[name] == nil && after[name] == nil {
				kept[name] = content
			}
			continue
		}

		// T lacks a field within it. After a change, such a field can no longer be matched to its element.
		name = encodedName(name, before, after)
		if bytes.Equal(before[name], after[name]) {
			kept[name] = content
		} else if !isNull(after[name]) {
			return nil, fmt.Errorf("%w: changing %q would drop fields within it that %v does not have; update it with a type that has them, or, %s",
				request.ErrBadValue, name, t, removedFieldRemedy)
		}
	}

	if len(kept) == 0 {
		return updated, nil
	}
	maps.Copy(after, kept)
	return json.Marshal(after)
}

// reencode encodes a stored value as an update that changes nothing would, which shows what another update has changed.
func reencode[T any](stored []byte) ([]byte, error) {
	var value T
	if err := json.Unmarshal(stored, &value); err != nil {
		return nil, err
	}
	return encodeValue(value)
}

// decodeAll decodes the same part of a stored value, of the result of reencode, and of the updated value.
func decodeAll[V any](storedJSON, beforeJSON, afterJSON []byte) (stored, before, after V, ok bool) {
	ok = cmp.Or(json.Unmarshal(storedJSON, &stored), json.Unmarshal(beforeJSON, &before), json.Unmarshal(afterJSON, &after)) == nil
	return stored, before, after, ok
}

// hasUnknownFields reports whether data, which must decode as a T, has a field at any depth that T lacks.
func hasUnknownFields[T any](data []byte) bool {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode(new(T)) != nil
}

func objectWith(name string, content []byte) []byte {
	data, _ := json.Marshal(jsonObject{name: content}) // cannot fail, because content is valid JSON
	return data
}

func isNull(content []byte) bool { return content == nil || string(content) == "null" }

// encodedName returns the spelling that the encodings have for a stored name, whose case the decoder ignores.
func encodedName(name string, encodings ...jsonObject) string {
	for _, object := range encodings {
		if object[name] != nil {
			return name
		}
		for other := range object {
			if strings.EqualFold(name, other) {
				return other
			}
		}
	}
	return name
}
