package api_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
)

const key = "/v1/buckets/default/keys/k"

func TestKey_BodyAndMetadata(t *testing.T) {
	h := openNode(t).Handler()
	put := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "hello", "Content-Type", "text/plain", "Henge-Meta-Owner", "Ann", "Idempotency-Key", "op-1")), 204)
	for name, want := range map[string]string{
		"Henge-Acks": "1/1; primary=1; durable=1; hinted=0", "Henge-Need": "1", "Henge-Siblings": "1", "Henge-Operation": "op-1",
	} {
		if got := put.Header.Get(name); got != want {
			t.Errorf("put: %s is %q, want %q", name, got, want)
		}
	}
	got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200)
	if body := got.body; body != "hello" {
		t.Errorf("body %q", body)
	}
	head := requireStatus(t, doRequest(t, h, newRequest("HEAD", key, "")), 200)
	for name, want := range map[string]string{
		"Content-Type": "text/plain", "Henge-Meta-Owner": "Ann", "Content-Length": "5", "Etag": put.Header.Get("Etag"),
		"Henge-Context": put.Header.Get("Henge-Context"), "Henge-Answers": "1/1; primary=1",
	} {
		if got.Header.Get(name) != want || head.Header.Get(name) != want {
			t.Errorf("%s is %q after GET and %q after HEAD, want %q", name, got.Header.Get(name), head.Header.Get(name), want)
		}
	}
	if modified, err := http.ParseTime(head.Header.Get("Last-Modified")); err != nil || time.Since(modified) > time.Hour {
		t.Errorf("Last-Modified: %v, %v", modified, err)
	}
}

func TestKey_ExpiryInResponses(t *testing.T) {
	h := openNode(t).Handler()
	for _, header := range [][2]string{{"Henge-TTL", "1h"}, {"Henge-Expires-At", "2099-01-02T04:04:05.5+01:00"}} {
		requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", header[0], header[1])), 204)
		got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).Header.Get("Henge-Expires-At")
		at, err := time.Parse(time.RFC3339, got)
		if err != nil || (header[0] == "Henge-Expires-At" && got != "2099-01-02T03:04:05.5Z") || (header[0] == "Henge-TTL" && time.Until(at) > time.Hour) {
			t.Errorf("%s: %s was returned as %q, %v", header[0], header[1], got, err)
		}
		if head := requireStatus(t, doRequest(t, h, newRequest("HEAD", key, "")), 200).Header.Get("Henge-Expires-At"); head != got {
			t.Errorf("HEAD returned %q, GET %q", head, got)
		}
		shown := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", header[0], header[1], "Prefer", "return=representation")), 200)
		if shown.Header.Get("Henge-Expires-At") == "" {
			t.Error("the value returned by a put has no expiry")
		}
		if explained := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/explain/k", "")), 200).body; !strings.Contains(explained, `"expires_at"`) {
			t.Errorf("explained as %s", explained)
		}
		if listed := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys?values=true", "")), 200).body; !strings.Contains(listed, `"expires_at"`) {
			t.Errorf("listed as %s", listed)
		}
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", "Henge-TTL", "none")), 204)
	if at := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).Header.Values("Henge-Expires-At"); at != nil {
		t.Errorf("a value with TTL none expires at %q", at)
	}
}

func TestSiblings_StaleContext(t *testing.T) {
	h := openNode(t).Handler()
	first := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1")), 204)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2", "Content-Type", "text/plain", "Henge-Meta-A", "b")), 204)
	if body := doRequest(t, h, newRequest("GET", key, "")).body; body != "2" {
		t.Fatalf("two plain puts left %q", body)
	}

	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "Henge-Context", first.Header.Get("Henge-Context"))), 204)
	many := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 300)
	var set wire.Set
	if err := json.Unmarshal([]byte(many.body), &set); err != nil {
		t.Fatal(err)
	}
	values := map[string]wire.Sibling{}
	for _, s := range set.Siblings {
		values[string(*s.Base64)] = s
	}
	if len(values) != 2 || values["2"].Meta["a"] != "b" || values["2"].ContentType != "text/plain" || values["3"].ID == "" {
		t.Fatalf("siblings %+v", set.Siblings)
	}
	if head := requireStatus(t, doRequest(t, h, newRequest("HEAD", key, "")), 300); head.Header.Get("Henge-Siblings") != "2" {
		t.Errorf("HEAD: %v", head.Header)
	}

	one := requireStatus(t, doRequest(t, h, newRequest("GET", key+"?sibling="+values["3"].ID, "")), 200)
	if body := one.body; body != "3" || one.Header.Get("Henge-Context") != "" || one.Header.Get("Etag") != "" {
		t.Errorf("one sibling: %q with %v; want no context: a write with it would lose the other", body, one.Header)
	}
	none := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("GET", key+"?sibling=none", "")), 404))
	if none.Field != "sibling" {
		t.Errorf("field %q", none.Field)
	}

	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "merged", "Henge-Context", many.Header.Get("Henge-Context"))), 204)
	if body := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).body; body != "merged" {
		t.Errorf("after the merge: %q", body)
	}
}

// ?siblings=latest returns one value, without a context or ETag with which a write could replace the unseen siblings.
func TestSiblings_Latest(t *testing.T) {
	h := openNode(t).Handler()
	alone := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1")), 204)
	latest := key + "?siblings=latest"
	one := requireStatus(t, doRequest(t, h, newRequest("GET", latest, "")), 200)
	if one.body != "1" || one.Header.Get("Etag") != alone.Header.Get("Etag") || one.Header.Get("Henge-Context") == "" {
		t.Errorf("single value returned as %q, %v; want the usual response", one.body, one.Header)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2")), 204)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "Content-Type", "text/plain", "Henge-Context", alone.Header.Get("Henge-Context"))), 204)
	for _, method := range []string{"GET", "HEAD"} {
		got := requireStatus(t, doRequest(t, h, newRequest(method, latest, "")), 200)
		if got.Header.Get("Henge-Siblings") != "2" || got.Header.Get("Content-Type") != "text/plain" || method == "GET" && got.body != "3" {
			t.Errorf("%s: %q with %v, want the newest of 2 values", method, got.body, got.Header)
		}
		if got.Header.Values("Henge-Context") != nil || got.Header.Values("Etag") != nil {
			t.Errorf("%s: response has a context or ETag: %v", method, got.Header)
		}
		requireStatus(t, doRequest(t, h, newRequest(method, latest, "", "If-None-Match", wire.Quote(got.Header.Get("Henge-Sibling-Id")))), 304)
		requireStatus(t, doRequest(t, h, newRequest(method, latest, "", "If-Match", alone.Header.Get("Etag"))), 412)
		requireStatus(t, doRequest(t, h, newRequest(method, latest, "", "If-Modified-Since", pastDate)), 200)
	}
	if p := decodeProblem(t, doRequest(t, h, newRequest("GET", key+"?siblings=all", ""))); !strings.Contains(p.Detail, "want latest") {
		t.Errorf("invalid value rejected with %q; want the valid one named", p.Detail)
	}
}

// A program that has one URL for a key can use ?siblings=latest with every method. A write ignores it.
func TestSiblings_LatestOnEveryMethod(t *testing.T) {
	h := openCarts(t)
	const latest = key + "?siblings=latest"
	absent := requireStatus(t, doRequest(t, h, newRequest("GET", latest, "")), 404).Header.Get(wire.Context)
	for _, value := range []string{"left", "right"} {
		requireStatus(t, doRequest(t, h, newRequest("PUT", latest, value, wire.Context, absent)), 204)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 300)

	requireStatus(t, doRequest(t, h, newRequest("PUT", latest, "only")), 204)
	if got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200); got.body != "only" {
		t.Errorf("got %q after a put without a context", got.body)
	}
	requireStatus(t, doRequest(t, h, newRequest("DELETE", latest, "")), 204)
	requireStatus(t, doRequest(t, h, newRequest("GET", latest, "")), 404)

	requireStatus(t, doRequest(t, h, newRequest("PATCH", alice+"?siblings=latest", `{"a":1}`, "Content-Type", wire.MergePatch)), 204)
}

func TestPreconditions_ETags(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "0", "If-Match", "*")), 412)
	first := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1", "If-None-Match", "*")), 201)
	p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2", "If-None-Match", "*")), 412))
	if p.Field != "If-None-Match" || p.Outcome != "none" {
		t.Errorf("problem %+v", p)
	}
	tag := first.Header.Get("Etag")
	second := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2", "If-Match", tag)), 204)
	p = decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "If-Match", tag)), 412))
	if p.Field != "If-Match" {
		t.Errorf("problem %+v", p)
	}
	requireStatus(t, doRequest(t, h, newRequest("DELETE", key, "", "If-Match", tag)), 412)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "If-Match", "W/"+second.Header.Get("Etag"))), 412)
	tag = second.Header.Get("Etag")
	for name, tc := range map[string]struct {
		headers []string
		status  int
	}{
		"If-None-Match with the current tag": {[]string{"If-None-Match", tag}, 304},
		"If-None-Match with a weak tag":      {[]string{"If-None-Match", "W/" + tag}, 304},
		"If-None-Match with a list":          {[]string{"If-None-Match", `"x", ` + tag}, 304},
		"If-None-Match wildcard":             {[]string{"If-None-Match", "*"}, 304},
		"If-None-Match with an old tag":      {[]string{"If-None-Match", first.Header.Get("Etag")}, 200},
		"If-Match with the current tag":      {[]string{"If-Match", tag}, 200},
		"If-Match with an old tag":           {[]string{"If-Match", first.Header.Get("Etag")}, 412},
		"If-Match with a weak tag":           {[]string{"If-Match", "W/" + tag}, 412},
	} {
		t.Run(name, func(t *testing.T) {
			for _, method := range []string{"GET", "HEAD"} {
				requireStatus(t, doRequest(t, h, newRequest(method, key, "", tc.headers...)), tc.status)
			}
		})
	}
}

func TestPut_PreferRepresentation(t *testing.T) {
	h := openNode(t).Handler()
	prefer := []string{"Prefer", `respond-async, Return="representation"; x=y`, "Content-Type", "text/x"}
	r := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v", append(prefer, "If-None-Match", "*")...)), 201)
	if body := r.body; body != "v" || r.Header.Get("Preference-Applied") != "return=representation" || r.Header.Get("Content-Type") != "text/x" {
		t.Errorf("%q with %v", body, r.Header)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "w")), 204)
	r = requireStatus(t, doRequest(t, h, newRequest("PUT", key, "x", append(prefer, "Henge-Context", r.Header.Get("Henge-Context"))...)), 200)
	var set wire.Set
	if err := json.Unmarshal([]byte(r.body), &set); err != nil || len(set.Siblings) != 2 {
		t.Errorf("%d siblings, %v", len(set.Siblings), err)
	}
}

func TestPut_UnsupportedEncoding(t *testing.T) {
	r := requireStatus(t, doRequest(t, newServer(t, &fakeNode{}), newRequest("PUT", key, "v", "Content-Encoding", "gzip")), 415)
	if got := r.Header.Get("Accept-Encoding"); got != "identity" {
		t.Errorf("Accept-Encoding is %q", got)
	}
}

func TestDelete_LeavesOnlyContext(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("DELETE", key, "")), 204)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "v")), 204)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", key, "", "Idempotency-Key", "d")), 204)
	requireStatus(t, doRequest(t, h, newRequest("HEAD", key, "")), 404)
	gone := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 404)
	if p := decodeProblem(t, gone); p.Code != "not_found" || gone.Header.Get("Henge-Context") == "" || gone.Header.Get("Henge-Answers") == "" {
		t.Errorf("problem %+v with %v", p, gone.Header)
	}
}

// Two clients read a missing key and then write it, which leaves two siblings. The first put also creates the bucket.
func TestSiblings_ConcurrentCreates(t *testing.T) {
	h := openNode(t).Handler()
	const key = "/v1/buckets/new/keys/k"
	first := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 404).Header.Get("Henge-Context")
	second := requireStatus(t, doRequest(t, h, newRequest("HEAD", key, "")), 404).Header.Get("Henge-Context")
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1", "Henge-Context", first)), 204)
	r := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2", "Henge-Context", second)), 204)
	if r.Header.Get("Henge-Siblings") != "2" || r.Header.Get("Henge-Context") != "" || r.Header.Get("Etag") != "" {
		t.Errorf("headers of the second put: %v", r.Header)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 300)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "Henge-Context", first, "If-None-Match", "*")), 412)
}

// Concurrent puts of equal values appear to clients as one value.
func TestSiblings_EqualValuesCollapse(t *testing.T) {
	h := openNode(t).Handler()
	nothing := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 404).Header.Get("Henge-Context")
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "same", "Henge-Context", nothing)), 204)
	put := requireStatus(t, doRequest(t, h, newRequest("PUT", key, "same", "Henge-Context", nothing)), 204).Header
	if put.Get("Henge-Siblings") != "1" || put.Get("Henge-Context") == "" || put.Get("Etag") == "" {
		t.Errorf("headers of the second put: %v", put)
	}
	for _, method := range []string{"GET", "HEAD"} {
		got := requireStatus(t, doRequest(t, h, newRequest(method, key, "")), 200).Header
		for _, name := range []string{"Henge-Siblings", "Henge-Context", "Etag"} {
			if got.Get(name) != put.Get(name) {
				t.Errorf("%s: %s is %q, and was %q for the put", method, name, got.Get(name), put.Get(name))
			}
		}
		requireStatus(t, doRequest(t, h, newRequest(method, key+"?sibling="+got.Get("Henge-Sibling-Id"), "")), 200)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "x", "If-None-Match", put.Get("Etag"))), 412)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "next", "If-Match", put.Get("Etag"))), 204)
	if body := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).body; body != "next" {
		t.Errorf("after a put that matched: %q", body)
	}
}

// A retry with the same idempotency key is not applied again, even after an intervening write.
func TestPut_IdempotencyKey(t *testing.T) {
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1", "Idempotency-Key", "a")), 204)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "2")), 204)
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "1", "Idempotency-Key", "a")), 204)
	if body := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).body; body != "2" {
		t.Errorf("the retry overwrote a later write: %q", body)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "Idempotency-Key", "a")), 204)
	if body := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).body; body != "3" {
		t.Errorf("different body with the same idempotency key: read %q, want it stored as a new write", body)
	}
	requireStatus(t, doRequest(t, h, newRequest("PUT", key, "3", "Idempotency-Key", "a", "Content-Type", "text/html")), 204)
	if got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).Header.Get("Content-Type"); got == "text/html" {
		t.Error("the same body with another content type was treated as a new write")
	}
}

// Keys are percent-decoded exactly once, and never cleaned.
func TestKey_ArbitraryBytes(t *testing.T) {
	h := openNode(t).Handler()
	for name, tc := range map[string]struct{ sent, key string }{
		"a slash":                              {"a/b", "a/b"},
		"an escaped slash is the same":         {"a%2Fb", "a/b"},
		"two slashes stay two":                 {"a//b/", "a//b/"},
		"a leading slash":                      {"/a", "/a"},
		"a zero byte":                          {"%00", "\x00"},
		"invalid UTF-8":                        {"%FF%fe", "\xff\xfe"},
		"an escaped percent is decoded once":   {"%252F", "%2F"},
		"a plus is a plus":                     {"a+b", "a+b"},
		"escaped dots within a key":            {"a%2F..%2Fb", "a/../b"},
		"escaped dots with an unescaped quote": {"a%2F..%2Fb\"", "a/../b\""},
		"three dots":                           {"...", "..."},
		"a question mark":                      {"a%3Fr=1", "a?r=1"},
		"maximum length":                       {strings.Repeat("%ff", 1024), strings.Repeat("\xff", 1024)},
	} {
		t.Run(name, func(t *testing.T) {
			keys := &fakeNode{value: oneValue()}
			doRequest(t, newServer(t, keys), newRequest("GET", "/v1/buckets/default/keys/"+tc.sent, ""))
			if keys.key != tc.key {
				t.Errorf("key %q, want %q", keys.key, tc.key)
			}
			target := "/v1/buckets/default/keys/" + tc.sent
			requireStatus(t, doRequest(t, h, newRequest("PUT", target, tc.key)), 204)
			if body := requireStatus(t, doRequest(t, h, newRequest("GET", target, "")), 200).body; body != tc.key {
				t.Errorf("read %q", body)
			}
			requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/explain/"+tc.sent, "")), 200)
		})
	}
}
