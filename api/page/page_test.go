package page

import (
	"crypto/sha256"
	"encoding/base64"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hengedb/henge/internal/testutil/must"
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
			want := directive
			for _, match := range found {
				sum := sha256.Sum256([]byte(match[1]))
				want += " 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
			}
			if !strings.Contains(policy, want+";") {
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

func sourceNames(t *testing.T) []string {
	t.Helper()
	return append(must.Get(fs.Glob(sources, "js/*"))(t), "page.html", "page.css")
}

// The page includes every file, and no script has a text that would end its element or hide the end.
func TestPage_InlinesAllFiles(t *testing.T) {
	for _, name := range sourceNames(t) {
		text := readSource(sources, name)
		if name != "page.html" && (!strings.Contains(New().html, text) || strings.Contains(text, "</") || strings.Contains(text, "<!--")) {
			t.Errorf("page.html does not name %s, or that cannot be inlined", name)
		}
	}
}

// The page and its hashes do not depend on the line ends of the embedded files.
func TestPage_CRLF(t *testing.T) {
	converted := fstest.MapFS{}
	for _, name := range sourceNames(t) {
		converted[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(readSource(sources, name), "\n", "\r\n"))}
	}
	if got, want := newPage(converted, "<html "), New(); *got != *want {
		t.Errorf("the page differs; its policy is %s, want %s", got.csp, want.csp)
	}
}

// The console must not parse strings as markup, which would allow script injection, or use inline handlers, inline
// styles or absolute URLs, which break under its Content-Security-Policy or a path prefix.
func TestPage_NoUnsafeConstructs(t *testing.T) {
	for _, bad := range []string{`innerHTML`, `insertAdjacentHTML`, `document.write`, `eval\(`, `https?://[a-z]`, `<[a-z]+[^>]* on[a-z]+="`, `<[a-z]+[^>]* style="`, `fetch\(['"` + "`" + `]/`} {
		if found := regexp.MustCompile(bad).FindString(New().html); found != "" {
			t.Errorf("the page contains %s", found)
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
	if w := requestPage(New(), "GET", "If-None-Match", `"other"`); w.Code != http.StatusOK || w.Body.String() != New().html {
		t.Errorf("stale If-None-Match: got status %d and %d bytes", w.Code, w.Body.Len())
	}
	if w := requestPage(New(), "HEAD"); w.Code != http.StatusOK || w.Body.Len() > 0 || w.Header().Get("Content-Length") != first.Header().Get("Content-Length") {
		t.Errorf("HEAD: got status %d and %d bytes", w.Code, w.Body.Len())
	}
	if other := requestPage(NewDev(), "GET").Header().Get("ETag"); other == tag {
		t.Error("the dev console and the node console have the same ETag")
	}
}
