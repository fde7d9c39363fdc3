package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// testShell runs command lines in this process against the node at url.
type testShell struct {
	t   *testing.T
	url string
}

type commandResult struct {
	code exit.Code
	out  string
	err  string
}

// startNode opens an in-memory single-node cluster behind a test server.
func startNode(t *testing.T) testShell {
	t.Helper()
	n := must.Get(henge.Open(t.Context(), "node", henge.Options{Seams: henge.Seams{FS: vfs.NewMem()}}))(t)
	must.Do(t, n.Ready(t.Context()))
	server := httptest.NewServer(n.Handler())
	t.Cleanup(func() {
		server.Close()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return testShell{t: t, url: server.URL}
}

// startFakeNode returns a testShell whose node is the handler h.
func startFakeNode(t *testing.T, h http.Handler) testShell {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return testShell{t: t, url: server.URL}
}

// tryRun runs a command line with the given stdin, and accepts any exit code.
func (s testShell) tryRun(in string, args ...string) commandResult {
	s.t.Helper()
	var out, errs bytes.Buffer
	env := []string{"HENGE_URL=" + s.url, "HENGE_TIMEOUT=10s"}
	code := run(s.t.Context(), args, stdio{in: strings.NewReader(in), out: &out, err: &errs}, env)
	return commandResult{code: code, out: out.String(), err: errs.String()}
}

// run runs a command line and fails the test unless it exits with want.
func (s testShell) run(want exit.Code, args ...string) commandResult {
	s.t.Helper()
	return s.runStdin(want, "", args...)
}

// runStdin is like run, with the given stdin.
func (s testShell) runStdin(want exit.Code, in string, args ...string) commandResult {
	s.t.Helper()
	r := s.tryRun(in, args...)
	if r.code != want {
		s.t.Fatalf("henge %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), r.code, want, r.out, r.err)
	}
	return r
}

// runJSON runs a command line with --output json and decodes the result.
func (s testShell) runJSON(into any, args ...string) {
	s.t.Helper()
	r := s.run(exit.OK, append(args, "--output", "json")...)
	if err := json.Unmarshal([]byte(r.out), into); err != nil {
		s.t.Fatalf("henge %s printed %q: %v", strings.Join(args, " "), r.out, err)
	}
}

func wantContains(t *testing.T, what, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%s: %q does not contain %q", what, got, part)
		}
	}
}

// httpGet returns the body of the response to a GET.
func httpGet(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	body := must.Get(io.ReadAll(resp.Body))(t)
	return string(body)
}

// writeSecretFile writes secrets to a temporary file and returns its path.
func writeSecretFile(t *testing.T, secrets ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "henge.secret")
	if err := os.WriteFile(path, []byte(strings.Join(secrets, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
