package records

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// repeatReader returns text a fixed number of times.
type repeatReader struct {
	text string
	left int // remaining repetitions
	r    *strings.Reader
}

func (r *repeatReader) Read(p []byte) (int, error) {
	if r.r == nil || r.r.Len() == 0 {
		if r.left == 0 {
			return 0, io.EOF
		}
		r.left--
		r.r = strings.NewReader(r.text)
	}
	return r.r.Read(p)
}

// The lookahead buffer does not grow with the length of the input, even if every record is malformed.
func TestDecode_BoundedMemory(t *testing.T) {
	must.SkipUnlessLong(t)
	const times = 100_000
	for name, c := range map[string]struct{ begin, again string }{
		"rows":                      {"id,n\n", "a,\"b\nc\"\n"},
		"rows with unclosed quotes": {"id,n\n", "a,\"b\n"},
		"array on one line":         {"[", `{"id":"a","n":[{}]},`},
		"truncated lines":           {"{\"id\":\"a\"}\n", "{\"id\":\"a\",\"n\":[\n"},
	} {
		t.Run(name, func(t *testing.T) {
			in, err := Open(io.MultiReader(strings.NewReader(c.begin), &repeatReader{text: c.again, left: times}), Options{Key: "id"})
			if err != nil {
				t.Fatal(err)
			}
			keys, ok := in.Decoder.(*keyDecoder)
			if !ok {
				t.Fatalf("got a %T, want a keyDecoder", in.Decoder)
			}
			var text *lookaheadBuffer
			switch d := keys.Decoder.(type) {
			case *csvDecoder:
				text = d.text
			case *jsonDecoder:
				text = d.values.text
			}
			n := 0
			for ; ; n++ {
				_, err := in.Next()
				if _, passed := errors.AsType[*BadRecord](err); err != nil && !passed {
					break
				}
				if cap(text.buf) > 4*pageSize {
					t.Fatalf("after %d records %d bytes are in memory", n, cap(text.buf))
				}
			}
			if n < times {
				t.Errorf("%d records, want at least %d", n, times)
			}
		})
	}
}
