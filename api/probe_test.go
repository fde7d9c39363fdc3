package api_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestCluster_StatusLayoutExplain(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v")), 204)
	var status request.Status
	must.Do(t, json.Unmarshal([]byte(requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster", "")), 200).body), &status))
	if !status.Ready || len(status.Members) != 1 || status.Members[0].Health != "up" || status.Parts != 8 || status.Document.IsZero() {
		t.Errorf("status %+v", status)
	}
	var layout request.Layout
	must.Do(t, json.Unmarshal([]byte(requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster/layout", "")), 200).body), &layout))
	if len(layout.Replicas) != 8 || layout.Nodes[layout.Replicas[0][0]].ID != status.Node {
		t.Errorf("layout %+v", layout)
	}
	var e request.Explanation
	must.Do(t, json.Unmarshal([]byte(requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/explain/k", "")), 200).body), &e))
	if e.Key != "k" || len(e.Replicas) != 1 || len(e.Replicas[0].Siblings) != 1 || len(e.Answers) != 1 || !e.Answers[0].Found {
		t.Errorf("explanation %+v", e)
	}
}

func TestProbes_NotReadyReason(t *testing.T) {
	h := newServer(t, &fakeNode{err: errors.New("the cluster state")})
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster", "")), 200)
	for _, path := range []string{"/v1/cluster/layout", "/readyz"} {
		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("GET", path, "")), 503)); p.Code != "not_ready" || !strings.Contains(p.Detail, "the cluster state") {
			t.Errorf("%s: %+v", path, p)
		}
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", "/livez", "")), 200)
	requireStatus(t, doRequest(t, newServer(t, &fakeNode{}), newRequest("GET", "/v1/cluster/layout", "")), 503)
	requireStatus(t, doRequest(t, newServer(t, &fakeNode{err: request.ErrClosed}), newRequest("GET", "/readyz", "")), 503)
}

func TestProbes_NotJoined(t *testing.T) {
	node := openNode(t)
	must.Do(t, node.Drain(t.Context()))

	for _, method := range []string{"GET", "HEAD"} {
		requireStatus(t, doRequest(t, node.Handler(), newRequest(method, "/joinedz", "")), 503)
	}
}

func TestProbes_Ready(t *testing.T) {
	h := openNode(t).Handler()
	for _, method := range []string{"GET", "HEAD"} {
		for _, path := range []string{"/livez", "/v1/node/livez", "/readyz", "/joinedz", "/openapi.yaml", "/metrics", "/v1/cluster", "/v1/cluster/layout"} {
			requireStatus(t, doRequest(t, h, newRequest(method, path, "")), 200)
		}
	}
	contract := must.Get(os.ReadFile("openapi.yaml"))(t)
	if served := doRequest(t, h, newRequest("GET", "/openapi.yaml", "")).body; served != string(contract) {
		t.Error("the served document differs from openapi.yaml")
	}
}

func TestPprof_OptIn(t *testing.T) {
	profiled, bare := openNode(t).Handler(), newServer(t, &fakeNode{})
	for _, method := range []string{"GET", "POST"} {
		requireStatus(t, doRequest(t, profiled, newRequest(method, "/debug/pprof/", "")), 200)
		if p := decodeProblem(t, requireStatus(t, doRequest(t, bare, newRequest(method, "/debug/pprof/", "")), 404)); p.Code != "no_route" {
			t.Errorf("problem %+v", p)
		}
	}
}

// /metrics is valid Prometheus text format, and counts the requests served.
func TestMetrics_ExpositionFormat(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v")), 204)
	requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200)
	requireStatus(t, doRequest(t, h, newRequest("GET", key+"?r=banana", "")), 400)
	page := requireStatus(t, doRequest(t, h, newRequest("GET", "/metrics", "")), 200).body
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families := must.Get(parser.TextToMetricFamilies(strings.NewReader(page)))(t)
	for _, line := range []string{
		`henge_http_requests_total{code="204",verb="put"} 1`, `henge_http_requests_total{code="200",verb="get"} 1`,
		`henge_http_requests_total{code="400",verb="get"} 1`, `henge_http_request_seconds_count{verb="get"} 2`,
		`henge_http_bodies_bytes 0`, `henge_ready 1`, `henge_member_up{`,
	} {
		if !strings.Contains(page, line) {
			t.Errorf("/metrics lacks %s", line)
		}
	}
	for name, family := range families {
		if !strings.HasPrefix(name, "henge_") || family.GetHelp() == "" {
			t.Errorf("%s: %q; want a name that begins with henge_, and help", name, family.GetHelp())
		}
	}
}

func TestOptions_Invalid(t *testing.T) {
	if _, err := api.New(api.Options{}); err == nil {
		t.Error("New accepted options without Keys")
	}
	if _, err := api.New(api.Options{Keys: &fakeNode{}, Admin: &fakeNode{}, MaxBodies: -1}); err == nil {
		t.Error("New accepted a negative MaxBodies")
	}
}

// The web console is served without a token, but its data is not.
func TestConsole_ServedWithoutToken(t *testing.T) {
	h := newServer(t, &fakeNode{settings: ring.Settings{Anonymous: ring.AnonymousNone}})
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/cluster", "")), 401)
	w := requireStatus(t, doRequest(t, h, newRequest("GET", "/", "")), 200)
	if !strings.HasPrefix(w.body, "<!doctype html>") || !strings.Contains(w.Header.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("the page begins with %.40q, and has %v", w.body, w.Header)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", "/", "", "If-None-Match", w.Header.Get("Etag"))), 304)
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/", "")), 405)
	for _, path := range []string{"/index.html", "//", "/v1", "/v1/"} {
		requireStatus(t, doRequest(t, h, newRequest("GET", path, "")), 404)
	}
}

// The web console uses relative URLs, so that an application can mount the handler below a prefix.
func TestConsole_BelowPrefix(t *testing.T) {
	h := http.StripPrefix("/henge", openNode(t).Handler())
	for path, want := range map[string]string{"/henge/": "<!doctype html>", "/henge/v1/cluster/view": `{"at":`} {
		if w := doUnchecked(h, "GET", path); w.Code != 200 || !strings.HasPrefix(w.Body.String(), want) {
			t.Errorf("%s returned %d %.40q, want %s", path, w.Code, w.Body, want)
		}
	}
}

func TestPprof_Profiles(t *testing.T) {
	h := openNode(t).Handler()
	const gzipMagic = "\x1f\x8b"
	for _, tc := range []struct {
		path   string
		status int
		want   string
	}{
		{"", 200, "goroutine"},
		{"cmdline", 200, os.Args[0]},
		{"goroutine?debug=2", 200, "TestPprof_Profiles"},
		{"heap?gc=1", 200, gzipMagic},
		{"profile?seconds=0.01", 200, gzipMagic},
		{"trace?seconds=0.01", 200, "trace"},
		{"profile?seconds=soon", 400, "seconds"},
		{"heap?seconds=0.01", 200, gzipMagic},
		{"heap?seconds=-1", 400, "seconds"},
		{"missing", 404, "no such profile"},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, newRequest("GET", "/debug/pprof/"+tc.path, ""))
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s: status %d and %.60q, want %d and %q", tc.path, w.Code, w.Body, tc.status, tc.want)
		}
	}
}

var connectionsProfile = pprof.NewProfile("henge.test.connections")

// A delta profile counts only the samples that were added while it was recorded.
func TestPprof_DeltaProfile(t *testing.T) {
	node := &fakeNode{}
	h := must.Get(api.New(api.Options{Keys: node, Admin: node, Pprof: true}))(t)
	synctest.Test(t, func(t *testing.T) {
		addSamples := func(count int) {
			for range count {
				connectionsProfile.Add(new(int), 0)
			}
		}
		addSamples(5)
		time.AfterFunc(time.Second, func() { addSamples(3) })

		w := httptest.NewRecorder()
		h.ServeHTTP(w, newRequest("GET", "/debug/pprof/"+connectionsProfile.Name()+"?seconds=2", ""))
		var total int64
		for _, sample := range must.Get(profile.Parse(w.Body))(t).Sample {
			total += sample.Value[0]
		}
		if total != 3 {
			t.Errorf("the profile has %d samples, want 3", total)
		}
	})
}
