package api_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/property"
)

// A single, well-formed range gets the same status, Content-Range and bytes as from http.ServeContent.
func TestByteRange_MatchesServeContent(t *testing.T) {
	node := &fakeNode{value: oneValue()}
	h := newServer(t, node)

	property.Check(t, func(t *rapid.T) {
		data := rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "data")
		node.value.Siblings[0].Data = data
		node.value.Siblings[0].Size = len(data)
		ifRange := rapid.SampledFrom([]string{"", "", `"t"`, `W/"t"`, `"other"`}).Draw(t, "If-Range")

		// Each case tries all ranges between a random position and those at the edges of the value.
		positions := []int{0, 1, len(data) - 1, len(data), len(data) + 1, rapid.IntRange(0, 2*len(data)).Draw(t, "position")}
		var ranges []string
		for _, first := range positions {
			ranges = append(ranges, fmt.Sprintf("bytes=%d-", first))
			if first > 0 { // ServeContent responds to an empty suffix with 206, but RFC 9110 makes it unsatisfiable
				ranges = append(ranges, fmt.Sprintf("bytes=-%d", first))
			}
			for _, last := range positions {
				if first <= last {
					ranges = append(ranges, fmt.Sprintf("bytes=%d-%d", first, last))
				}
			}
		}

		for _, byteRange := range ranges {
			r := newRequest("GET", key, "", "Range", byteRange)
			if ifRange != "" {
				r.Header.Set("If-Range", ifRange)
			}
			got, want := httptest.NewRecorder(), httptest.NewRecorder()
			h.ServeHTTP(got, r)
			want.Header().Set("Etag", `"t"`)
			http.ServeContent(want, r, "", time.Time{}, bytes.NewReader(data))

			if got, want := summarizeRange(got), summarizeRange(want); got != want {
				t.Fatalf("%s: got %s, want %s", byteRange, got, want)
			}
		}
	})
}

// summarizeRange formats the parts of a response that a range determines, which exclude the text of an error.
func summarizeRange(w *httptest.ResponseRecorder) string {
	summary := fmt.Sprintf("%d with Content-Range %q", w.Code, w.Header().Get("Content-Range"))
	if w.Code >= http.StatusBadRequest {
		return summary
	}
	return fmt.Sprintf("%s, Accept-Ranges %q and %s bytes: %x", summary, w.Header().Get("Accept-Ranges"), w.Header().Get("Content-Length"), w.Body)
}

func TestByteRange_Headers(t *testing.T) {
	const value, huge = "0123456789", "99999999999999999999"
	h := openNode(t).Handler()
	stale := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "old")), 204).Header.Get("Etag")
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, value)), 204)
	whole := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200)
	etag := whole.Header.Get("Etag")

	for name, tc := range map[string]struct {
		byteRange          string
		more               []string
		status             int
		contentRange, body string
	}{
		"middle":               {"bytes=2-4", nil, 206, "bytes 2-4/10", "234"},
		"suffix":               {"bytes=-3", nil, 206, "bytes 7-9/10", "789"},
		"unit in upper case":   {"BYTES=8-", nil, 206, "bytes 8-9/10", "89"},
		"empty list items":     {"bytes=, 2-4,", nil, 206, "bytes 2-4/10", "234"},
		"last overflows":       {"bytes=8-" + huge, nil, 206, "bytes 8-9/10", "89"},
		"suffix overflows":     {"bytes=-" + huge, nil, 206, "bytes 0-9/10", value},
		"first overflows":      {"bytes=" + huge + "-", nil, 416, "bytes */10", ""},
		"begins at the end":    {"bytes=10-", nil, 416, "bytes */10", ""},
		"empty suffix":         {"bytes=-0", nil, 416, "bytes */10", ""},
		"reversed":             {"bytes=4-2", nil, 200, "", value},
		"no positions":         {"bytes=-", nil, 200, "", value},
		"no dash":              {"bytes=2", nil, 200, "", value},
		"sign":                 {"bytes=+2-4", nil, 200, "", value},
		"negative suffix":      {"bytes=--2", nil, 200, "", value},
		"letter in a number":   {"bytes=2-" + huge + "x", nil, 200, "", value},
		"other unit":           {"lines=2-4", nil, 200, "", value},
		"several ranges":       {"bytes=0-1,4-5", nil, 200, "", value},
		"several open ranges":  {"bytes=8-,-1", nil, 200, "", value},
		"several headers":      {"bytes=0-1", []string{"Range", "bytes=4-5"}, 200, "", value},
		"If-Range holds":       {"bytes=2-4", []string{"If-Range", etag}, 206, "bytes 2-4/10", "234"},
		"If-Range is stale":    {"bytes=20-", []string{"If-Range", stale}, 200, "", value},
		"If-Range is weak":     {"bytes=2-4", []string{"If-Range", "W/" + etag}, 200, "", value},
		"If-Range is a date":   {"bytes=2-4", []string{"If-Range", whole.Header.Get("Last-Modified")}, 200, "", value},
		"If-Match comes first": {"bytes=20-", []string{"If-Match", stale}, 412, "", ""},
		"not modified":         {"bytes=20-", []string{"If-None-Match", etag}, 304, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "", append(tc.more, "Range", tc.byteRange)...)), tc.status)
			if contentRange := got.Header.Get("Content-Range"); contentRange != tc.contentRange || tc.body != "" && got.body != tc.body {
				t.Errorf("got %q with Content-Range %q, want %q with %q", got.body, contentRange, tc.body, tc.contentRange)
			}
		})
	}
}

// A range applies to every GET that returns the bytes of one value, and to no other request.
func TestByteRange_OnlySingleValues(t *testing.T) {
	h := openNode(t).Handler()
	send := func(method, target, body string, status int, headers ...string) *testResponse {
		t.Helper()
		return requireStatus(t, doRequest(t, h, newRequest(method, target, body, append(headers, "Range", "bytes=1-2")...)), status)
	}

	absent := send("GET", key, "", 404).Header.Get(wire.Context)
	left := send("PUT", key, "left", 200, "Prefer", "return=representation")
	head := send("HEAD", key, "", 200)
	if left.body != "left" || head.Header.Get("Content-Length") != "4" || head.Header.Get("Accept-Ranges") != "bytes" {
		t.Errorf("PUT returned %q, and HEAD %v", left.body, head.Header)
	}

	send("PUT", key, "right", 204, wire.Context, absent)
	if all := send("GET", key, "", 300); len(decodeJSON[wire.Set](t, all).Siblings) != 2 || all.Header.Get("Accept-Ranges") != "" {
		t.Errorf("the siblings were returned as %s with %v", all.body, all.Header)
	}
	for query, want := range map[string]string{"?siblings=latest": "ig", "?sibling=" + left.Header.Get(wire.SiblingID): "ef"} {
		if got := send("GET", key+query, "", 206); got.body != want {
			t.Errorf("%s returned %q, want %q", query, got.body, want)
		}
	}
	send("GET", key+"?siblings=latest", "", 200, "If-Range", left.Header.Get("Etag")) // the client has parts of the other sibling

	send("PUT", key, "", 204)
	send("GET", key, "", 200)
}
