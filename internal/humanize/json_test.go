package humanize

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestJSONError_OmitsGoTypes(t *testing.T) {
	type body struct {
		Inc     map[string]json.RawMessage `json:"inc"`
		Drop    []string                   `json:"drop"`
		Raw     []byte                     `json:"raw"`
		N       *int                       `json:"n"`
		Float   float64                    `json:"float"`
		On      bool                       `json:"on"`
		Expires time.Time                  `json:"expires_at"`
	}
	for text, want := range map[string]string{
		`[1]`:                   "got an array, want an object",
		`"x"`:                   "got a string, want an object",
		`{"inc":[1]}`:           `field "inc": got an array, want an object`,
		`{"drop":"a"}`:          `field "drop": got a string, want an array`,
		`{"drop":[{}]}`:         `field "drop.0": got an object, want a string`,
		`{"raw":5}`:             `field "raw": got a number, want a base64 string`,
		`{"raw":"*"}`:           "a field contains invalid base64",
		`{"n":1.5}`:             `field "n": got the number 1.5, want an integer`,
		`{"float":true}`:        `field "float": got a boolean, want a number`,
		`{"on":0}`:              `field "on": got a number, want a boolean`,
		`{"expires_at":"soon"}`: `"soon" is not a time: want one such as "2026-01-02T15:04:05Z"`,
		`{"expires_at":5}`:      `a time must be a string such as "2026-01-02T15:04:05Z"`,
		`{"other":1}`:           `unknown field "other"`,
		`{"n":1,}`:              "not valid JSON at byte 8: invalid character '}' looking for beginning of object key string",
		`{"n":1`:                "unexpected end of JSON",
	} {
		d := json.NewDecoder(strings.NewReader(text))
		d.DisallowUnknownFields()
		got := JSONError(d.Decode(new(body)))
		if got == nil || got.Error() != want {
			t.Errorf("%s: %v\nwant %s", text, got, want)
		}
	}
	planted := errors.New("planted")
	if got := JSONError(planted); !errors.Is(got, planted) || JSONError(nil) != nil {
		t.Errorf("unrelated error became %v", got)
	}
}
