package records

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestExpiryField_Formats(t *testing.T) {
	at := time.Date(2031, 5, 6, 7, 8, 9, 0, time.UTC)
	for field, want := range map[string]time.Time{
		`1935817689`: at, `"1935817689"`: at, `1935817689000`: at, `1935817689.5`: at.Add(time.Second / 2), `{"N":"1935817689"}`: at,
		`"2031-05-06T07:08:09Z"`: at, `"2031-05-06 09:08:09+02"`: at, `"2031-05-06 07:08:09.000+0000"`: at,
		`{"$date":"2031-05-06T07:08:09Z"}`: at, `{"$date":{"$numberLong":"1935817689000"}}`: at,
		`null`: {}, `"NULL"`: {}, `""`: {}, `{"NULL": true}`: {},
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
		"ID,END\na,-2\n":                   "invalid time",
		"id,end\na,2031-05-06 07:08:09\n":  "a time with a zone",
		"id,end\na,1900-01-01T00:00:00Z\n": "invalid time",
		"id,ends\na,1935817689\n":          `fatal: the first row names no field "end"`,
		`{"id":"a","ends":1935817689}`:     `fatal: no record has the expiry field "end"`,
	} {
		if _, problems := readAll(strings.NewReader(input), Options{Key: "id", ExpiresField: "end"}); len(problems) != 1 || !strings.Contains(problems[0], want) {
			t.Errorf("%q: %q, want %q", input, problems, want)
		}
	}
}

// A record that its source would keep is imported without an expiry, instead of being skipped or rejected.
func TestExpiryField_Never(t *testing.T) {
	yesterday := time.Now().Add(-24 * time.Hour)
	for field, want := range map[string]bool{
		`0`: true, `-1`: true, `"never"`: true, `"infinity"`: true, `9999999999`: true, `253402300799`: true, `253402300799999`: true,
		`9223372036854775807`: true, `"9999-12-31T23:59:59Z"`: true, `"9999-12-31"`: true, `"2999-01-01T00:00:00Z"`: true,
		`"0001-01-01T00:00:00Z"`: true, `"0000-00-00 00:00:00"`: true, `"1970-01-01 00:00:00+00"`: true,

		// DynamoDB expires only numbers, in seconds, that are at most five years old.
		fmt.Sprintf(`{"N":"%d"}`, yesterday.Unix()):      false,
		fmt.Sprintf(`{"N":"%d"}`, yesterday.UnixMilli()): true,
		fmt.Sprintf(`{"S":"%d"}`, yesterday.Unix()):      true,
		`{"N":"1170000000"}`:                             true,
		`{"N":"3600"}`:                                   true,
		`{"S":"2020-01-02T03:04:05Z"}`:                   true,
		`{"BOOL":false}`:                                 true,

		// Other sources have no such rules.
		`1170000000`:                      false,
		fmt.Sprint(yesterday.UnixMilli()): false,
	} {
		in := must.Get(Open(strings.NewReader(`{"id":"a","end":`+field+`}`), Options{Key: "id", ExpiresField: "end"}))(t)
		good, bad := drainDecoder(t, in)
		if len(good) != 1 || good[0].NeverExpires != want || good[0].Expires.IsZero() != want {
			t.Errorf("%s: records %+v, bad %q; want NeverExpires %t", field, good, bad, want)
		}
	}
}

// Times and keys that a spreadsheet has rounded get one warning each. Exact scientific notation gets none.
func TestOpen_WarnsOfRoundedNumbers(t *testing.T) {
	const input = "id,end\na,1.935817689E+09\nb,1.94E+12\n4.00638E+12,1.95E+12\n4.00639E+12,\n"
	var notices []string
	in := must.Get(Open(strings.NewReader(input), Options{Key: "id", ExpiresField: "end", Notify: func(text string) { notices = append(notices, text) }}))(t)
	if good, bad := drainDecoder(t, in); len(good) != 4 {
		t.Errorf("records %+v, bad %q", good, bad)
	}

	if len(notices) != 2 || !strings.Contains(notices[0], "line 3") || !strings.Contains(notices[1], `line 4: a spreadsheet seems to have rounded the key "4.00638E+12"`) {
		t.Errorf("got the notices %q", notices)
	}
}
