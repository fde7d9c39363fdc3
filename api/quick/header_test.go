package quick

import (
	"bytes"
	"maps"
	"net/http"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Headers are sanitized as by net/http, so that user input cannot inject a header.
func TestHeader_MatchesNetHTTP(t *testing.T) {
	for name, tc := range map[string]struct {
		set   []headerField // set first, with SetHeader
		asMap http.Header   // set afterwards, through the map
	}{
		"fields":     {set: []headerField{{"Spaced", " a\t"}, {"Plain", "old"}, {"Empty", ""}, {"Utf8", "é"}, {"Plain", "a b"}}},
		"line break": {set: []headerField{{"Plain", "a"}, {"Broken", "a\r\nInjected: b"}}},
		"map": {
			set:   []headerField{{"Plain", "a"}, {"Twice", "old"}},
			asMap: http.Header{"Twice": {"a", "b"}, "None": {}, "Broken": {"a\r\nInjected: b"}, "Bad\r\nName": {"a"}},
		},
	} {
		w, header := &responseWriter{status: http.StatusNoContent}, http.Header{}
		early := w.Header()                // a handler may keep the map from before SetHeader
		w.SetHeader("Content-Length", "0") // omitted with this status
		for _, f := range tc.set {
			w.SetHeader(f.name, f.value)
			header.Set(f.name, f.value)
		}
		maps.Copy(early, tc.asMap)
		maps.Copy(header, tc.asMap)

		var want bytes.Buffer
		must.Do(t, header.Write(&want))
		if got := string(w.header.appendTo(nil, w.omitsHeader)); got != want.String() {
			t.Errorf("%s: got header %q, want %q", name, got, &want)
		}
	}
}
