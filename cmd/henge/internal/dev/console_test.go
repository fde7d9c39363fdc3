package dev

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// consoleRequest sends a request to the control port and returns the response status and body.
func consoleRequest(t *testing.T, base int, method, path, body string, headers ...string) (int, string) {
	t.Helper()
	o := Options{BasePort: base}
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+o.loopbackAddr(0, controlOffset)+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host") // if empty, the URL's host is used
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close() //nolint:errcheck // read-only
	raw, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(raw)
}

// runningNodes returns the names of the nodes that the web console shows as running.
func runningNodes(t *testing.T, base int) string {
	t.Helper()
	status, body := consoleRequest(t, base, "GET", "/dev/nodes", "")
	var p processList
	if err := json.Unmarshal([]byte(body), &p); err != nil || status != http.StatusOK {
		t.Fatalf("%d %s: %v", status, body, err)
	}
	if p.BasePort != base || !strings.HasPrefix(p.Flags, "--url http://127.0.0.1:") {
		t.Errorf("unexpected process list %+v", p)
	}
	var names []string
	for _, n := range p.Nodes {
		if n.Running {
			names = append(names, n.Name)
		}
	}
	return strings.Join(names, " ")
}

func TestConsole_KillAndStartNodes(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	base := freePorts(t, 2)
	events, done := startCluster(ctx, t, Options{Nodes: 2, Dir: filepath.Join(t.TempDir(), "cluster"), Temporary: true, BasePort: base})
	ready := awaitEvent(t, events, Ready, "")
	if got := runningNodes(t, base); got != "n1 n2" {
		t.Errorf("running nodes %q, want n1 and n2", got)
	}

	for _, r := range []struct {
		method, path string
		header, host string
		want         int
	}{
		{"GET", "/", "", "", 200},
		{"GET", "/", "", "localhost:7423", 200},
		{"GET", "/", "", "other.example", 403},
		{"GET", "/v1/cluster/view", "", "", 200},
		{"GET", "/v1/cluster/view", "", "127.0.0.1.other.example:7423", 403},
		{"GET", "/dev/kill/n1", "1", "", 404},
		{"GET", "/metrics", "", "", 404},
		{"POST", "/dev/kill/n1", "", "", 403},
		{"POST", "/dev/kill/n1", "1", "other.example", 403},
		{"POST", "/dev/kill/n3", "1", "", 409},
		{"POST", "/dev/start/n1", "1", "", 409}, // already running
		{"POST", "/dev/start/n1", "", "", 403},
		{"PUT", "/dev/any/v1/buckets/b/keys/k", "", "", 403},
		{"PUT", "/dev/any/v1/cluster/settings", "1", "", 404},
		{"PUT", "/v1/buckets/b/keys/k", "1", "", 404},
	} {
		if status, body := consoleRequest(t, base, r.method, r.path, "", controlHeader, r.header, "Host", r.host); status != r.want {
			t.Errorf("%s %s with control header %q and host %q: %d %.80s, want %d", r.method, r.path, r.header, r.host, status, body, r.want)
		}
	}

	for _, n := range ready.Nodes { // reads must fail over to the other node
		name := n.Name
		if status, body := consoleRequest(t, base, "POST", "/dev/kill/"+name, "", controlHeader, "1"); status != http.StatusOK {
			t.Fatalf("kill %s: %d %s", name, status, body)
		}
		awaitEvent(t, events, Died, name)
		if got := runningNodes(t, base); strings.Contains(got, name) {
			t.Errorf("running nodes are %q after killing %s", got, name)
		}
		if status, body := consoleRequest(t, base, "POST", "/dev/kill/"+name, "", controlHeader, "1"); status != http.StatusConflict || !strings.Contains(body, "no process of "+name) {
			t.Errorf("kill %s again: %d %s", name, status, body)
		}
		if status, body := consoleRequest(t, base, "GET", "/v1/cluster/view", ""); status != http.StatusOK {
			t.Errorf("read while %s is dead: %d %s", name, status, body)
		}
		if status, body := consoleRequest(t, base, "POST", "/dev/start/"+name, "", controlHeader, "1"); status != http.StatusOK {
			t.Fatalf("start %s: %d %s", name, status, body)
		}
		awaitEvent(t, events, Restarted, name)
		if _, err := awaitServing(t.Context(), n); err != nil {
			t.Fatal(err)
		}
	}

	cancel(exit.ErrInterrupted)
	if err := <-done; err != nil {
		t.Errorf("Run returned %v", err)
	}
}

func TestConsole_PutFailsOver(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	base := freePorts(t, 2)
	events, done := startCluster(ctx, t, Options{Nodes: 2, Dir: filepath.Join(t.TempDir(), "cluster"), Temporary: true, BasePort: base})
	awaitEvent(t, events, Ready, "")
	put := func(size int) int {
		status, _ := consoleRequest(t, base, "PUT", "/dev/any/v1/buckets/b/keys/k", strings.Repeat("v", size), controlHeader, "1")
		return status
	}

	if status := put(maxPut); status != http.StatusNoContent {
		t.Errorf("put returned %d", status)
	}
	if status := put(maxPut + 1); status != http.StatusRequestEntityTooLarge {
		t.Errorf("put of %d bytes returned %d", maxPut+1, status)
	}

	if status, body := consoleRequest(t, base, "POST", "/dev/kill/n1", "", controlHeader, "1"); status != http.StatusOK {
		t.Fatal(status, body)
	}
	for i := range 4 {
		if status := put(i); status != http.StatusNoContent {
			t.Errorf("with a dead node, put %d returned %d", i, status)
		}
	}

	if status, body := consoleRequest(t, base, "POST", "/dev/kill/n2", "", controlHeader, "1"); status != http.StatusOK {
		t.Fatal(status, body)
	}
	if status, body := consoleRequest(t, base, "GET", "/v1/cluster/view", ""); status != http.StatusBadGateway {
		t.Errorf("with all nodes dead, read returned %d %s", status, body)
	}
	if got := runningNodes(t, base); got != "" {
		t.Errorf("running nodes %q, want none", got)
	}

	cancel(exit.ErrInterrupted)
	if err := <-done; err != nil {
		t.Errorf("Run returned %v", err)
	}
}
