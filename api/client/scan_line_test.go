package client

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/must"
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

// FuzzParsePlainGet is FuzzParsePlainEntry for the results of a batch.
func FuzzParsePlainGet(f *testing.F) {
	item := &request.Item{Get: "k"}
	for name, tc := range map[string]struct {
		siblings []request.Sibling
		err      error
		isPlain  bool
	}{
		"JSON":         {siblings: []request.Sibling{{ID: "a", Data: []byte(`{"a":"\"},"}`)}}, isPlain: true},
		"binary":       {siblings: []request.Sibling{{ID: "a", Data: []byte{0xff, 0}}}, isPlain: true},
		"empty":        {siblings: []request.Sibling{{ID: "a", Expires: time.Unix(1e9, 0)}}, isPlain: true},
		"newline":      {siblings: []request.Sibling{{ID: "a", Data: []byte("a\nb")}}},
		"metadata":     {siblings: []request.Sibling{{ID: "a", Meta: map[string]string{"value": "v"}}}},
		"two siblings": {siblings: []request.Sibling{{ID: "a"}, {ID: "b"}}},
		"absent":       {err: request.ErrNotFound},
	} {
		value := request.Value{Context: "x", ETag: "a", Siblings: tc.siblings, Answers: request.Answers{Need: 2, Got: 3, Primary: 1}}
		line := must.Get(json.Marshal(wire.ResultOf(17, item, request.BatchResult{Value: value, Err: tc.err})))(f)
		if _, _, isPlain := parsePlainGet(append(line, '\n')); isPlain != tc.isPlain {
			f.Errorf("%s: plain is %t, want %t: %s", name, isPlain, tc.isPlain, line)
		}
		for end := range line {
			if _, _, isPlain := parsePlainGet(line[:end]); isPlain {
				f.Errorf("%s: accepted the truncated line %s", name, line[:end])
			}
		}
		f.Add(line)
	}

	f.Fuzz(func(t *testing.T, line []byte) {
		raw := append(bytes.Clone(line), '\n')
		n, got, isPlain := parsePlainGet(raw)
		clear(raw) // a value must not retain the whole response

		// The parser does not look for what no JSON encoder emits, such as leading zeros.
		if !isPlain || !utf8.Valid(line) || !json.Valid(line) {
			return
		}
		var want wire.BatchResult
		must.Do(t, json.Unmarshal(line, &want))
		decoded := want.Request(item)
		if n != *want.N || decoded.Err != nil || !reflect.DeepEqual(got, decoded.Value) {
			t.Errorf("%s is parsed as item %d with %+v, want %+v", line, n, got, want.Request(item))
		}
	})
}
