// Package page (not needed by applications) serves the web console. The console is a single static HTML file that
// fetches its data from the serving node by relative URLs, so it also works under a path prefix.
//
// To prevent cross-site scripting, the script inserts names, keys and values only as text nodes, and the
// Content-Security-Policy allows only the file's own script and style sheet.
package page

import (
	"crypto/sha256"
	_ "embed" // page.html
	"encoding/base64"
	"encoding/hex"
	"io"
	"net/http"
	"strconv"
	"strings"
)

//go:embed page.html
var pageHTML string

// Page is an http.Handler that serves the console at any path.
type Page struct{ html, etag, csp string }

// New returns the console of a node.
func New() *Page { return newPage(pageHTML) }

// NewDev returns the console of henge dev, which can also kill and restart nodes.
func NewDev() *Page { return newPage(strings.Replace(pageHTML, "<html ", "<html data-dev ", 1)) }

func newPage(html string) *Page {
	// A browser converts line ends to LF before it checks an element's hash, and a copy of the source may have CRLF.
	html = strings.ReplaceAll(html, "\r\n", "\n")

	sum := sha256.Sum256([]byte(html))
	return &Page{html: html, etag: `"` + hex.EncodeToString(sum[:8]) + `"`, csp: strings.Join([]string{
		"default-src 'none'", "script-src " + cspHash(html, "script"), "style-src " + cspHash(html, "style"),
		"img-src data:", "connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
	}, "; ")}
}

// cspHash returns the Content-Security-Policy hash source for the content of the named inline element.
func cspHash(html, element string) string {
	_, text, _ := strings.Cut(html, "<"+element+">")
	text, _, _ = strings.Cut(text, "</"+element+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// ServeHTTP sends the console, or 304 if the browser's cached copy is current.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", p.csp)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", p.etag)
	if strings.Contains(r.Header.Get("If-None-Match"), p.etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Length", strconv.Itoa(len(p.html)))
	if r.Method != http.MethodHead {
		_, _ = io.WriteString(w, p.html) // fails only if the browser has disconnected
	}
}
