package kv

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/request"
)

// encodeValue returns the JSON that is stored for a typed value. Every write of this package uses it.
//
// encoding/json calls a marshaller with a pointer receiver only on an addressable value, so it writes a copy of a
// big.Int as {}. We cannot always pass the address, because programs also have such marshallers that hide a stored field,
// such as a password hash, from their responses. We pass it only if it is needed and enables no other marshaller.
func encodeValue[T any](value T) ([]byte, error) {
	found := pointerMarshallersOf(reflect.TypeFor[T]())
	if found.needed != "" && found.other != "" {
		return nil, fmt.Errorf("%w: %s would be stored as {}, because its marshaller has a pointer receiver, and passing an address would also call that of %s; declare %[2]s as a pointer",
			request.ErrBadValue, found.needed, found.other)
	}

	var operand any = value
	if found.needed != "" {
		operand = &value
	}
	data, err := json.Marshal(operand)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", request.ErrBadValue, err)
	}
	return data, nil
}

// pointerMarshallers has the paths of two parts of a type whose marshallers are called only through its address.
type pointerMarshallers struct {
	needed string // a struct that would otherwise be written as {}, and that can read what its marshaller writes
	other  string // any other part
}

// pointerMarshallersByType caches pointerMarshallersOf. An entry depends only on its type, so nodes can share it.
var pointerMarshallersByType sync.Map

func pointerMarshallersOf(t reflect.Type) pointerMarshallers {
	cached, _ := pointerMarshallersByType.Load(t)
	found, isCached := cached.(pointerMarshallers)
	if !isCached {
		found.collect(t, t.String())
		pointerMarshallersByType.Store(t, found)
	}
	return found
}

// collect examines t and the values that it contains directly. The address of t makes no difference to any others: what
// a pointer or a slice refers to is always addressable, and the content of a map or an interface never is.
func (p *pointerMarshallers) collect(t reflect.Type, path string) {
	ofValue, ofPointer := marshallerOf(t), marshallerOf(reflect.PointerTo(t))
	switch {
	case ofPointer == "" || ofPointer == ofValue:
	case ofValue == "" && t.Kind() == reflect.Struct && len(jsonFields(t)) == 0 && hasUnmarshaller(t):
		p.needed = path
	default:
		p.other = path
	}

	switch {
	case ofValue != "": // it encodes the content
	case t.Kind() == reflect.Array:
		p.collect(t.Elem(), path)
	case t.Kind() == reflect.Struct:
		fields := jsonFields(t)
		for _, name := range slices.Sorted(maps.Keys(fields)) {
			if !fields[name].isBehindPointer {
				p.collect(fields[name].typ, path+"."+name)
			}
		}
	}
}

// marshallerOf returns the name of the method of t that encoding/json calls, or "" if there is none.
//
// The interfaces of MarshalJSONTo and UnmarshalJSONFrom exist only since Go 1.27, so we look those methods up by name.
// The names must be constants, or the linker would keep every exported method of the program.
func marshallerOf(t reflect.Type) string {
	_, hasMarshalTo := t.MethodByName("MarshalJSONTo")
	switch {
	case hasMarshalTo:
		return "MarshalJSONTo"
	case t.Implements(reflect.TypeFor[json.Marshaler]()):
		return "MarshalJSON"
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "MarshalText"
	}
	return ""
}

func hasMarshaller(t reflect.Type) bool { return marshallerOf(reflect.PointerTo(t)) != "" }

func hasUnmarshaller(t reflect.Type) bool {
	_, hasUnmarshalFrom := reflect.PointerTo(t).MethodByName("UnmarshalJSONFrom")
	return hasUnmarshalFrom || implements[json.Unmarshaler](t) || implements[encoding.TextUnmarshaler](t)
}
