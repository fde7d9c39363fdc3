package main

import (
	"context"
	"fmt"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The command refuses what is unsafe without leaving steps staged, shrinks a cluster with consent, and can be repeated.
func TestLeave_ScalesDown(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	memory := henge.NewMemory(4)
	var nodes []*henge.Node
	for i := range 4 {
		node := must.Get(memory.Open(t.Context(), fmt.Sprint("n", i+1), henge.Options{Partitions: 32}))(t)
		t.Cleanup(func() { _ = node.Close() }) // the test may have closed it
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		must.Do(t, node.Ready(t.Context()))
	}
	server := httptest.NewServer(nodes[0].Handler())
	t.Cleanup(server.Close)
	s := testShell{t: t, url: server.URL}
	s.run(exit.OK, "put", "k", "v")

	wantLayout := func(members, staged int) {
		t.Helper()
		if l := nodes[0].Layout(); len(l.Nodes) != members || len(l.Staged) != staged || l.Change != nil {
			t.Fatalf("want %d members and %d staged steps, but the layout is %+v", members, staged, l)
		}
	}

	s.run(exit.NotFound, "leave", "n9")
	wantContains(t, "without consent", s.run(exit.Conflict, "leave", "n3", "n4").err, "--allow-fewer-copies")
	wantLayout(4, 0)

	s.run(exit.OK, "layout", "stage", "set", "n1", "--weight", "200")
	wantContains(t, "with a staged step", s.run(exit.Conflict, "leave", "n4").err, "other steps are staged")
	wantLayout(4, 1)

	// The command waits for the change in progress.
	s.run(exit.OK, "layout", "apply", "--yes")
	for range 2 {
		wantContains(t, "result", s.run(exit.OK, "leave", "n3", "n4", "--allow-fewer-copies").out, "n3 and n4 may be switched off")
		wantLayout(2, 0)
	}
	wantContains(t, "value", s.run(exit.OK, "get", "k").out, "v")

	must.Do(t, nodes[3].Close())
	s.run(exit.OK, "leave", "n4")
}

// Nodes that have left may be switched off only once the member that remains knows of their removal.
func TestLeave_NeedsRemainingVoter(t *testing.T) {
	final := ring.Name{Version: 9}
	leaver := request.NodeView{ID: 2, Status: &request.Status{Document: final, Members: []request.MemberStatus{{ID: 1, Votes: true}}}}
	for survivor, want := range map[*request.Status]bool{nil: false, {Document: ring.Name{Version: 8}}: false, {Document: final}: true} {
		view := request.View{Nodes: []request.NodeView{leaver, {ID: 1, Status: survivor}}}
		if got := haveVotersAdopted(view, final); got != want {
			t.Errorf("with the survivor's status %+v, the result is %v", survivor, got)
		}
	}
}

// With --auto-manage, an expelled node reopens itself and joins as a new node. With --leave-on-shutdown, it then leaves.
func TestServe_ExpelledNodeRejoins(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	ctx, cancel := context.WithCancelCause(t.Context())
	args := func(name string, more ...string) []string {
		return append(append(loopbackFlags(t.TempDir()), "--local-gossip", "--auto-manage", "--name", name), more...)
	}

	logs, first := startServe(ctx, strings.NewReader(""), args("n1", "--init", "--expect", "3", "--replicas", "2", "--partitions", "32")...)
	seed := waitForLog(t, logs, "node is open", "gossip")
	logs, second := startServe(ctx, strings.NewReader(""), args("n2", "--join", seed)...)
	defer func() { cancel(exit.ErrInterrupted); <-first; <-second }()

	once, stop := context.WithCancelCause(ctx)
	line := args("n3", "--join", seed)
	thirdLogs, third := startServe(once, strings.NewReader(""), line...)
	s := testShell{t: t, url: "http://" + waitForLog(t, logs, "node is ready", "http")}
	waitForLog(t, thirdLogs, "node is ready", "http")
	stop(exit.ErrInterrupted)
	<-third
	s.run(exit.OK, "layout", "stage", "remove", "n3", "--expel")
	s.run(exit.OK, "layout", "apply", "--yes", "--wait")

	once, stop = context.WithCancelCause(ctx)
	logs, third = startServe(once, strings.NewReader(""), append(line, "--leave-on-shutdown")...)
	go io.Copy(io.Discard, logs) //nolint:errcheck // ends with the node
	defer stop(exit.ErrInterrupted)
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		if layout := s.run(exit.OK, "layout", "show").out; strings.Contains(layout, "\nn3  ") && strings.Contains(layout, "no layout change") {
			break
		}
		if time.Since(began) > 2*time.Minute {
			t.Fatal("n3 has not joined again")
		}
	}

	stop(exit.ErrInterrupted)
	code := <-third
	if layout := s.run(exit.OK, "layout", "show").out; code != exit.OK || strings.Contains(layout, "\nn3  ") {
		t.Errorf("exit code %d, and the layout is:\n%s", code, layout)
	}
}
