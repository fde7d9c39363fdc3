package client

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// FuzzParsePlainEntry compares the parser with encoding/json. Its seeds also check that the usual lines take the fast path.
func FuzzParsePlainEntry(f *testing.F) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.UTC)
	for name, tc := range map[string]struct {
		key      string
		siblings []request.Sibling
		isPlain  bool
	}{
		"only a key":   {key: `a"\ü`, isPlain: true},
		"JSON":         {key: "k", siblings: []request.Sibling{{ID: "a", Modified: at, Data: []byte(`{"a":"\"}],"}`)}}, isPlain: true},
		"binary":       {key: "k", siblings: []request.Sibling{{ID: "a", Data: []byte{0xff, 0}}}, isPlain: true},
		"empty":        {key: "k", siblings: []request.Sibling{{ID: "a", Expires: at}}, isPlain: true},
		"binary key":   {key: "\xff"},
		"newline":      {key: "k", siblings: []request.Sibling{{ID: "a", Data: []byte("a\nb")}}},
		"metadata":     {key: "k", siblings: []request.Sibling{{ID: "a", Meta: map[string]string{"value": "v"}}}},
		"two siblings": {key: "k", siblings: []request.Sibling{{ID: "a"}, {ID: "b"}}},
	} {
		entry := request.Entry{Key: tc.key, Cursor: "c", Value: request.Value{Context: "x", ETag: "a", Siblings: tc.siblings}}
		line := must.Get(json.Marshal(wire.LineOf(entry)))(f)
		if _, isPlain := parsePlainEntry(append(line, '\n')); isPlain != tc.isPlain {
			f.Errorf("%s: plain is %t, want %t: %s", name, isPlain, tc.isPlain, line)
		}
		f.Add(line)
		f.Add(line[:len(line)-3])
	}

	f.Fuzz(func(t *testing.T, line []byte) {
		raw := append(bytes.Clone(line), '\n')
		got, isPlain := parsePlainEntry(raw)
		clear(raw) // as the next line does

		// The parser does not look for the bytes that no JSON encoder emits.
		if !isPlain || !utf8.Valid(line) || bytes.ContainsFunc(line, func(r rune) bool { return r < ' ' }) {
			return
		}
		var want wire.Line
		must.Do(t, json.Unmarshal(line, &want))
		if !reflect.DeepEqual(got, want.Entry()) {
			t.Errorf("%s is parsed as %+v, want %+v", line, got, want.Entry())
		}
	})
}
