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
	// mostHead is the longest head of a plain request: net/http reads longer ones.
	mostHead = wire.MaxHead
	// mostBody is the longest body. A longer one takes so long that the rest costs little beside it.
	mostBody = 64 << 10
)

// verdict says whether the first bytes of a request are plain, and whether they are all of it.
type verdict int

const (
	notPlain verdict = iota
	notWhole
	whole
)

// read makes a request of the first bytes of b. used is the number of these bytes. blank has the fields that
// all requests of the connection share.
func read(b []byte, blank *http.Request, takes func(target string) bool) (r *http.Request, used int, v verdict) {
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		bare := bytes.Count(b, []byte("\n")) > bytes.Count(b, []byte("\r\n")) // newlines, which may end the head too
		if bare || len(b) > mostHead {
			return nil, 0, notPlain
		}
		return nil, 0, notWhole
	}
	line, fields, _ := bytes.Cut(b[:end+2], []byte("\r\n"))
	r = new(http.Request)
	*r = *blank
	if end > mostHead || !readLine(r, line, takes) || !readFields(r, fields) {
		return nil, 0, notPlain
	}
	used = end + 4 + int(r.ContentLength)
	if used > len(b) {
		return nil, 0, notWhole
	}
	r.Body = http.NoBody
	if r.ContentLength > 0 {
		r.Body = io.NopCloser(bytes.NewReader(b[end+4 : used]))
	}
	return r, used, whole
}

// readLine reads the first line: a method, a target and the version.
func readLine(r *http.Request, line []byte, takes func(target string) bool) bool {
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
	if string(version) != "HTTP/1.1" || !visible(target) {
		return false
	}
	r.RequestURI = string(target)
	if !takes(r.RequestURI) {
		return false
	}
	var err error
	r.URL, err = url.ParseRequestURI(r.RequestURI)
	return err == nil
}

// readFields reads the header. Its lines end with "\r\n".
func readFields(r *http.Request, fields []byte) bool {
	r.Header = make(http.Header, bytes.Count(fields, []byte("\n")))
	for len(fields) > 0 {
		var line []byte
		line, fields, _ = bytes.Cut(fields, []byte("\r\n"))
		at := bytes.IndexByte(line, ':')
		if at <= 0 {
			return false
		}
		name, value := nameOf(line[:at]), string(bytes.Trim(line[at+1:], " \t"))
		if name == "" || !printable(value) || !readField(r, name, value) {
			return false
		}
	}
	return r.Host != "" && (r.Method == http.MethodPut || r.Method == http.MethodPatch || r.ContentLength == 0)
}

// readField reads one field, unless it asks for more than a plain request does.
func readField(r *http.Request, name, value string) bool {
	switch name {
	case "Transfer-Encoding", "Expect", "Upgrade", "Trailer", "Te", "Keep-Alive", "Proxy-Connection", "Pragma":
		return false
	case "Connection":
		if value != "keep-alive" {
			return false
		}
	case "Host":
		if r.Host != "" || value == "" || !plainHost(value) {
			return false
		}
		r.Host = value
		return true
	case "Content-Length":
		length, err := strconv.ParseUint(value, 10, 31)
		if err != nil || length > mostBody || value[0] == '+' || r.Header[name] != nil {
			return false
		}
		r.ContentLength = int64(length) //nolint:gosec // it is short
	}
	r.Header[name] = append(r.Header[name], value)
	return true
}

// usual are names as clients write them, so that most requests need no copy of one.
var usual = func() map[string]string {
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

// nameOf is a field's name in its usual form, or "" where net/http is to judge it.
func nameOf(raw []byte) string {
	if name := usual[string(raw)]; name != "" {
		return name
	}
	if name := string(raw); plainName(name) {
		return textproto.CanonicalMIMEHeaderKey(name)
	}
	return ""
}

// plainName reports whether a field's name has letters, digits and hyphens alone.
func plainName(name string) bool {
	for _, b := range []byte(name) {
		if letter := b|0x20 >= 'a' && b|0x20 <= 'z'; !letter && (b < '0' || b > '9') && b != '-' {
			return false
		}
	}
	return name != ""
}

// visible reports whether a target has visible ASCII characters alone.
func visible(target []byte) bool {
	for _, b := range target {
		if b <= ' ' || b >= 0x7f {
			return false
		}
	}
	return len(target) > 0
}

// printable reports whether a field's value has no control characters.
func printable(value string) bool {
	for _, b := range []byte(value) {
		if b < ' ' && b != '\t' || b == 0x7f {
			return false
		}
	}
	return true
}

// plainHost reports whether a host is a name or an address, with or without a port.
func plainHost(host string) bool {
	for i := range len(host) {
		b := host[i]
		if letter := b|0x20 >= 'a' && b|0x20 <= 'z'; !letter && (b < '0' || b > ':') && b != '.' && b != '-' && b != '_' && b != '[' && b != ']' {
			return false
		}
	}
	return true
}
