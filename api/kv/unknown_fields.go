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

// keepUnknownOfSiblings is keepUnknown for any number of siblings. JSON.Merge cannot see unknown fields, so they must agree.
func keepUnknownOfSiblings[T any](siblings []request.Sibling, updated []byte) ([]byte, error) {
	result := updated
	for i, sibling := range siblings {
		data, err := keepUnknown[T](sibling.Data, updated)
		if err != nil {
			return nil, err
		}
		if i > 0 && !bytes.Equal(data, result) {
			return nil, fmt.Errorf("%w, which differ in fields that %v does not have; merge them with a type that has those", ErrSiblings, reflect.TypeFor[T]())
		}
		result = data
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

	// Encode the stored value as an update that changes nothing would, to find out which fields this one has changed.
	var value T
	decodeErr := json.Unmarshal(stored, &value)
	unchanged, encodeErr := json.Marshal(value)
	if err := cmp.Or(decodeErr, encodeErr); err != nil {
		return nil, err
	}
	var fields, before, after jsonObject
	if cmp.Or(json.Unmarshal(stored, &fields), json.Unmarshal(unchanged, &before), json.Unmarshal(updated, &after)) != nil {
		return nil, fmt.Errorf("%w: the stored list has fields that %v would drop; update it with a type that has them", request.ErrBadValue, t)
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
			return nil, fmt.Errorf("%w: changing %q would drop fields within it that %v does not have; update it with a type that has them", request.ErrBadValue, name, t)
		}
	}

	if len(kept) == 0 {
		return updated, nil
	}
	maps.Copy(after, kept)
	return json.Marshal(after)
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
