package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

func TestPut_GetDeleteRoundTrip(t *testing.T) {
	s := startNode(t)
	file := filepath.Join(t.TempDir(), "v.json")
	must.Do(t, os.WriteFile(file, []byte(`{"a":1}`), 0o600))
	wantContains(t, "put", s.run(exit.OK, "put", "color", "blue").out, "stored color in default: on 1 disk")
	s.runStdin(exit.OK, "from\nstdin\x00", "put", "piped", "-", "--meta", "by=me", "--meta", "at=home")
	s.run(exit.OK, "put", "filed", "--file", file, "--bucket", "other")
	for key, value := range map[string]string{"color": "blue", "piped": "from\nstdin\x00"} {
		if got := s.run(exit.OK, "get", key).out; got != value {
			t.Errorf("%s is %q, want %q", key, got, value)
		}
	}
	var v struct {
		Siblings []struct {
			JSON        json.RawMessage   `json:"json"`
			Value       string            `json:"value"`
			ContentType string            `json:"content_type"`
			Meta        map[string]string `json:"meta"`
		} `json:"siblings"`
	}
	s.runJSON(&v, "get", "filed", "--bucket", "other")
	if len(v.Siblings) != 1 || string(v.Siblings[0].JSON) != `{"a":1}` || v.Siblings[0].ContentType != "application/json" {
		t.Errorf("got %+v for the file", v)
	}
	s.runJSON(&v, "get", "piped")
	if v.Siblings[0].Meta["by"] != "me" || v.Siblings[0].Meta["at"] != "home" {
		t.Errorf("got metadata %v", v.Siblings[0].Meta)
	}
	wantContains(t, "delete", s.run(exit.OK, "delete", "color").out, "deleted color")
	wantContains(t, "get after delete", s.run(exit.NotFound, "get", "color").err, "color", "not found")
}

func TestGet_Siblings(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "cart", "empty")
	var v struct {
		Context  string
		Siblings []struct{ ID, Value string }
	}
	s.runJSON(&v, "get", "cart")
	s.run(exit.OK, "put", "cart", "milk", "--context", v.Context)
	wantContains(t, "concurrent put", s.run(exit.OK, "put", "cart", "bread", "--context", v.Context).out, "2 siblings")
	r := s.run(exit.Conflict, "get", "cart")
	wantContains(t, "the list", r.err, "2 siblings", "milk", "bread", "henge put cart MERGED")
	if r.out != "" {
		t.Errorf("standard output has %q, which a pipeline would mistake for the value", r.out)
	}
	r = s.run(exit.Conflict, "get", "cart", "--output", "json")
	if err := json.Unmarshal([]byte(r.out), &v); err != nil || len(v.Siblings) != 2 {
		t.Fatalf("%q: %v; want two siblings", r.out, err)
	}
	for _, sibling := range v.Siblings {
		if got := s.run(exit.OK, "get", "cart", "--sibling", sibling.ID).out; got != sibling.Value {
			t.Errorf("sibling %s is %q, want %q", sibling.ID, got, sibling.Value)
		}
		if got := s.run(exit.OK, "get", "cart", "--sibling", sibling.ID, "--output", "json").out; strings.Contains(got, `"context"`) {
			t.Errorf("--sibling prints a context that also covers the other sibling: %s", got)
		}
	}
	if lines := strings.Count(s.run(exit.OK, "get", "cart", "--all").out, "\n"); lines != 2 {
		t.Errorf("--all prints %d lines, want 2", lines)
	}
	s.run(exit.OK, "put", "cart", "milk, bread", "--context", v.Context)
	if got := s.run(exit.OK, "get", "cart").out; got != "milk, bread" {
		t.Errorf("merged cart is %q", got)
	}
}

func TestPut_ValueWithLeadingDash(t *testing.T) {
	s := startNode(t)
	wantContains(t, "without --", s.run(exit.Usage, "put", "n", "-5").err, "henge put balance -- -5")
	s.run(exit.OK, "put", "n", "--", "-5")
	if got := s.run(exit.OK, "get", "n").out; got != "-5" {
		t.Errorf("got %q, want -5", got)
	}
	if err := s.run(exit.Usage, "status", "--nope").err; strings.Contains(err, "balance") {
		t.Errorf("a command without a key or value suggests --: %s", err)
	}
}

// The value size limit is a cluster setting, so put must send all of stdin or fail, never truncate it.
func TestPut_StdinNotTruncated(t *testing.T) {
	must.SkipUnlessLong(t)
	s, value := startNode(t), strings.Repeat("x", 17<<20)
	wantContains(t, "above the limit", s.runStdin(exit.Usage, value, "put", "k", "-", "--timeout", "60s").err, "too large")
	s.run(exit.OK, "settings", "set", "max_value_bytes=33554432")
	s.runStdin(exit.OK, value, "put", "k", "-", "--timeout", "60s")
	if got := s.run(exit.OK, "get", "k", "--timeout", "60s").out; got != value {
		t.Errorf("wrote %d bytes, read back %d", len(value), len(got))
	}
}

// An empty condition flag usually comes from a failed command substitution, so the write is rejected.
func TestPut_RejectsEmptyCondition(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v")
	for _, flag := range []string{"--context", "--if-match", "--if-none-match"} {
		wantContains(t, "put "+flag, s.run(exit.Usage, "put", "k", "w", flag, "").err, flag+" is empty")
	}
	for _, flag := range []string{"--context", "--if-match"} {
		wantContains(t, "delete "+flag, s.run(exit.Usage, "delete", "k", flag, "").err, flag+" is empty")
	}
	if got := s.run(exit.OK, "get", "k").out; got != "v" {
		t.Errorf("k changed to %q", got)
	}
}

// A boolean, or a file name to which the shell has expanded *, does not make a put unconditional.
func TestPut_RejectsMistypedCondition(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v")
	for _, tag := range []string{"true", "notes.txt", "1"} {
		wantContains(t, tag, s.run(exit.Usage, "put", "k", "w", "--if-none-match", tag).err, "is not an ETag")
		s.run(exit.Conflict, "put", "k", "w", "--if-match", tag)
	}
	if got := s.run(exit.OK, "get", "k").out; got != "v" {
		t.Errorf("k changed to %q", got)
	}
}

// Conditions accept an ETag in quotes, as the HTTP header has it.
func TestPut_QuotedETag(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v")
	tag := regexp.MustCompile(`"etag":("[^"]+")`).FindStringSubmatch(s.run(exit.OK, "get", "k", "--output", "json").out)[1]
	s.run(exit.Conflict, "put", "k", "w", "--if-none-match", tag)
	s.run(exit.OK, "put", "k", "w", "--if-match", tag)
	s.run(exit.Conflict, "delete", "k", "--if-match", tag)
	s.run(exit.Usage, "delete", "k", "--if-match", `""`)
}

// If the connection breaks after the node has read a put, the outcome is unknown.
func TestPut_UnknownOutcome(t *testing.T) {
	s := startFakeNode(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		panic(http.ErrAbortHandler)
	}))
	wantContains(t, "text output", s.run(exit.Unknown, "put", "k", "v").err, "outcome unknown")
	wantContains(t, "JSON output", s.run(exit.Unknown, "put", "k", "v", "--output", "json").err, `"outcome":"unknown"`)
	wantContains(t, "unreachable node", s.run(exit.Unavailable, "put", "k", "v", "--url", "http://127.0.0.1:1").err, "no node is reachable")
}

func TestPut_ExpirySurvivesExportAndImport(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "a", "1", "--ttl", "1h")
	s.run(exit.OK, "put", "b", "2", "--expires-at", "2099-01-02T03:04:05Z")
	wantContains(t, "explain", s.run(exit.OK, "explain", "b").out, "1 bytes, expires 2099-01-02T03:04:05Z")
	wantContains(t, "get", s.run(exit.OK, "get", "b", "--output", "json").out, `"expires_at":"2099-01-02T03:04:05Z"`)
	export := s.run(exit.OK, "export", "--bucket", "default").out + `{"key":"c","value":"3","expires_at":"2001-01-02T03:04:05Z"}` + "\n"
	in := s.runStdin(exit.OK, export, "import", "-", "--bucket", "copy", "--format", "export", "--ttl", "1m")
	wantContains(t, "import", in.out, "3 records: 2 acknowledged", "skipped because expired: 1 record")
	wantContains(t, "the copy", s.run(exit.OK, "get", "b", "--bucket", "copy", "--output", "json").out, `"expires_at":"2099-01-02T03:04:05Z"`)
	wantContains(t, "TTL without a unit", s.run(exit.Usage, "put", "k", "v", "--ttl", "60").err, "--ttl", "with its unit")
	wantContains(t, "invalid time", s.run(exit.Usage, "put", "k", "v", "--expires-at", "noon").err, "--expires-at", "RFC 3339")
}

// Metadata is stored as it was typed.
func TestPut_MetaIsLiteral(t *testing.T) {
	s := startNode(t)
	for _, value := range []string{`12"`, `"Heroes"`, "https://example.org/?a=1,b=2", "https://example.org/?ids=1,2", "1,b=2"} {
		warning := s.run(exit.OK, "put", "k", "v", "--meta", "a="+value).err
		var line struct{ Meta map[string]string }
		must.Do(t, json.Unmarshal([]byte(s.run(exit.OK, "export").out), &line))
		if len(line.Meta) != 1 || line.Meta["a"] != value || (warning != "") != (value == "1,b=2") {
			t.Errorf("%s: stored %q, with the warning %q", value, line.Meta, warning)
		}
	}
	s.run(exit.Usage, "put", "k", "v", "--meta", "a")
}
