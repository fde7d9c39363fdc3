package api

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
)

// FuzzRequestParsers offers the same text to the parsers of a request's path, query string and headers.
func FuzzRequestParsers(f *testing.F) {
	for _, seed := range []string{
		"r=quorum&w=2&strict=true&timeout=250ms&prefix=a%2Fb+c&limit=10", "from=a;b&&before=%ff&reverse=false&generation=7", "r=1&%72=2",
		`"a", W/"b",, "c,d"`, `*, "a"`, `"a" "b"`, "a/../b", "a%2F..%2Fb",
		"Henge-TTL: 1d12h\nHenge-Meta-Owner: ann\nX-Henge-Meta: user_id=7", "Henge-Expires-At: 2030-01-02T15:04:05+01:00\nHenge-Context: abc",
		"If-Match: \"a\"\nIf-Expires-At: none\nContent-Type: text/plain",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "01-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000001-00-x",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		checkRouteParser(t, text)
		checkQueryParser(t, text)
		checkETagParser(t, text)
		checkHeaderParsers(t, text)
		checkTraceparentParser(t, text)
	})
}

// Every key survives the client's escaping, and an unescaped path never yields another key than net/url finds in it.
func checkRouteParser(t *testing.T, text string) {
	if request.CheckKey(text) == nil {
		_, escaped := wire.KeyPath("b", text)
		if r, err := parseRoute(escaped); err != nil || r.bucket != "b" || r.key != text {
			t.Errorf("path %q: bucket %q, key %q, %v", escaped, r.bucket, r.key, err)
		}
	}
	want, wantErr := url.PathUnescape(text)
	if r, err := parseRoute(wire.InBuckets + "b/keys/" + text); err == nil && (wantErr != nil || r.key != want) {
		t.Errorf("key %q, but net/url finds %q, %v", r.key, want, wantErr)
	}
}

// An accepted query string has the values that net/url finds in it, and none is repeated or out of range.
func checkQueryParser(t *testing.T, query string) {
	got, err := parseQuery(query, anyParams, http.MethodGet)
	if err != nil {
		checkClientError(t, err)
		return
	}
	want, err := url.ParseQuery(strings.ReplaceAll(query, ";", "%3B")) // net/url rejects semicolons
	if err != nil {
		if !strings.Contains(err.Error(), "limit") { // net/url also limits the number of empty parameters
			t.Errorf("accepted a query that net/url rejects: %v", err)
		}
		return
	}
	var seen paramSet
	for name, values := range want {
		if seen |= paramsByName[name]; paramsByName[name] == 0 || len(values) != 1 {
			t.Errorf("accepted the parameter %q with the values %q", name, values)
		}
	}
	texts := map[string]string{"prefix": got.prefix, "from": got.from, "before": got.before, "cursor": got.cursor, "sibling": got.sibling, "holder": got.holder}
	for name, value := range texts {
		if value != want.Get(name) {
			t.Errorf("%s is %q, want %q", name, value, want.Get(name))
		}
	}
	if got.seen != seen || got.limit < 0 || want.Has("timeout") && (got.timeout < time.Millisecond || got.timeout > request.MaxTimeout) {
		t.Errorf("parsed %+v from %v", got, want)
	}
}

// The grammar of RFC 9110, 8.8.3, for tags that a value can have.
var (
	etagPattern     = regexp.MustCompile(`(W/)?"([!#-~]+)"`)
	etagListPattern = regexp.MustCompile(`^[ \t,]*(W/)?"[!#-~]+"([ \t]*,[ \t,]*(W/)?"[!#-~]+")*[ \t,]*$`)
)

// A well-formed list yields exactly its strong tags, and no list yields a tag that it does not quote.
func checkETagParser(t *testing.T, header string) {
	got := parseETags([]string{header}, strongComparison)
	for _, tag := range got.tags {
		if !strings.Contains(header, wire.Quote(tag)) {
			t.Errorf("found the tag %q", tag)
		}
	}
	if !etagListPattern.MatchString(header) {
		return
	}
	var want []string
	for _, m := range etagPattern.FindAllStringSubmatch(header, -1) {
		if m[1] == "" && m[2] != "*" {
			want = append(want, m[2])
		}
	}
	if got.malformed || got.wildcard || !slices.Equal(got.tags, want) {
		t.Errorf("parsed %+v, want the tags %q", got, want)
	}
}

// Headers are rejected as the client's fault, or yield options that the coordinator accepts.
func checkHeaderParsers(t *testing.T, text string) {
	h := http.Header{}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, _ := strings.Cut(line, ": ")
		h.Add(name, value)
	}
	h.Del(wire.DefaultTimeout) // needs a server, and has the syntax of the timeout parameter
	c := &call{r: inbound.FromHTTP(&http.Request{Method: http.MethodPut, URL: &url.URL{}, Header: h})}
	opts, conds, err := c.parseWriteOptions()
	if err == nil {
		err = parseContentHeaders(&c.r.Header, &opts)
	}
	if err != nil {
		checkClientError(t, err)
		return
	}
	if conds.match.present != (h[ifMatch] != nil) || string(opts.Context) != h.Get(wire.Context) || (opts.TTL != 0) != (h[wire.TTL] != nil) {
		t.Errorf("parsed %+v and %+v", opts, conds)
	}
	if err := request.CheckExpiry(opts); err != nil {
		t.Errorf("accepted an invalid expiry: %v", err)
	}
}

var traceparentPattern = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-[0-9a-f]{2}(-[!-~]{0,54})?$`)

// A traceparent is valid if it has the grammar of W3C Trace Context, and its children stay in its trace.
func checkTraceparentParser(t *testing.T, header string) {
	m := traceparentPattern.FindStringSubmatch(header)
	want := m != nil && m[1] != "ff" && (m[1] != "00" || m[4] == "") && m[2] != strings.Repeat("0", 32) && m[3] != strings.Repeat("0", 16)
	if got := trace.Valid(header); got != want {
		t.Errorf("trace.Valid = %v, want %v", got, want)
	}
	if child := trace.Sampled(header); !trace.Valid(child) || want && trace.ID(child) != m[2] {
		t.Errorf("the child span has the traceparent %q", child)
	}
}

func checkClientError(t *testing.T, err error) {
	t.Helper()
	if status := problem.Of(err).Status; status/100 != 4 {
		t.Errorf("status %d for %v, want a client error", status, err)
	}
}
