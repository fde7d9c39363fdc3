package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func TestExport_ImportRoundTrip(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	file, left := filepath.Join(dir, "in.ndjson"), filepath.Join(dir, "failed")
	input := "{\"id\":\"a\",\"n\":1}\noops\n{\"id\":\"b\"}\n{\"n\":2}\n{\"id\":\"a\",\"n\":2}\n"
	if err := os.WriteFile(file, []byte(input), 0o600); err != nil {
		t.Fatal(err)
	}
	r := s.run(exit.Failure, "import", file, "--bucket", "one", "--key", "id", "--failed", left, "--verify", "--output", "json")
	var sum importSummary
	if err := json.Unmarshal([]byte(r.out), &sum); err != nil {
		t.Fatalf("%q: %v", r.out, err)
	}
	if sum.Records != 5 || sum.Acked != 3 || sum.Bad != 2 || !sum.Complete || sum.Verified == nil || sum.Verified.Checked != 2 || sum.Verified.Missing != 0 {
		t.Errorf("got summary %+v, verification %+v", sum, sum.Verified)
	}
	wantContains(t, "reported errors", r.err, "line 2: ", "line 4: ")
	if got, err := os.ReadFile(left); err != nil || string(got) != "oops\n{\"n\":2}\n" {
		t.Errorf("got failed records %q, %v", got, err)
	}
	if got := s.run(exit.OK, "get", "a", "--bucket", "one").out; got != `{"id":"a","n":2}` {
		t.Errorf("a is %s, want the last record", got)
	}
	csv := s.runStdin(exit.OK, "id,n\nc,\"3,5\"\n", "import", "--bucket", "one", "--format", "csv", "--key", "id")
	wantContains(t, "the summary", csv.out, "1 record: 1 acknowledged, 0 failed")
	s.runStdin(exit.OK, "text\n", "put", "d", "-", "--bucket", "one")

	keys := strings.Fields(s.run(exit.OK, "keys", "--bucket", "one").out)
	if len(keys) != 4 {
		t.Errorf("keys %v, want 4", keys)
	}
	wantContains(t, "end record", s.run(exit.OK, "keys", "--bucket", "one", "--output", "json").out, `{"key":"c"}`, `{"end":{"keys":4,"complete":true`)
	export := s.run(exit.OK, "export", "--bucket", "one")
	wantContains(t, "standard error", export.err, "exported 4 keys from one: complete")
	again := s.runStdin(exit.OK, export.out, "import", "--bucket", "two", "--format", "export", "--verify")
	wantContains(t, "the summary", again.out, "4 acknowledged", "0 missing")
	if got := s.run(exit.OK, "export", "--bucket", "two").out; !sameLines(got, export.out) {
		t.Errorf("the copy exports as\n%s\nwant\n%s", got, export.out)
	}
}

func TestExport_ReimportPreservesExpiry(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "sessions", "--ttl", "30m")
	s.run(exit.OK, "put", "config", "x", "--ttl", "none", "--bucket", "sessions")
	s.run(exit.OK, "put", "alice", "y", "--bucket", "sessions")
	s.run(exit.OK, "bucket", "set", "sessions", "--require-context")
	export := s.run(exit.OK, "export", "--bucket", "sessions").out
	for range 2 { // first over the existing keys, then into the recreated bucket
		s.runStdin(exit.OK, export, "import", "--bucket", "sessions", "--format", "export", "--verify")
		if got := s.run(exit.OK, "export", "--bucket", "sessions").out; !sameLines(got, export) {
			t.Errorf("export after the import:\n%s\nwant\n%s", got, export)
		}
		s.run(exit.OK, "bucket", "drop", "sessions", "--yes")
		s.run(exit.OK, "bucket", "create", "sessions", "--ttl", "30m", "--require-context")
	}
}

func TestExport_PartialDoesNotOverwrite(t *testing.T) {
	s := startNode(t)
	for _, key := range []string{"a", "b", "c"} {
		s.run(exit.OK, "put", key, "v")
	}
	file := filepath.Join(t.TempDir(), "all")
	s.run(exit.OK, "export", "--out", file)
	_, cursor, _ := strings.Cut(strings.TrimSpace(s.run(exit.OK, "export", "--limit", "2").err), "--cursor ")
	for _, part := range [][]string{{"--cursor", cursor}, {"--limit", "1"}, {"--prefix", "a"}} {
		wantContains(t, part[0], s.run(exit.Usage, append(part, "export", "--out", file)...).err, "use another file")
	}
	if raw, err := os.ReadFile(file); err != nil || bytes.Count(raw, []byte("\n")) != 3 {
		t.Errorf("file has %q, %v", raw, err)
	}
	wantContains(t, "resumed export", s.run(exit.OK, "export", "--cursor", cursor, "--out", file+"2").err, "complete from the cursor on")
}

func TestExport_FlatFormats(t *testing.T) {
	s := startNode(t)
	s.runStdin(exit.OK, "sku,name,note\nA-1,=1+1,\"two\r\nlines\"\n", "import", "--key", "sku")
	for format, line := range map[string]string{
		"csv":    "sku,name,note\n\"A-1\",\"'=1+1\",\"two\r\nlines\"\n",
		"ndjson": `{"sku":"A-1","name":"=1+1","note":"two\r\nlines"}` + "\n",
		"values": `{"sku":"A-1","name":"=1+1","note":"two\r\nlines"}` + "\n",
	} {
		r := s.run(exit.OK, "export", "--format", format)
		if r.out != line {
			t.Errorf("%s: %q, want %q", format, r.out, line)
		}
		wantContains(t, format, r.err, "exported 1 key from default: complete")
	}
	if r := s.run(exit.NotFound, "export", "-b", "nowhere"); strings.Contains(r.err, "exported") {
		t.Errorf("a failed export reports keys: %s", r.err)
	}
	wantContains(t, "invalid format", s.run(exit.Usage, "export", "--format", "xml").err, "want one of")
}

// A flat export has one warning if importing it would change the records, and otherwise none.
func TestExport_WarnsOfOmissions(t *testing.T) {
	s := startNode(t)
	const table = `{"key":"a","json":{"sku":"a","name":"Tea"}}` + "\n"
	for name, c := range map[string]struct{ line, omitted, formats string }{
		"strings":    {`{"key":"b","json":{"sku":"b","name":""}}`, "", ""},
		"key-column": {`{"key":"b","json":{"sku":"x","name":""}}`, "", ""},
		"number":     {`{"key":"b","json":{"sku":"b","name":450}}`, "the types of fields", "csv"},
		"null":       {`{"key":"b","json":{"sku":"b","name":null}}`, "the types of fields", "csv"},
		"missing":    {`{"key":"b","json":{"sku":"b"}}`, "missing and empty", "csv"},
		"text":       {`{"key":"b","value":"x"}`, "not JSON objects", "csv ndjson"},
		"expiry":     {`{"key":"b","json":{"sku":"b","name":""},"expires_at":"2099-01-01T00:00:00Z"}`, "expiry times", "csv ndjson values"},
		"metadata":   {`{"key":"b","json":{"sku":"b","name":""},"meta":{"by":"ann"}}`, "metadata", "csv ndjson values"},
	} {
		s.runStdin(exit.OK, table+c.line, "import", "--bucket", name, "--format", "export")
		for _, format := range []string{"export", "csv", "ndjson", "values"} {
			stderr := s.run(exit.OK, "export", "--bucket", name, "--format", format).err
			want := 0
			if strings.Contains(c.formats, format) {
				want = 1
				wantContains(t, name+" as "+format, stderr, c.omitted, "use --format export")
			}
			if got := strings.Count(stderr, "warning"); got != want {
				t.Errorf("%s as %s: got %d warnings, want %d: %s", name, format, got, want, stderr)
			}
		}
	}
}

func TestExport_CSVSkipsSiblings(t *testing.T) {
	s, file := startNode(t), filepath.Join(t.TempDir(), "out.csv")
	var v struct{ Context string }
	s.run(exit.OK, "put", "plain", "x")
	s.run(exit.OK, "put", "cart", "empty")
	s.runJSON(&v, "get", "cart")
	s.run(exit.OK, "put", "cart", "milk", "--context", v.Context)
	s.run(exit.OK, "put", "cart", "bread", "--context", v.Context)
	r := s.run(exit.Incomplete, "export", "--format", "csv", "--out", file)
	wantContains(t, "standard error", r.err, "skipped: cart has 2 siblings", "exported 1 key", "export skipped 1 key;")
	if got, err := os.ReadFile(file); err != nil || string(got) != "key,value\nplain,x\n" {
		t.Errorf("got CSV %q, %v", got, err)
	}
}

// On a busy node, a page of large values can take longer than the default timeout of one second.
func TestScan_LongerTimeoutWithValues(t *testing.T) {
	var f scanFlags
	if keys, values := f.scanOptions(false).Timeout, f.scanOptions(true).Timeout; keys != 0 || values != 10*time.Second {
		t.Errorf("page timeout is %v without values and %v with values", keys, values)
	}
	if f.options.Timeout = time.Minute; f.scanOptions(true).Timeout != time.Minute {
		t.Error("--timeout is ignored")
	}
}

func TestScan_ResumesFromCursor(t *testing.T) {
	s := startNode(t)
	for _, key := range []string{"a", "b", "c"} {
		s.run(exit.OK, "put", key, "v")
	}
	for _, verb := range []string{"export", "keys"} {
		r := s.run(exit.OK, verb, "--limit", "2")
		_, cursor, found := strings.Cut(strings.TrimSpace(r.err), "--cursor ")
		if !found {
			t.Fatalf("%s: %q has no cursor", verb, r.err)
		}
		rest := s.run(exit.OK, verb, "--cursor", cursor)
		if n := strings.Count(r.out+rest.out, "\n"); n != 3 || strings.Contains(r.out, strings.TrimSpace(rest.out)) {
			t.Errorf("%s: 2 keys and then\n%s\nwant the third", verb, rest.out)
		}
	}
}

// sameLines compares two texts regardless of line order, which differs between buckets because the ring position
// depends on the bucket.
func sameLines(a, b string) bool {
	count := map[string]int{}
	for line := range strings.Lines(a) {
		count[line]++
	}
	for line := range strings.Lines(b) {
		count[line]--
	}
	for _, n := range count {
		if n != 0 {
			return false
		}
	}
	return true
}
