// Package page (not needed by applications) serves the web console. The console is a static page that fetches its data from
// the serving node by URLs below its own, so it also works under a path prefix.
//
// Its source is page.html, page.css and a script for each panel in js, with no build step. The server inlines them into one
// response, so that a browser behind a load balancer never mixes the files of two releases.
//
// To prevent cross-site scripting, the scripts insert names, keys and values only as text nodes, and the
// Content-Security-Policy allows only the page's own scripts and style sheet.
//
// The tests in a browser are TestConsole_* in internal/node/integration.
package page

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"io"
	"io/fs"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

//go:embed page.html page.css js
var sources embed.FS

// Page is an http.Handler that serves the console at any path.
type Page struct{ html, etag, csp string }

// New returns the console of a node.
func New() *Page { return nodePage() }

// NewDev returns the console of henge dev, which can also kill and restart nodes.
func NewDev() *Page { return newPage(sources, "<html data-dev ") }

var nodePage = sync.OnceValue(func() *Page { return newPage(sources, "<html ") })

// newPage assembles the page from its sources, and begins it with the given tag.
func newPage(files fs.FS, htmlTag string) *Page {
	html := strings.Replace(readSource(files, "page.html"), "<html ", htmlTag, 1)
	html, styles := inline(files, html, "style", `<link rel="stylesheet" href="(.*)">`)
	html, scripts := inline(files, html, "script", `<script src="(.*)"></script>`)

	sum := sha256.Sum256([]byte(html))
	return &Page{html: html, etag: `"` + hex.EncodeToString(sum[:8]) + `"`, csp: strings.Join([]string{
		"default-src 'none'", "script-src " + scripts, "style-src " + styles,
		"img-src data:", "connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
	}, "; ")}
}

// inline replaces each match of the pattern by an element with the content of the file that the match names. It also returns
// the hash sources that allow these elements in a Content-Security-Policy.
func inline(files fs.FS, html, element, pattern string) (inlined, hashSources string) {
	var hashes []string
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(html, -1) {
		text := readSource(files, match[1])
		html = strings.Replace(html, match[0], "<"+element+">"+text+"</"+element+">", 1)

		sum := sha256.Sum256([]byte(text))
		hashes = append(hashes, "'sha256-"+base64.StdEncoding.EncodeToString(sum[:])+"'")
	}
	return html, strings.Join(hashes, " ")
}

func readSource(files fs.FS, name string) string {
	text, err := fs.ReadFile(files, name)
	if err != nil {
		panic("page: " + err.Error()) // the files are embedded, so every test of the package would fail
	}

	// A browser converts line ends to LF before it checks an element's hash, and a copy of the source may have CRLF.
	return strings.ReplaceAll(string(text), "\r\n", "\n")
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
