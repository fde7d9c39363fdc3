package quick

import (
	"bytes"
	"io"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"

	"github.com/hengedb/henge/api/wire"
)

const (
	// maxHeaderSize is the largest request header that this package parses. Larger ones go to net/http.
	maxHeaderSize = wire.MaxHead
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

// parseRequest parses the request at the start of b, and returns the number of bytes that it occupies. The request is a
// copy of template, and its body aliases b.
func parseRequest(b []byte, template *http.Request, acceptsTarget func(target string) bool) (r *http.Request, used int, result parseResult) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		hasBareLF := bytes.Count(b, []byte("\n")) > bytes.Count(b, []byte("\r\n")) // a bare LF may end the header too, so waiting for CRLF could hang
		if hasBareLF || len(b) > maxHeaderSize {
			return nil, 0, parseUnsupported
		}
		return nil, 0, parseIncomplete
	}
	line, fields, _ := bytes.Cut(b[:end+2], []byte("\r\n"))
	r = new(http.Request)
	*r = *template
	if end > maxHeaderSize || !parseRequestLine(r, line, acceptsTarget) || !parseHeaders(r, fields) {
		return nil, 0, parseUnsupported
	}
	used = end + 4 + int(r.ContentLength)
	if used > len(b) {
		return nil, 0, parseIncomplete
	}
	r.Body = http.NoBody
	if r.ContentLength > 0 {
		r.Body = io.NopCloser(bytes.NewReader(b[end+4 : used]))
	}
	return r, used, parseComplete
}

// parseRequestLine parses the method, target and version. It returns false if the request must be left to net/http.
func parseRequestLine(r *http.Request, line []byte, acceptsTarget func(target string) bool) bool {
	method, rest, _ := bytes.Cut(line, []byte(" "))
	target, version, _ := bytes.Cut(rest, []byte(" "))
	switch string(method) {
	case http.MethodGet:
		r.Method = http.MethodGet
	case http.MethodHead:
		r.Method = http.MethodHead
	case http.MethodPut:
		r.Method = http.MethodPut
	case http.MethodDelete:
		r.Method = http.MethodDelete
	case http.MethodPatch:
		r.Method = http.MethodPatch
	default:
		return false
	}
	if string(version) != "HTTP/1.1" || !isVisibleASCII(target) {
		return false
	}
	r.RequestURI = string(target)
	if !acceptsTarget(r.RequestURI) {
		return false
	}
	var err error
	r.URL, err = url.ParseRequestURI(r.RequestURI)
	return err == nil
}

// parseHeaders parses header lines that end in "\r\n". It returns false if the request must be left to net/http.
func parseHeaders(r *http.Request, fields []byte) bool {
	r.Header = make(http.Header, bytes.Count(fields, []byte("\n")))
	for len(fields) > 0 {
		var line []byte
		line, fields, _ = bytes.Cut(fields, []byte("\r\n"))
		at := bytes.IndexByte(line, ':')
		if at <= 0 {
			return false
		}
		name, value := canonicalHeaderName(line[:at]), string(bytes.Trim(line[at+1:], " \t"))
		if name == "" || !isPrintable(value) || !addHeader(r, name, value) {
			return false
		}
	}
	return r.Host != "" && (r.Method == http.MethodPut || r.Method == http.MethodPatch || r.ContentLength == 0)
}

// addHeader adds one header to r. It returns false if the header requires a feature that only net/http implements.
func addHeader(r *http.Request, name, value string) bool {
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
		if err != nil || length > maxBodySize || value[0] == '+' || r.Header[name] != nil {
			return false
		}
		r.ContentLength = int64(length)
	}
	r.Header[name] = append(r.Header[name], value)
	return true
}

// commonHeaders maps the canonical and lowercase spellings of frequent header names to the canonical one, which saves
// an allocation per header.
var commonHeaders = func() map[string]string {
	names := make(map[string]string)
	for _, name := range []string{
		"Accept", "Accept-Encoding", "Authorization", "Connection", "Content-Length", "Content-Type", "Henge-Cluster", "Henge-Context", "Henge-Key",
		"Henge-Timeout", "Host", "Idempotency-Key", "If-Match", "If-None-Match", "Traceparent", "User-Agent",
	} {
		names[name] = name
		names[string(bytes.ToLower([]byte(name)))] = name
	}
	return names
}()

// canonicalHeaderName returns the canonical form of a header name, or "" if the name is unusual and must be validated
// by net/http.
func canonicalHeaderName(raw []byte) string {
	if name := commonHeaders[string(raw)]; name != "" {
		return name
	}
	if name := string(raw); isSimpleHeaderName(name) {
		return textproto.CanonicalMIMEHeaderKey(name)
	}
	return ""
}

// isSimpleHeaderName reports whether name consists of letters, digits and hyphens.
func isSimpleHeaderName(name string) bool {
	for _, b := range []byte(name) {
		if letter := b|0x20 >= 'a' && b|0x20 <= 'z'; !letter && (b < '0' || b > '9') && b != '-' {
			return false
		}
	}
	return name != ""
}

// isVisibleASCII reports whether target is not empty and consists of ASCII characters other than spaces and control
// characters.
func isVisibleASCII(target []byte) bool {
	for _, b := range target {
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
