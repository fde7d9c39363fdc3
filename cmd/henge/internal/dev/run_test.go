package dev

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// TestMain lets the test binary act as a fake henge. When run as "serve", it serves /readyz and exits when its standard
// input is closed.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Exit(fakeServe(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func fakeServe(args []string) int {
	value := func(flag string) string { return args[slices.Index(args, flag)+1] }
	if _, err := os.Stat(filepath.Join(value("--data"), "fail")); err == nil {
		fmt.Fprintln(os.Stderr, "invalid data directory")
		return int(exit.Data)
	}
	listener, err := net.Listen("tcp", value("--http"))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	_, err = os.Stat(filepath.Join(value("--data"), "left"))
	left := err == nil
	_, err = os.Stat(filepath.Join(value("--data"), "expelled"))
	expelled := err == nil
	_, err = os.Stat(filepath.Join(value("--data"), "slow"))
	slow, began := err == nil, time.Now()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { //nolint:errcheck // runs until the process exits
		switch {
		case left:
			http.Error(w, request.ErrLeft.Error(), http.StatusServiceUnavailable)
		case expelled:
			http.Error(w, request.ErrExpelled.Error(), http.StatusServiceUnavailable)
		case slow && time.Since(began) < time.Second:
			http.Error(w, request.ErrNotReady.Error(), http.StatusServiceUnavailable)
		case r.Method == http.MethodPut, r.Header.Get(wire.Method) == http.MethodPut:
			for name, text := range map[string]string{wire.Acks: "2/2; primary=2", wire.Need: "2", wire.Siblings: "1"} {
				w.Header().Set(name, text)
			}
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	if slices.Contains(args, "--stop-at-eof") {
		_, err = io.Copy(io.Discard, os.Stdin)
		return int(exit.Of(err))
	}
	select {} // run until killed
}

// startCluster runs a cluster in the background and returns its events and the result of Run.
func startCluster(ctx context.Context, t *testing.T, o Options) (<-chan Event, <-chan error) {
	t.Helper()
	executable, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r, w := io.Pipe()
	o.Executable, o.DisplayName, o.Out, o.JSON, o.Environ = executable, executable, w, true, os.Environ()
	events, done := make(chan Event, 100), make(chan error, 1)
	go func() {
		done <- Run(ctx, o)
		w.Close() //nolint:errcheck // closing a pipe never fails
	}()
	go func() {
		defer close(events)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			var e Event
			if json.Unmarshal(lines.Bytes(), &e) == nil {
				events <- e
			}
		}
	}()
	return events, done
}

// awaitEvent waits for an event of the given kind about node, or about the cluster if node is empty.
func awaitEvent(t *testing.T, events <-chan Event, kind EventKind, node string) Event {
	t.Helper()
	deadline := time.After(20 * time.Second)
	for {
		select {
		case e, more := <-events:
			if !more {
				t.Fatalf("cluster stopped before event %q for %q", kind, node)
			}
			if e.Event == kind && e.Node == node {
				return e
			}
		case <-deadline:
			t.Fatalf("timed out waiting for event %q for %q", kind, node)
		}
	}
}

// freePorts returns a base port for which all ports of the nodes are free.
func freePorts(t *testing.T, nodes int) int {
	t.Helper()
	for range 100 {
		// Stay below the ephemeral range, where an outgoing connection could take a port at any time, and below the
		// range of package cluster, whose tests run concurrently and leave ports unbound while their nodes are down.
		o := Options{Nodes: nodes, BasePort: 10_000 + rand.IntN(4_900), Dir: "d", Executable: "e"}
		if o.Validate() == nil && checkPorts(t.Context(), planCluster(o)) == nil {
			return o.BasePort
		}
	}
	t.Fatal("no free ports")
	return 0
}

func TestRun_ReportsCrashAndManualRestart(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	dir := filepath.Join(t.TempDir(), "cluster")
	events, done := startCluster(ctx, t, Options{Nodes: 2, Dir: dir, Temporary: true, BasePort: freePorts(t, 2)})
	ready := awaitEvent(t, events, Ready, "")

	victim, err := os.FindProcess(ready.Nodes[1].PID)
	if err != nil {
		t.Fatal(err)
	}
	if err := victim.Kill(); err != nil {
		t.Fatal(err)
	}
	died := awaitEvent(t, events, Died, "n2")
	cause := "killed"
	if runtime.GOOS == "windows" { // which has no signals
		cause = "exit status 1"
	}
	if !strings.Contains(died.Detail, cause) || died.Serve != ready.Nodes[1].Serve || died.PID != ready.Nodes[1].PID {
		t.Errorf("got event %+v, want the cause, the pid and the serve command", died)
	}

	line := must.ShellWords(died.Serve)
	byHand := exec.CommandContext(t.Context(), line[0], line[1:]...)
	if err := byHand.Start(); err != nil {
		t.Fatal(err)
	}
	if back := awaitEvent(t, events, Recovered, "n2"); !strings.Contains(back.Detail, "by hand") {
		t.Errorf("got event %+v, want a manual restart", back)
	}

	cancel(exit.ErrInterrupted)
	if stopped := awaitEvent(t, events, Stopped, "n2"); !strings.Contains(stopped.Detail, "still running") {
		t.Errorf("got event %+v, want a warning that the node is still running", stopped)
	}
	awaitEvent(t, events, Stopped, "n1")
	if ended := awaitEvent(t, events, Ended, ""); !strings.Contains(ended.Detail, "stays") {
		t.Errorf("got event %+v, want the data of the running node to be kept", ended)
	}
	if err := <-done; err != nil {
		t.Errorf("Run returned %v", err)
	}

	if err := byHand.Process.Kill(); err != nil {
		t.Error(err)
	}
	_ = byHand.Wait() // fails because the process was killed
	if _, err := os.Stat(dir); err != nil {
		t.Errorf("data of a running node was deleted: %v", err)
	}
}

func TestControl_RestartDeadNode(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	base := freePorts(t, 2)
	events, done := startCluster(ctx, t, Options{Nodes: 2, Dir: filepath.Join(t.TempDir(), "cluster"), Temporary: true, BasePort: base})
	ready := awaitEvent(t, events, Ready, "")
	if _, err := RestartNode(t.Context(), base, "n2"); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("restart of a running node: %v", err)
	}
	if _, err := RestartNode(t.Context(), base, "n3"); err == nil || !strings.Contains(err.Error(), "no node") {
		t.Errorf("restart of an unknown node: %v", err)
	}
	victim, err := os.FindProcess(ready.Nodes[1].PID)
	if err != nil {
		t.Fatal(err)
	}
	if err := victim.Kill(); err != nil {
		t.Fatal(err)
	}
	awaitEvent(t, events, Died, "n2")
	info, err := RestartNode(t.Context(), base, "n2")
	if err != nil || info.PID == ready.Nodes[1].PID || info.URL != ready.Nodes[1].URL {
		t.Errorf("restarted as %+v, %v; was %+v", info, err, ready.Nodes[1])
	}
	cancel(exit.ErrInterrupted)
	if stopped := awaitEvent(t, events, Stopped, "n2"); stopped.PID != info.PID {
		t.Errorf("got event %+v, want the stop of process %d", stopped, info.PID)
	}
	if err := <-done; err != nil {
		t.Errorf("Run returned %v", err)
	}
}

func TestRun_StartupFailureIncludesLog(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "n2", "data")
	if err := os.MkdirAll(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "fail"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	events, done := startCluster(t.Context(), t, Options{Nodes: 2, Dir: dir, BasePort: freePorts(t, 2)})
	awaitEvent(t, events, Ended, "")
	err := <-done
	if exit.Of(err) != exit.Data || !strings.Contains(err.Error(), "n2") || !strings.Contains(err.Error(), "invalid data directory") {
		t.Errorf("error %v with code %d, want the node's name, log tail and exit code", err, exit.Of(err))
	}
}

// Nodes that left during an interrupted henge dev remove, or were expelled, are removed at startup. n3 starts slowly,
// so that the exit of n2 is observed while Run is still waiting for n3.
func TestRun_RemovesDepartedNodes(t *testing.T) {
	dir := t.TempDir()
	for name, trait := range map[string]string{"n2": "left", "n3": "slow", "n4": "expelled"} {
		data := filepath.Join(dir, name, "data")
		if err := errors.Join(os.MkdirAll(data, 0o700), os.WriteFile(filepath.Join(data, trait), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	events, done := startCluster(ctx, t, Options{Nodes: 4, Dir: dir, BasePort: freePorts(t, 4)})
	awaitEvent(t, events, Removed, "n2")
	awaitEvent(t, events, Removed, "n4")
	if ready := awaitEvent(t, events, Ready, ""); len(ready.Nodes) != 2 {
		t.Errorf("ready with %+v", ready.Nodes)
	}
	cancel(exit.ErrInterrupted)
	awaitEvent(t, events, Ended, "")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestRun_RejectsNodeCountMismatch(t *testing.T) {
	dir, port := t.TempDir(), freePorts(t, 3)
	if err := writeManifest(filepath.Join(dir, "cluster.json"), manifest{Nodes: 1, BasePort: port}); err != nil {
		t.Fatal(err)
	}
	err := Run(t.Context(), Options{Executable: "henge", Nodes: 3, Dir: dir, BasePort: port})
	if exit.Of(err) != exit.Usage || !strings.Contains(err.Error(), "1 nodes: omit --nodes") {
		t.Errorf("error %v, want a usage error with the node count", err)
	}
}

func TestRun_PortInUse(t *testing.T) {
	port := freePorts(t, 1)
	taken, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+rpcOffset))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close() //nolint:errcheck // test cleanup
	err = Run(t.Context(), Options{Executable: "henge", Nodes: 1, Dir: t.TempDir(), BasePort: port})
	if exit.Of(err) != exit.Address || !strings.Contains(err.Error(), taken.Addr().String()) {
		t.Errorf("error %v, want one that names %s", err, taken.Addr())
	}
}
