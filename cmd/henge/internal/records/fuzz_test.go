package records

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/internal/testutil/must"
)

// checkDecoder checks that decoding terminates, and that each record's raw input decodes to the same record by itself,
// as it must in a --failed file.
func checkDecoder(t *testing.T, input string, o Options) {
	t.Helper()
	in, err := Open(strings.NewReader(input), o)
	if err != nil {
		return
	}
	for range len(input) + 2 { // each record consumes at least one byte
		record, err := in.Next()
		switch {
		case errors.As(err, new(*BadRecord)):
			continue
		case err != nil:
			return
		case record.Key == "" || record.Line < 1:
			t.Fatalf("a record without key or line: %+v", record)
		}
		alone := slices.Concat(in.Preamble, record.Raw)
		good, bad := drainDecoder(t, must.Get(Open(bytes.NewReader(alone), o))(t))
		if len(good) != 1 || bad != nil || good[0].Key != record.Key || !bytes.Equal(good[0].Value, record.Value) {
			t.Fatalf("%q reads as %+v, bad %v; want %+v", alone, good, bad, record)
		}
	}
	t.Fatal("decoder does not terminate")
}

func FuzzCSV(f *testing.F) {
	f.Add("id,n\na,\"1\n2\"\nb\n", false)
	f.Add("id\tn\tn\na\t\"x\" y\n", false)
	f.Add("id\tn\n a\"b", false)
	f.Add(" id | n\n----+---\n a | 1\n(1 row)\n", false)
	f.Add("id,n\na,\"\\\"1\\\\\"\nb,\\N\n", true)
	f.Fuzz(func(t *testing.T, input string, backslashes bool) {
		checkDecoder(t, input, Options{Format: CSV, Key: "id", Backslashes: backslashes})
	})
}

func FuzzJSON(f *testing.F) {
	f.Add("{\"id\":\"a\"}\n{\"id\":2}\n")
	f.Add("[\n  {\"id\": {\"S\": \"\\ud83d\\ude00\"},\n  \"in\": [1]},\n[{\"id\":1}]]")
	f.Fuzz(func(t *testing.T, input string) { checkDecoder(t, input, Options{Format: NDJSON, Key: "id"}) })
}

func FuzzJSONPath(f *testing.F) {
	f.Add(`{"a":[{"b":[{"id":"x"}]},{"b":null}],"next":1}`, "id")
	f.Add(`{"a":{"b":{"x":1,"y":[2]}}}`, "")
	f.Fuzz(func(t *testing.T, input, key string) { checkDecoder(t, input, Options{Records: "a.b", Key: key}) })
}

func FuzzExportFormat(f *testing.F) {
	f.Add(`{"key":"a","value":"x"}` + "\n" + `{"key_base64":"/w==","base64":"AAE="}`)
	f.Add(`{"key":"a","siblings":[{"id":"1","json":[1]},{"id":"2","value":"y"}]}`)
	f.Fuzz(func(t *testing.T, input string) { checkDecoder(t, input, Options{Format: Export}) })
}

// Check accepts plain text exactly if it is valid UTF-8, however the input is split into reads.
func FuzzEncoding(f *testing.F) {
	for _, seed := range []string{"id\ncafé", "id\ncaf\xc3", "\xff\xfei\x00\x00\xd8", "\x1f\x8b\x08"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		err := Check(iotest.HalfReader(strings.NewReader("text "+input)), Options{})
		if rejectNonText([]byte("text "+input)) == nil && (err == nil) != utf8.ValidString(input) {
			t.Errorf("%q: %v", input, err)
		}
		checkDecoder(t, input, Options{Format: NDJSON, Key: "id"})
	})
}

// A field that is not empty yields an error or a time after 1970, never "no expiry".
func FuzzExpiry(f *testing.F) {
	for _, seed := range []string{"1935817689", "1935817689000.5", "2031-05-06 09:08:09+02", "NaN"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		at, err := parseExpiry(text)
		if isNull := text == "" || strings.Contains(text, "{"); err == nil && !isNull && !at.After(time.Unix(0, 0)) {
			t.Errorf("%q is parsed as %v", text, at)
		}
	})
}
