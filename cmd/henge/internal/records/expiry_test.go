package records

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

func TestExpiryField_Formats(t *testing.T) {
	at := time.Date(2031, 5, 6, 7, 8, 9, 0, time.UTC)
	for field, want := range map[string]time.Time{
		`1935817689`: at, `"1935817689"`: at, `1935817689000`: at, `1935817689.5`: at.Add(time.Second / 2), `{"N":"1935817689"}`: at,
		`"2031-05-06T07:08:09Z"`: at, `"2031-05-06 09:08:09+02"`: at, `"2031-05-06 07:08:09.000+0000"`: at,
		`{"$date":"2031-05-06T07:08:09Z"}`: at, `{"$date":{"$numberLong":"1935817689000"}}`: at,
		`null`: {}, `""`: {}, `{"NULL": true}`: {},
	} {
		in := must.Get(Open(strings.NewReader(`{"id":"a","end":`+field+`}{"id":"b"}`), Options{Key: "id", ExpiresField: "end"}))(t)
		if good, bad := drainDecoder(t, in); len(good) != 2 || !good[0].Expires.Equal(want) || !good[1].Expires.IsZero() {
			t.Errorf("%s: records %+v, bad %q; want expiry %v", field, good, bad, want)
		}
	}
}

func TestExpiryField_Errors(t *testing.T) {
	for input, want := range map[string]string{
		"id,end\na,3600\n":                 `line 2: expiry field "end": invalid time "3600"`,
		"ID,END\na,0\n":                    "invalid time",
		"id,end\na,2031-05-06 07:08:09\n":  "a time with a zone",
		"id,end\na,0001-01-01T00:00:00Z\n": "invalid time",
		"id,ends\na,1935817689\n":          `fatal: the first row names no field "end"`,
		`{"id":"a","ends":1935817689}`:     `fatal: no record has the expiry field "end"`,
	} {
		if _, problems := readAll(strings.NewReader(input), Options{Key: "id", ExpiresField: "end"}); len(problems) != 1 || !strings.Contains(problems[0], want) {
			t.Errorf("%q: %q, want %q", input, problems, want)
		}
	}
}
