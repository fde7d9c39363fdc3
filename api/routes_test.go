package api_test

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// The route table and openapi.yaml list exactly the same routes.
func TestRoutes_MatchContract(t *testing.T) {
	var documented []string
	for path, item := range contractOf(t).Paths.Map() {
		for method := range item.Operations() {
			documented = append(documented, method+" "+path)
		}
	}
	slices.Sort(documented)
	var served []string
	for _, r := range api.Routes() {
		served = append(served, r.Method+" "+r.Path)
	}
	slices.Sort(served)
	if diff := cmp.Diff(documented, served); diff != "" {
		t.Errorf("openapi.yaml and routes.go differ (-documented +served):\n%s", diff)
	}
}

// doUnchecked serves a request without validating the response against the OpenAPI document.
func doUnchecked(h http.Handler, method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, newRequest(method, path, ""))
	return w
}

func TestRoutes_AllowHeader(t *testing.T) {
	h := newServer(t, &fakeNode{})
	for path, methods := range map[string]string{
		"/v1/buckets/b/keys/k":     "GET, HEAD, PUT, DELETE, PATCH",
		"/v1/buckets/b/keys":       "GET, HEAD, DELETE",
		"/v1/buckets/b":            "GET, HEAD, PUT, DELETE",
		"/v1/cluster/settings":     "GET, HEAD, PUT",
		"/v1/cluster/layout/stage": "POST, DELETE",
		"/debug/pprof/symbol":      "GET, HEAD, POST",
	} {
		w := doUnchecked(h, "TRACE", path)
		if got := w.Header().Get("Allow"); w.Code != http.StatusMethodNotAllowed || got != methods {
			t.Errorf("%s allows %q with status %d, want %q", path, got, w.Code, methods)
		}
	}
}

// Paths are never cleaned, and a path does not match a route merely because it shares a prefix with it.
func TestRoutes_NearMisses(t *testing.T) {
	h := newServer(t, &fakeNode{value: oneValue()})
	for path, status := range map[string]int{
		"/v1/buckets/":           404,
		"/v1/buckets//":          404,
		"/v1/buckets/b/":         404,
		"/v1/buckets/b/key":      404,
		"/v1/buckets/b/keysx":    404,
		"/v1/buckets/b/explain":  404,
		"/v1/buckets//keys/k":    400,
		"/v1/buckets/b/keys/":    400,
		"/v1/buckets/b/keys//":   200,
		"/v1/cluster/":           404,
		"/v1/cluster/layout/x":   404,
		"//v1/cluster":           404,
		"/v1/cluster/../buckets": 404,
		"/livez/":                404,
		"/debug/pprof":           404,
	} {
		if w := doUnchecked(h, "GET", path); w.Code != status {
			t.Errorf("%s: status %d, want %d: %s", path, w.Code, status, w.Body)
		}
	}
}

func TestHead_MatchesGet(t *testing.T) {
	must.SkipUnlessLong(t)
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v")), 204)
	for path, item := range contractOf(t).Paths.Map() {
		if item.Get == nil {
			continue
		}
		if item.Head == nil {
			t.Errorf("HEAD %s is not documented", path)
			continue
		}
		statuses := func(op *openapi3.Operation) []string { return slices.Sorted(maps.Keys(op.Responses.Map())) }
		if diff := cmp.Diff(statuses(item.Get), statuses(item.Head)); diff != "" {
			t.Errorf("%s has different documented statuses (-GET +HEAD):\n%s", path, diff)
		}
		target := strings.NewReplacer("{bucket}", "default", "{key}", "k").Replace(path)
		get, head := doRequest(t, h, newRequest("GET", target, "")), doRequest(t, h, newRequest("HEAD", target, ""))
		names := func(h http.Header) []string {
			h.Del("Content-Length") // a listing may omit it
			return slices.Sorted(maps.Keys(h))
		}
		if diff := cmp.Diff(names(get.Header), names(head.Header)); diff != "" || get.StatusCode != head.StatusCode {
			t.Errorf("%s: GET returned %d and HEAD %d (-GET +HEAD):\n%s", target, get.StatusCode, head.StatusCode, diff)
		}
	}
}

// headerTimer records when the response header is written.
type headerTimer struct {
	*httptest.ResponseRecorder
	at time.Time
}

func (w *headerTimer) WriteHeader(status int) {
	w.at = time.Now()
	w.ResponseRecorder.WriteHeader(status)
}

// HEAD of a listing responds when GET would send its header, without scanning the whole bucket.
func TestHead_ListingRespondsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, tc := range map[string]struct {
			keys  *fakeNode
			after time.Duration
		}{
			"the bucket has keys":            {&fakeNode{entries: slices.Repeat([]request.Entry{{Key: "a", Cursor: "YQ"}}, 1000)}, 0},
			"the bucket is empty":            {&fakeNode{}, 0},
			"no key matches for a long time": {&fakeNode{before: func() { time.Sleep(time.Hour) }}, wire.Pulse},
		} {
			w, start := &headerTimer{ResponseRecorder: httptest.NewRecorder()}, time.Now()
			newServer(t, tc.keys).ServeHTTP(w, newRequest("HEAD", "/v1/buckets/b/keys?values=true", ""))
			if after := w.at.Sub(start); w.Code != 200 || w.Header().Get("Content-Type") != wire.NDJSON || w.Body.Len() != 0 || after != tc.after {
				t.Errorf("%s: status %d after %v, %v, %q; want 200 after %v", name, w.Code, after, w.Header(), w.Body, tc.after)
			}
		}
	})
}

// Every route that changes something, other than a single key, rejects the headers that it cannot honour.
func TestRoutes_RejectIgnoredHeaders(t *testing.T) {
	h := openNode(t).Handler()
	const key = "/v1/buckets/b/keys/k"
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v")), 204)

	headers := map[string]string{
		"If-Match":            `"other"`,
		"If-None-Match":       `"other"`,
		"If-Unmodified-Since": "Sat, 01 Jan 2000 00:00:00 GMT",
		"If-Expires-At":       "none",
		"Henge-Context":       "x",
		"Henge-Unknown":       "x",
	}
	for _, route := range []struct{ method, path, body string }{
		{"DELETE", "/v1/buckets/b/keys?prefix=k", ""},
		{"DELETE", "/v1/buckets/b", ""},
		{"PUT", "/v1/buckets/b", "{}"},
		{"POST", "/v1/buckets/b/batch", `{"delete":"k"}`},
		{"POST", lockPath, `{"holder":"a"}`},
		{"PUT", lockPath, `{"holder":"a","token":1}`},
		{"DELETE", lockPath + "?holder=a&token=1", ""},
		{"DELETE", "/v1/tokens/t", ""},
		{"PUT", "/v1/cluster/settings", "{}"},
	} {
		for name, value := range headers {
			r := newRequest(route.method, route.path, route.body)
			r.Header.Set(name, value)
			if p := decodeProblem(t, requireStatus(t, doRequest(t, h, r), 400)); p.Field != name {
				t.Errorf("%s %s with %s: %+v", route.method, route.path, name, p)
			}
		}
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200)

	// A drop honours If-Match: *.
	for _, status := range []int{204, 404} {
		drop := newRequest("DELETE", "/v1/buckets/b", "")
		drop.Header.Set("If-Match", "*")
		requireStatus(t, doRequest(t, h, drop), status)
	}
}
