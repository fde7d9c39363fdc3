package main

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// fakeLayoutNode serves the layout API and records the requests that would change the layout.
type fakeLayoutNode struct {
	mu           sync.Mutex // guards the fields below
	requests     []string   // method, path and body
	pendingPolls int        // number of polls that still report a change in progress
	rejectErr    error      // if set, returned for mutating requests
	rejectSuffix string     // limits rejectErr to paths with this suffix
	planErrors   []string   // reasons why the plan is rejected
	sentEarly    bool       // a mutating request arrived while a change was in progress
	removesNode  bool       // n4 is no longer a member after an apply
	reverted     bool       // the change ends up reverted
	paused       bool       // the change is paused
}

func (c *fakeLayoutNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	body, _ := io.ReadAll(r.Body)
	if r.Method != http.MethodGet {
		c.sentEarly = c.sentEarly || c.pendingPolls > 0
		c.requests = append(c.requests, strings.TrimSpace(r.Method+" "+strings.TrimPrefix(r.URL.Path, "/v1/cluster/layout")+" "+string(body)))
		if c.rejectErr != nil && strings.HasSuffix(r.URL.Path, c.rejectSuffix) {
			problem.Write(w, problem.Of(c.rejectErr))
			return
		}
		w.WriteHeader(http.StatusNoContent)
		return
	}
	var resp any
	switch {
	case strings.HasSuffix(r.URL.Path, "/plan"):
		resp = request.Plan{Hash: "h1", Moves: 7, LowestReplicas: 2, Steps: replaceSteps(), Refusals: c.planErrors, Nodes: []request.PlanNode{
			{ID: 1, Name: "n1", Before: 8, Loses: 8, Going: ring.Leaves}, {ID: 4, Name: "n4", After: 8, Gains: 8},
		}}
	case strings.HasSuffix(r.URL.Path, "/layout"):
		layout := request.Layout{Document: ring.Name{Version: 17}, Partitions: 8, Nodes: []request.LayoutNode{{ID: 4, Name: "n4"}}}
		if c.removesNode && slices.ContainsFunc(c.requests, func(req string) bool { return strings.HasPrefix(req, "POST /apply") }) {
			layout.Nodes = nil
		}
		if c.reverted {
			layout.Nodes = []request.LayoutNode{{ID: 1, Name: "n1"}}
		}
		if c.pendingPolls > 0 {
			c.pendingPolls--
			layout.Change = &request.ChangeStatus{Applied: 9, Steps: replaceSteps(), Partitions: 8, Phases: map[ring.Phase]int{ring.PhaseCopy: 3, ring.PhaseSteady: 5}}
			layout.Change.Paused = c.paused
		}
		if layout.Change != nil && r.URL.RawQuery == "progress=true" {
			layout.Change.Waiting = []string{"waiting for a majority of voters: 1 of 3 are reachable"}
			layout.Change.Nodes = []request.ChangeNode{
				{ID: 1, Name: "n1", Going: ring.Leaves, Partitions: 8, Done: 5, Holds: 3, Hints: 2, Sent: 4096},
				{ID: 4, Name: "n4", Partitions: 8, Done: 5, Bytes: 8192, Moved: 4096, Rate: 1024, Left: 4 * time.Second},
			}
		}
		resp = layout
	default:
		resp = request.Status{Cluster: "c1", Members: []request.MemberStatus{{Name: "n1"}, {Name: "n4"}}}
	}
	if err := json.NewEncoder(w).Encode(resp); err != nil {
		panic(err)
	}
}

func replaceSteps() []request.LayoutStep {
	return []request.LayoutStep{{Verb: ring.VerbReplace, Node: "n1", With: "n4"}}
}

func TestLayout_Requests(t *testing.T) {
	for line, want := range map[string]string{
		"stage add n4 --weight 50 --zone z4": `POST /stage {"steps":[{"verb":"add","node":"n4","weight":50,"zone":"z4"}]}`,
		"stage remove n1 --expel":            `POST /stage {"steps":[{"verb":"remove","node":"n1","expel":true}]}`,
		"stage replace n1 n5":                `POST /stage {"steps":[{"verb":"replace","node":"n1","with":"n5"}]}`,
		"stage set n2 --zone=":               `POST /stage {"steps":[{"verb":"set","node":"n2","zone":""}]}`,
		"unstage":                            `DELETE /stage`,
		"apply --yes":                        `POST /apply {"plan":"h1"}`,
		"apply --plan h0 --yes":              `POST /apply {"plan":"h0"}`,
		"pause":                              `POST /pause`,
		"resume":                             `POST /resume`,
		"revert":                             `POST /revert`,
		"force --lost n2,n3 --yes-i-lost c1": `POST /force {"lost":["n2","n3"],"yes":"c1"}`,
	} {
		t.Run(line, func(t *testing.T) {
			c := &fakeLayoutNode{}
			s := startFakeNode(t, c)
			s.run(exit.OK, append([]string{"layout"}, strings.Fields(line)...)...)
			if got := strings.Join(c.requests, "\n"); got != want {
				t.Errorf("got requests\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestLayoutAmend_PausedChange(t *testing.T) {
	running := startFakeNode(t, &fakeLayoutNode{pendingPolls: 9}).run(exit.OK, "layout", "amend", "n4")
	wantContains(t, "amending a running change", running.out, "continues without n4")

	paused := startFakeNode(t, &fakeLayoutNode{pendingPolls: 9, paused: true}).run(exit.OK, "layout", "amend", "n4")
	wantContains(t, "amending a paused change", paused.out, "no longer waits for n4", "is paused", "henge layout resume")
}

func TestLayoutApply_NeedsConfirmation(t *testing.T) {
	for reply, begun := range map[string]bool{"y\n": true, "YES\n": true, "n\n": false, "\n": false, "": false} {
		c := &fakeLayoutNode{}
		r := startFakeNode(t, c).tryRun(reply, "layout", "apply")
		if (len(c.requests) == 1) != begun || (r.code == exit.OK) != begun {
			t.Errorf("reply %q: exit code %d, requests %v; %s", reply, r.code, c.requests, r.err)
		}
		wantContains(t, "plan and prompt", r.out+r.err, "plan h1", "7 replicas of", "[y/N]")
	}
}

// A rejected plan fails without a confirmation prompt.
func TestLayoutApply_RejectedPlan(t *testing.T) {
	c := &fakeLayoutNode{planErrors: []string{"n4 needs 2.1 GiB more disk space"}}
	s := startFakeNode(t, c)
	r := s.tryRun("y\n", "layout", "apply")
	if r.code != exit.Conflict || len(c.requests) > 0 || strings.Contains(r.err, "[y/N]") {
		t.Errorf("exit code %d, requests %v: %s", r.code, c.requests, r.err)
	}
	wantContains(t, "the plan", r.out+r.err, "REJECTED: n4 needs 2.1 GiB more disk space", "invalid layout change")
	s.run(exit.Conflict, "layout", "apply", "--yes", "--output", "json")
}

func TestLayoutForce_NeedsClusterID(t *testing.T) {
	for reply, forced := range map[string]bool{"c1\n": true, " c1": true, "y\n": false, "c2\n": false, "\n": false, "": false} {
		c := &fakeLayoutNode{}
		r := startFakeNode(t, c).tryRun(reply, "layout", "force", "--lost", "n2,n3")
		if (len(c.requests) == 1) != forced || (r.code == exit.OK) != forced {
			t.Errorf("reply %q: exit code %d, requests %v; %s", reply, r.code, c.requests, r.err)
		}
		wantContains(t, "warning and prompt", r.err, "can lose data", "permanently lost", "n2, n3", "c1")
	}
}

func TestLayoutWait_ReportsResult(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"apply --yes --wait", "wait"} {
		r := startFakeNode(t, &fakeLayoutNode{pendingPolls: 3}).run(exit.OK, append([]string{"layout"}, strings.Fields(line)...)...)
		wantContains(t, "result of "+line, r.out, "complete: cluster state version 17; n1 may be switched off, n4 is a member")
		wantContains(t, "progress output", r.err, "5 of 8 partitions done, 3 in copy", "1 of 3 are reachable",
			"n4: 5 of 8 partitions, 4.0 KiB of about 8.0 KiB, 1.0 KiB/s, about 4s left", "n1: 5 of 8 partitions, 4.0 KiB sent")
	}
	s := startFakeNode(t, &fakeLayoutNode{})
	wantContains(t, "nothing to wait for", s.run(exit.OK, "layout", "wait").out, "no layout change in progress")
	var l request.Layout
	if s.runJSON(&l, "layout", "wait"); l.Document.Version != 17 {
		t.Errorf("got layout %+v", l)
	}
}

// A script may wipe a node once the wait succeeds, so a reverted change must fail the command.
func TestLayoutWait_Reverted(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"apply --yes --wait", "wait"} {
		r := startFakeNode(t, &fakeLayoutNode{pendingPolls: 3, reverted: true}).run(exit.Conflict, append([]string{"layout"}, strings.Fields(line)...)...)
		wantContains(t, "result of "+line, r.out, "n1 is still a member")
		wantContains(t, "error of "+line, r.err, "some steps were not completed", "n1 is still a member")
	}
}

func TestSummarizeChange_StepResults(t *testing.T) {
	l := request.Layout{Document: ring.Name{Version: 3}, Nodes: []request.LayoutNode{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}}}
	for want, step := range map[string]request.LayoutStep{
		"n2 is a member":                  {Verb: ring.VerbAdd, Node: "n2"},
		"n5 did not become a member":      {Verb: ring.VerbAdd, Node: "n5"},
		"n5 may be switched off":          {Verb: ring.VerbRemove, Node: "n5"},
		"n5 was expelled":                 {Verb: ring.VerbRemove, Node: "n5", Expel: true},
		"n1 is still a member":            {Verb: ring.VerbRemove, Node: "n1"},
		"n5 may be switched off, n2 is a": {Verb: ring.VerbReplace, Node: "n5", With: "n2"},
	} {
		got, undone := summarizeChange(l, []request.LayoutStep{step}, nil)
		if taken := strings.Contains(want, "still") || strings.Contains(want, " not "); !strings.Contains(got, want) || (undone != nil) != taken {
			t.Errorf("%+v: %q, want %q; not done: %v", step, got, want, undone)
		}
	}
	same := []request.LayoutStep{{Verb: ring.VerbReplace, Node: "n1", With: "n1"}}
	for id, want := range map[ring.NodeID]string{
		7: "n1 may be switched off, n1 is a member",
		1: "n1 is still a member, n1 did not become a member",
	} {
		if got, _ := summarizeChange(l, same, []request.ChangeNode{{ID: id, Name: "n1", Going: ring.Leaves}}); !strings.Contains(got, want) {
			t.Errorf("node %v replaced by one with the same name: got %q, want %q", id, got, want)
		}
	}
}

func TestProgress_RedrawsOnTerminal(t *testing.T) {
	terminal := must.Get(os.Create(filepath.Join(t.TempDir(), "terminal")))(t)
	defer terminal.Close() //nolint:errcheck // temporary file
	c := &request.ChangeStatus{
		Partitions: 8, Phases: map[ring.Phase]int{ring.PhaseSteady: 6, ring.PhaseCopy: 2}, Waiting: []string{"waiting for n9"},
		Nodes: []request.ChangeNode{{ID: 4, Name: "n4", Partitions: 8, Done: 5, Bytes: 8192, Moved: 4096}},
	}
	p := &progressDisplay{terminal: terminal, lines: func() []progressLine { return changeProgress(c) }}
	p.draw("")
	p.draw("retrying\n")
	shown := must.Get(os.ReadFile(terminal.Name()))(t)
	wantContains(t, "the terminal", string(shown), "change [======================--------]  75%  6 of 8 partitions done",
		"\nn4     [===============---------------]  50%  5 of 8 partitions, 4.0 KiB of about 8.0 KiB",
		"waiting for n9\n"+enableWrap+"\x1b[3A\x1b[Jretrying\n"+disableWrap+"change")
}

func TestLayout_ShowAndCompletion(t *testing.T) {
	s := startFakeNode(t, &fakeLayoutNode{pendingPolls: 1})
	wantContains(t, "show", s.run(exit.OK, "layout", "show").out, "in progress since cluster state version 9", "5 of 8 partitions done", "1 of 3 are reachable",
		"do not switch off n1 yet: it still has 3 partitions, 2 hints to hand off")
	wantContains(t, "show", s.run(exit.OK, "layout", "show").out, "no layout change in progress")
	var p struct{ Hash string }
	if s.runJSON(&p, "layout", "plan"); p.Hash != "h1" {
		t.Errorf("got plan %+v", p)
	}
	wantContains(t, "names", s.run(exit.OK, "__complete", "layout", "stage", "remove", "").out, "n1\n", "n4\n")
}

func TestLayout_Errors(t *testing.T) {
	for name, tc := range map[string]struct {
		rejectErr error
		line      string
		code      exit.Code
		wantErr   string
	}{
		"change in progress":               {request.ErrChanging, "apply --yes", exit.Conflict, "is in progress"},
		"stale plan":                       {request.ErrStalePlan, "apply --plan h0 --yes", exit.Conflict, "out of date"},
		"no such node":                     {request.ErrNoNode, "stage remove n9", exit.NotFound, "n9"},
		"too few replicas":                 {request.ErrUnsafe, "stage remove n1", exit.Conflict, "invalid layout change"},
		"no change in progress":            {request.ErrNoChange, "pause", exit.Conflict, "no layout change"},
		"invalid weight":                   {nil, "stage add n4 --weight 0", exit.Usage, "1 to 1000"},
		"set without flags":                {nil, "stage set n4", exit.Usage, "--zone"},
		"replace without a new node":       {nil, "stage replace n1", exit.Usage, "the new node's name"},
		"unknown step":                     {nil, "stage move n1", exit.Usage, "move"},
		"force without --lost":             {nil, "force --yes-i-lost c1", exit.Usage, "--lost"},
		"force cannot prompt in JSON mode": {nil, "force --lost n2 --output json", exit.Usage, "--yes-i-lost"},
		"force with a live majority":       {request.ErrUnsafe, "force --lost n2 --yes-i-lost c1", exit.Conflict, "invalid layout change"},
		"apply cannot prompt in JSON mode": {nil, "apply --output json", exit.Usage, "--yes"},
	} {
		t.Run(name, func(t *testing.T) {
			c := &fakeLayoutNode{rejectErr: tc.rejectErr}
			wantContains(t, "standard error", startFakeNode(t, c).run(tc.code, append([]string{"layout"}, strings.Fields(tc.line)...)...).err, tc.wantErr)
			if tc.rejectErr == nil && len(c.requests) > 0 {
				t.Errorf("unexpected requests %v", c.requests)
			}
		})
	}
}

// Waiting for a change of the replication factor fails if it was reverted.
func TestLayoutWait_ReplicationFactor(t *testing.T) {
	layout := request.Layout{Replicas: [][]int{{0, 1, 2}}}
	for replicas, want := range map[int]string{3: "the replication factor is 3", 5: "is 3, not 5"} {
		text, err := summarizeChange(layout, []request.LayoutStep{{Verb: ring.VerbReplicas, Replicas: replicas}}, nil)
		if !strings.Contains(text, want) || (err == nil) != (replicas == 3) {
			t.Errorf("step to %d: %q, %v", replicas, text, err)
		}
	}
}
