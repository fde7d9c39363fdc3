package humanize

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"time"
)

// JSONError rewrites an encoding/json error in terms of JSON rather than Go types: where the problem is, what was found
// and what was expected. It returns other errors unchanged.
func JSONError(err error) error {
	var (
		syntax *json.SyntaxError
		kind   *json.UnmarshalTypeError
		moment *time.ParseError
		coded  base64.CorruptInputError
	)

	// An UnmarshalTypeError also reports an invalid time or invalid base64, so those cases precede it.
	switch {
	case errors.As(err, &syntax):
		return fmt.Errorf("not valid JSON at byte %d: %w", syntax.Offset, syntax)
	case errors.As(err, &moment):
		return fmt.Errorf("%q is not a time: want one such as \"2026-01-02T15:04:05Z\"", moment.Value)
	case errors.As(err, &coded):
		return errors.New("a field contains invalid base64")
	case errors.As(err, &kind) && kind.Type == reflect.TypeFor[time.Time]():
		return errors.New(`a time must be a string such as "2026-01-02T15:04:05Z"`)
	case errors.As(err, &kind):
		if kind.Field == "" {
			return fmt.Errorf("got %s, want %s", describeValue(kind.Value), describeType(kind.Type))
		}
		return fmt.Errorf("field %q: got %s, want %s", kind.Field, describeValue(kind.Value), describeType(kind.Type))
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("unexpected end of JSON")
	case err != nil && strings.HasPrefix(err.Error(), "json: "):
		// Errors such as that of an unknown field have no type, and can be recognized only by their text.
		return errors.New(strings.TrimPrefix(err.Error(), "json: "))
	}
	return err
}

// describeValue turns json.UnmarshalTypeError.Value, such as "array" or "number 1.5", into a noun phrase.
func describeValue(value string) string {
	switch value {
	case "array", "object":
		return "an " + value
	case "string":
		return "a string"
	case "bool":
		return "a boolean"
	case "number":
		return "a number"
	}
	return "the " + value
}

// describeType names the JSON type that decodes into t.
func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return describeType(t.Elem())
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return "a base64 string"
		}
		return "an array"
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "a boolean"
	case reflect.Float32, reflect.Float64:
		return "a number"
	}
	return "an integer"
}
