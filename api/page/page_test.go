package page

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// requestPage sends a request to p. headers alternates names and values.
func requestPage(p *Page, method string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "/", http.NoBody)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w
}

func TestPage_SecurityHeaders(t *testing.T) {
	for name, p := range map[string]*Page{"node console": New(), "dev console": NewDev()} {
		w := requestPage(p, "GET")
		policy, html := w.Header().Get("Content-Security-Policy"), w.Body.String()
		for element, directive := range map[string]string{"script": "script-src", "style": "style-src"} {
			found := regexp.MustCompile(`(?s)<`+element+`[^>]*>(.*?)</`+element+`>`).FindAllStringSubmatch(html, -1)
			if len(found) != 1 {
				t.Fatalf("%s: got %d %s elements, want 1", name, len(found), element)
			}
			sum := sha256.Sum256([]byte(found[0][1]))
			if want := directive + " 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "';"; !strings.Contains(policy, want) {
				t.Errorf("%s: the policy is %s, want %s", name, policy, want)
			}
		}
		for _, want := range []string{"default-src 'none';", "connect-src 'self';", "frame-ancestors 'none'"} {
			if !strings.Contains(policy, want) {
				t.Errorf("%s: the policy is %s, want %s", name, policy, want)
			}
		}
		for header, want := range map[string]string{"X-Content-Type-Options": "nosniff", "Referrer-Policy": "no-referrer", "Content-Type": "text/html; charset=utf-8"} {
			if got := w.Header().Get(header); got != want {
				t.Errorf("%s: %s is %q, want %q", name, header, got, want)
			}
		}
		if strings.Contains(html, "data-dev ") != (name == "dev console") {
			t.Errorf("%s: wrong data-dev attribute in %.60s", name, html)
		}
	}
}

// The page and its hashes do not depend on the line ends of the embedded file.
func TestPage_CRLF(t *testing.T) {
	want := New()
	if got := newPage(strings.ReplaceAll(want.html, "\n", "\r\n")); *got != *want {
		t.Errorf("the page differs; its policy is %s, want %s", got.csp, want.csp)
	}
}

// The console must not parse strings as markup, which would allow script injection, or use inline handlers, inline
// styles or absolute URLs, which break under its Content-Security-Policy or a path prefix.
func TestPage_NoUnsafeConstructs(t *testing.T) {
	for _, bad := range []string{`innerHTML`, `insertAdjacentHTML`, `document.write`, `eval\(`, `https?://[a-z]`, `<[a-z]+[^>]* on[a-z]+="`, `<[a-z]+[^>]* style="`, `fetch\(['"` + "`" + `]/`} {
		if found := regexp.MustCompile(bad).FindString(pageHTML); found != "" {
			t.Errorf("page.html contains %s", found)
		}
	}
}

func TestPage_ConditionalGet(t *testing.T) {
	first := requestPage(New(), "GET")
	tag := first.Header().Get("ETag")
	for _, cached := range []string{tag, "W/" + tag, `"other", ` + tag} {
		if w := requestPage(New(), "GET", "If-None-Match", cached); w.Code != http.StatusNotModified || w.Body.Len() > 0 || w.Header().Get("ETag") != tag {
			t.Errorf("If-None-Match %s: got status %d and %d bytes", cached, w.Code, w.Body.Len())
		}
	}
	if w := requestPage(New(), "GET", "If-None-Match", `"other"`); w.Code != http.StatusOK || w.Body.String() != pageHTML {
		t.Errorf("stale If-None-Match: got status %d and %d bytes", w.Code, w.Body.Len())
	}
	if w := requestPage(New(), "HEAD"); w.Code != http.StatusOK || w.Body.Len() > 0 || w.Header().Get("Content-Length") != first.Header().Get("Content-Length") {
		t.Errorf("HEAD: got status %d and %d bytes", w.Code, w.Body.Len())
	}
	if other := requestPage(NewDev(), "GET").Header().Get("ETag"); other == tag {
		t.Error("the dev console and the node console have the same ETag")
	}
}
