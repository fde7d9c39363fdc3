package dev

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func listNodeNames(t *testing.T, port int) (names []string) {
	t.Helper()
	nodes, err := List(t.Context(), port)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

func TestControl_AddAndRemoveNodes(t *testing.T) {
	dir, port := t.TempDir(), freePorts(t, 3)
	o := Options{Nodes: 2, Dir: dir, BasePort: port}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	events, done := startCluster(ctx, t, o)
	awaitEvent(t, events, Ready, "")
	added, err := AddNode(t.Context(), port)
	if err != nil || added.Name != "n3" || added.Data != filepath.Join(dir, "n3", "data") {
		t.Fatalf("added %+v, %v", added, err)
	}
	if !strings.Contains(added.Serve, "--join") || strings.Contains(added.Serve, "--init") {
		t.Errorf("serve command %s, want --join and no --init", added.Serve)
	}
	awaitEvent(t, events, Added, "n3")
	if _, err := RemoveNode(t.Context(), port, "n2"); err != nil {
		t.Fatal(err)
	}
	if e := awaitEvent(t, events, Removed, "n2"); !strings.Contains(e.Detail, filepath.Join(dir, "n2")) {
		t.Errorf("got event %+v, want the directory that may be deleted", e)
	}
	if got := listNodeNames(t, port); !slices.Equal(got, []string{"n1", "n3"}) {
		t.Errorf("nodes %v, want n1 and n3", got)
	}
	for _, name := range []string{"n2", "n9"} {
		if _, err := RemoveNode(t.Context(), port, name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("removing %s: %v", name, err)
		}
	}
	cancel(exit.ErrInterrupted)
	for e := range events {
		if e.Event == Died || e.Node == "n2" {
			t.Errorf("unexpected event %+v after the removal", e)
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(filepath.Join(dir, "n2")); err != nil {
		t.Fatal(err)
	}
	o.Nodes = 0                                          // take the node count from the directory
	taken, err := net.Listen("tcp", planNode(o, 1).HTTP) // a removed node's port may be reused
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // test cleanup
	ctx, cancel = context.WithCancelCause(t.Context())
	defer cancel(nil)
	events, done = startCluster(ctx, t, o)
	if ready := awaitEvent(t, events, Ready, ""); len(ready.Nodes) != 2 {
		t.Errorf("second run has nodes %+v, want 2", ready.Nodes)
	}
	if got := listNodeNames(t, port); !slices.Equal(got, []string{"n1", "n3"}) {
		t.Errorf("second run has nodes %v, want n1 and n3", got)
	}
	cancel(exit.ErrInterrupted)
	awaitEvent(t, events, Ended, "")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestControl_NoClusterOrMissingHeader(t *testing.T) {
	port := freePorts(t, 1)
	if _, err := AddNode(t.Context(), port); exit.Of(err) != exit.Unavailable || !strings.Contains(err.Error(), "henge dev") {
		t.Errorf("Grow without a cluster: %v, want exit code Unavailable", err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	o := Options{Nodes: 1, Dir: filepath.Join(t.TempDir(), "cluster"), Temporary: true, BasePort: port}
	events, done := startCluster(ctx, t, o)
	awaitEvent(t, events, Ready, "")
	response, err := http.Post("http://"+o.loopbackAddr(0, controlOffset)+"/?stop=n1", "text/plain", nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := response.Body.Close(); err != nil || response.StatusCode != http.StatusForbidden {
		t.Errorf("request without the control header: %s, want 403", response.Status)
	}
	cancel(exit.ErrInterrupted)
	awaitEvent(t, events, Stopped, "n1")
	awaitEvent(t, events, Ended, "")
	if err := <-done; err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(o.Dir); !os.IsNotExist(err) {
		t.Errorf("temporary directory still exists (%v)", err)
	}
}
