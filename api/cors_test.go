package api_test

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func urlAt(host, path string) string { return "http://" + host + path }

// newWebServer returns a server with the given Options.WebHosts. It is insecure, so that only the rules of all nodes apply.
func newWebServer(t *testing.T, s *fakeNode, hosts ...string) *api.Server {
	t.Helper()
	server, err := api.New(api.Options{Keys: s, Admin: s, WebHosts: hosts, Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	return server
}

// A browser sends requests on behalf of any page, even to loopback, so cross-origin writes are rejected.
func TestOrigin_RejectsCrossSiteWrites(t *testing.T) {
	s := &fakeNode{value: oneValue()}
	h := newWebServer(t, s)
	for name, headers := range map[string][]string{
		"Sec-Fetch-Site and Origin": {"Sec-Fetch-Site", "cross-site", "Origin", "http://example.org"},
		"Origin only":               {"Origin", "http://example.org"},
		"another port":              {"Sec-Fetch-Site", "same-site"},
	} {
		for _, r := range []struct{ method, target string }{
			{"PUT", key}, {"DELETE", key}, {"POST", "/v1/cluster/verify"}, {"PUT", "/v1/cluster/settings"},
		} {
			if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest(r.method, urlAt("127.0.0.1:7420", r.target), "{}", headers...)), 403)); p.Code != "cross_origin" || p.Outcome != "none" {
				t.Errorf("%s, %s: %+v", name, r.method, p)
			}
		}
		requireStatus(t, doRequest(t, h, newRequest("GET", urlAt("127.0.0.1:7420", key), "", headers...)), 200)
	}
	if s.calls != 3 {
		t.Errorf("%d requests were served, want the three reads", s.calls)
	}
	if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", urlAt("127.0.0.1:7420", key), "v", "Origin", "null")), 403)); !strings.Contains(p.Detail, "comes from a file") {
		t.Errorf("detail for a file origin: %q", p.Detail)
	}
	for name, headers := range map[string][]string{
		"not a browser":                      nil,
		"same origin":                        {"Sec-Fetch-Site", "same-origin", "Origin", "http://localhost"},
		"same origin without Sec-Fetch-Site": {"Origin", "http://localhost"},
	} {
		t.Run(name, func(t *testing.T) {
			requireStatus(t, doRequest(t, h, newRequest("PUT", urlAt("localhost", key), "v", headers...)), 204)
		})
	}
}

// With DNS rebinding, any site's name can resolve to the node, and the browser then treats its pages as same-origin.
func TestOrigin_RejectsDNSRebinding(t *testing.T) {
	page := func(host string) [][]string {
		return [][]string{{"Origin", "http://" + host}, {"Sec-Fetch-Site", "same-origin"}, {"Origin", "http://" + host, "Sec-Fetch-Site", "same-origin"}}
	}
	s := &fakeNode{value: oneValue()}
	h := newWebServer(t, s, "henge.example")
	for _, host := range []string{"evil.example:7420", "evil.example", "127.0.0.1.evil.example", "localhost.evil.example:80", "henge.example.evil"} {
		for _, headers := range page(host) {
			for _, method := range []string{"GET", "PUT", "DELETE"} {
				p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest(method, urlAt(host, key), "", headers...)), 403))
				if name, _, _ := strings.Cut(host, ":"); p.Code != "cross_origin" || !strings.Contains(p.Detail, "--web-host "+name+" ") {
					t.Errorf("%s for %s: %+v; want the option named", method, host, p)
				}
			}
		}
	}
	if s.calls > 0 {
		t.Errorf("%d rejected requests were served", s.calls)
	}
	for _, host := range []string{"127.0.0.1:7420", "10.1.2.3", "[::1]:7420", "localhost:7420", "LOCALHOST", "henge.example:7420", "Henge.Example."} {
		for _, headers := range page(host) {
			requireStatus(t, doRequest(t, h, newRequest("GET", urlAt(host, key), "", headers...)), 200)
			requireStatus(t, doRequest(t, h, newRequest("PUT", urlAt(host, key), "v", headers...)), 204)
		}
	}
	// Programs and typed URLs may use any host name.
	requireStatus(t, doRequest(t, h, newRequest("PUT", urlAt("any.example", key), "v")), 204)
	requireStatus(t, doRequest(t, h, newRequest("GET", urlAt("any.example", key), "", "Sec-Fetch-Site", "none")), 200)
}

// A proxy that rewrites Host makes a same-origin page look cross-origin, unless its host is in WebHosts.
func TestOrigin_BehindProxy(t *testing.T) {
	s := &fakeNode{}
	headers := []string{"Origin", "https://shop.example:8443"}
	for _, host := range []string{"127.0.0.1:7420", "upstream"} {
		p := decodeProblem(t, requireStatus(t, doRequest(t, newServer(t, s), newRequest("PUT", urlAt(host, key), "v", headers...)), 403))
		if strings.Contains(p.Title, "another site") || !strings.Contains(p.Detail, "--web-host ") {
			t.Errorf("rejected with %q: %s", p.Title, p.Detail)
		}
		requireStatus(t, doRequest(t, newWebServer(t, s, "shop.example"), newRequest("PUT", urlAt(host, key), "v", headers...)), 204)
	}
}

// Browsers send internationalized host names in Punycode.
func TestWebHost_Internationalized(t *testing.T) {
	for _, host := range []string{"münchen.example", "MÜNCHEN.example.", "xn--mnchen-3ya.example"} {
		h := newWebServer(t, &fakeNode{}, host)
		requireStatus(t, doRequest(t, h, newRequest("PUT", urlAt("xn--mnchen-3ya.example", key), "v", "Origin", "http://xn--mnchen-3ya.example")), 204)
	}
}

func TestWebHost_Validation(t *testing.T) {
	for _, name := range []string{"", "ü ü", "\xfc", "http://a", "a:80", "a/b", "*.a", "a b"} {
		if _, err := api.New(api.Options{Keys: &fakeNode{}, Admin: &fakeNode{}, WebHosts: []string{name}}); err == nil {
			t.Errorf("%q was accepted as a host", name)
		}
	}
	for _, name := range []string{"a", "a.example", "10.0.0.1", "::1"} {
		if err := api.CheckWebHost(name); err != nil {
			t.Error(err)
		}
	}
}

// A browser sends a preflight before a cross-origin write or token, and hides any response that does not name the
// page's origin.
func TestOrigin_CORSForWebHost(t *testing.T) {
	s := &fakeNode{value: oneValue()}
	h := newWebServer(t, s, "localhost")
	preflight := []string{"Origin", "http://localhost:5173", "Sec-Fetch-Site", "same-site", "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "authorization,henge-context"}
	for _, target := range []string{key, "/v1/cluster"} {
		got := requireStatus(t, doRequest(t, h, newRequest("OPTIONS", urlAt("localhost:7420", target), "", preflight...)), 204).Header
		for name, want := range map[string]string{
			"Access-Control-Allow-Origin": "http://localhost:5173", "Access-Control-Allow-Methods": "PUT",
			"Access-Control-Allow-Headers": "Authorization", "Vary": "Origin",
		} {
			if !strings.Contains(got.Get(name), want) {
				t.Errorf("%s is %q, want %q in it", name, got.Get(name), want)
			}
		}
	}
	for method, status := range map[string]int{"GET": 200, "PUT": 204, "POST": 405} { // errors must be readable too
		got := requireStatus(t, doRequest(t, h, newRequest(method, urlAt("localhost:7420", key), "v", preflight[:4]...)), status).Header
		if got.Get("Access-Control-Allow-Origin") != "http://localhost:5173" || got.Get("Access-Control-Expose-Headers") != "*" {
			t.Errorf("%s: CORS headers are missing: %v", method, got)
		}
	}
	preflight[1] = "http://evil.example"
	got := doRequest(t, h, newRequest("OPTIONS", urlAt("localhost:7420", key), "", preflight...))
	if p := decodeProblem(t, requireStatus(t, got, 403)); !strings.Contains(p.Detail, "--web-host evil.example") || got.Header.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("unlisted origin: %+v, %v", p, got.Header)
	}
	if got := requireStatus(t, doRequest(t, h, newRequest("GET", urlAt("localhost:7420", key), "", preflight[:4]...)), 200).Header; got.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("an unlisted origin may read the response: %v", got)
	}
}

// A node that trusts its machine rejects the reads of foreign pages, or makes the browser withhold the response.
func TestOrigin_LocalOnlyReads(t *testing.T) {
	const served, withheld, rejected = "served", "withheld", "rejected"
	for name, tc := range map[string]struct {
		host    string
		headers []string
		want    string
	}{
		"program at an address":          {"127.0.0.1:7420", nil, served},
		"program at an upstream's name":  {"henge_nodes", nil, served},
		"program in a container":         {"host.docker.internal:7420", nil, served},
		"program below localhost":        {"db.localhost", nil, served},
		"program at a web host":          {"Shop.Example.:7420", nil, served},
		"httptest":                       {"example.com", nil, served},
		"httptest's subdomain":           {"www.example.com", nil, served},
		"name in a hosts file":           {"localhost.localdomain:7420", nil, served},
		"name for tests":                 {"db.shop.test", nil, served},
		"name in a home network":         {"nas.home.arpa", nil, served},
		"rebinding":                      {"evil.example:7420", nil, rejected},
		"rebinding by a similar name":    {"localhost.internal.test.evil.example", nil, rejected},
		"rebinding by a similar ending":  {"myexample.com", nil, rejected},
		"rebinding through a link":       {"evil.example", []string{"Referer", "https://shop.example/"}, rejected},
		"web host calls another name":    {"db.shop.example", []string{"Origin", "https://shop.example"}, served},
		"web host embeds":                {"localhost", []string{"Sec-Fetch-Site", "cross-site", "Referer", "https://shop.example/"}, served},
		"foreign page embeds":            {"localhost", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "script"}, rejected},
		"foreign page fetches":           {"localhost", []string{"Sec-Fetch-Site", "cross-site", "Origin", "null", "Referer", "https://shop.example/"}, rejected},
		"page on another port has frame": {"localhost", []string{"Sec-Fetch-Site", "same-site", "Sec-Fetch-Dest", "iframe"}, rejected},
		"link":                           {"localhost", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, withheld},
		"browser names no site":          {"0.0.0.0:7420", []string{"User-Agent", "Mozilla/5.0"}, withheld},
	} {
		read := func(opts api.Options, anonymous string) string {
			node := &fakeNode{value: oneValue(), settings: ring.Settings{Anonymous: anonymous}}
			opts.Keys = node
			opts.Admin = node
			opts.WebHosts = []string{"shop.example"}
			r := doRequest(t, must.Get(api.New(opts))(t), newRequest("GET", urlAt(tc.host, key), "", tc.headers...))
			switch {
			case r.StatusCode == 403 && decodeProblem(t, r).Code == "cross_origin":
				return rejected
			case r.Header.Get("Cross-Origin-Resource-Policy") == "same-origin" && r.Header.Get("X-Frame-Options") == "SAMEORIGIN":
				return withheld
			}
			return served
		}

		for _, anonymous := range []string{"", ring.AnonymousRead} {
			if got := read(api.Options{}, anonymous); got != tc.want {
				t.Errorf("%s, anonymous=%q: %s, want %s", name, anonymous, got, tc.want)
			}
		}

		// An operator who has decided on the access of other machines has also decided on that of pages.
		hasSecret := api.Options{IsAdmin: func(string) bool { return false }}
		for _, got := range []string{read(api.Options{Insecure: true}, ""), read(hasSecret, ring.AnonymousRead), read(api.Options{}, ring.AnonymousNone)} {
			if got != served {
				t.Errorf("%s: %s by a node that is not local-only", name, got)
			}
		}
	}
}
