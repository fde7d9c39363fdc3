package quick

import (
	"bytes"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/wire"
)

const (
	// maxHeaderSize is the largest request header that this package parses. Larger ones go to net/http.
	maxHeaderSize = 16 << 10
	// maxBodySize is the largest request body that this package handles. For larger ones, the overhead of net/http is
	// negligible.
	maxBodySize = 64 << 10
)

// parseResult classifies the input as a complete request that this package can serve, the start of one, or something
// that only net/http can handle.
type parseResult int

const (
	parseUnsupported parseResult = iota
	parseIncomplete
	parseComplete
)

// parsedRequest holds a request together with what it points to, so that all of it takes one allocation.
type parsedRequest struct {
	inbound.Request
	body   requestBody
	fields [12]string // backs the first six fields of Header
}

// requestBody is a request body that has been received in full.
type requestBody struct{ bytes.Reader }

// Close does nothing.
func (*requestBody) Close() error { return nil }

// parseRequest parses the request at the start of b, and returns the number of bytes that it occupies. The request is a
// copy of template, and its body aliases b.
func parseRequest(b []byte, template *inbound.Request, acceptsTarget func(target string) bool) (_ *inbound.Request, used int, result parseResult) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		hasBareLF := bytes.Count(b, []byte("\n")) > bytes.Count(b, []byte("\r\n")) // a bare LF may end the header too, so waiting for CRLF could hang
		if hasBareLF || len(b) > maxHeaderSize {
			return nil, 0, parseUnsupported
		}
		return nil, 0, parseIncomplete
	}
	if end > maxHeaderSize {
		return nil, 0, parseUnsupported
	}

	// Copy the header once. The target and all values are substrings of that copy.
	line, fields, _ := strings.Cut(string(b[:end+2]), "\r\n")
	r := &parsedRequest{Request: *template}
	if !r.parseRequestLine(line, acceptsTarget) || !r.parseHeaders(fields) {
		return nil, 0, parseUnsupported
	}

	used = end + 4 + int(r.ContentLength)
	if used > len(b) {
		return nil, 0, parseIncomplete
	}
	if r.Method == http.MethodPost && used < len(b) && (b[used] == '\r' || b[used] == '\n') {
		return nil, 0, parseUnsupported // net/http skips line breaks after a POST, but only if it has served that
	}
	r.Body = http.NoBody
	if r.ContentLength > 0 {
		r.body.Reset(b[end+4 : used])
		r.Body = &r.body
	}
	return &r.Request, used, parseComplete
}

// parseRequestLine parses the method, target and version. It returns false if the request must be left to net/http.
func (r *parsedRequest) parseRequestLine(line string, acceptsTarget func(target string) bool) bool {
	method, rest, _ := strings.Cut(line, " ")
	target, version, _ := strings.Cut(rest, " ")
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut, http.MethodDelete, http.MethodPatch, http.MethodPost:
	default:
		return false
	}
	if version != "HTTP/1.1" || !isVisibleASCII(target) || !acceptsTarget(target) {
		return false
	}
	r.Method = method
	r.RequestURI = target

	r.Path, r.RawQuery, _ = strings.Cut(target, "?")
	if isPlainPath(r.Path) {
		return true
	}

	// Only net/url knows which escapes are valid.
	parsed, err := url.ParseRequestURI(target)
	if err != nil {
		return false
	}
	r.Path = inbound.RawPath(parsed)
	return true
}

// parseHeaders parses header lines that end in "\r\n". It returns false if the request must be left to net/http.
func (r *parsedRequest) parseHeaders(fields string) bool {
	r.Header = inbound.NewHeader(r.fields[:])
	for fields != "" {
		var line string
		line, fields, _ = strings.Cut(fields, "\r\n")
		name, value, hasColon := strings.Cut(line, ":")
		if !hasColon || !isSimpleHeaderName(name) || !isPrintable(value) {
			return false
		}
		if !r.addHeader(textproto.CanonicalMIMEHeaderKey(name), textproto.TrimString(value)) {
			return false
		}
	}

	if r.Method == http.MethodPost { // only as a put or delete, because other responses may be streams
		return r.Host != "" && r.Header.Values(wire.Method) != nil
	}
	mayHaveBody := r.Method == http.MethodPut || r.Method == http.MethodPatch
	return r.Host != "" && (mayHaveBody || r.ContentLength == 0)
}

// addHeader adds one header to r. It returns false if the header requires a feature that only net/http implements.
func (r *parsedRequest) addHeader(name, value string) bool {
	switch name {
	case "Transfer-Encoding", "Expect", "Upgrade", "Trailer", "Te", "Keep-Alive", "Proxy-Connection", "Pragma":
		return false
	case "Connection":
		if value != "keep-alive" {
			return false
		}
	case "Host":
		if r.Host != "" || value == "" || !isSimpleHost(value) {
			return false
		}
		r.Host = value
		return true
	case "Content-Length":
		length, err := strconv.ParseUint(value, 10, 31)
		if err != nil || length > maxBodySize || value[0] == '+' || r.Header.Values(name) != nil {
			return false
		}
		r.ContentLength = int64(length)
	}

	r.Header.Add(name, value)
	return true
}

// isPlainPath reports whether path is absolute, and nothing in it is or should be escaped.
func isPlainPath(path string) bool {
	for _, b := range []byte(path) {
		if !isAlphanumeric(b) && b != '/' && b != '-' && b != '_' && b != '.' && b != ':' {
			return false
		}
	}
	return strings.HasPrefix(path, "/")
}

func isAlphanumeric(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' || '0' <= b && b <= '9' }

// isSimpleHeaderName reports whether name consists of letters, digits and hyphens.
func isSimpleHeaderName(name string) bool {
	for _, b := range []byte(name) {
		if !isAlphanumeric(b) && b != '-' {
			return false
		}
	}
	return name != ""
}

// isVisibleASCII reports whether target is not empty and consists of ASCII characters other than spaces and control
// characters.
func isVisibleASCII(target string) bool {
	for _, b := range []byte(target) {
		if b <= ' ' || b >= 0x7f {
			return false
		}
	}
	return len(target) > 0
}

// isPrintable reports whether value has no control characters other than tab.
func isPrintable(value string) bool {
	for _, b := range []byte(value) {
		if b < ' ' && b != '\t' || b == 0x7f {
			return false
		}
	}
	return true
}

// isSimpleHost reports whether host has only the characters of a host name or IP address with an optional port.
func isSimpleHost(host string) bool {
	for i := range len(host) {
		b := host[i]
		if letter := b|0x20 >= 'a' && b|0x20 <= 'z'; !letter && (b < '0' || b > ':') && b != '.' && b != '-' && b != '_' && b != '[' && b != ']' {
			return false
		}
	}
	return true
}
