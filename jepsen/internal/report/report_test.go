package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// historyBuilder records one operation every 10 ms, each taking 2 ms.
type historyBuilder struct {
	r history.Recorder
	t time.Duration
}

func (w *historyBuilder) addOp(process int, op history.Op, end history.Type, values []string, parts ...string) {
	w.t += 10 * time.Millisecond
	op.Process, op.Type, op.Bucket, op.T = process, history.Invoke, "b", w.t
	if op.Key == "" {
		op.Key = "k"
	}
	w.r.Add(op)
	op.Type, op.T, op.Values, op.Parts = end, w.t+2*time.Millisecond, values, parts
	w.r.Add(op)
}

// lostWriteRun returns a run in which a concurrent write overwrites an acknowledged one while n3 is down. A second key
// has only strict operations.
func lostWriteRun() evidence.Run {
	var w historyBuilder
	put := func(v string, saw ...string) history.Op {
		return history.Op{F: history.Put, Value: v, Saw: saw, Node: "n1"}
	}
	get := history.Op{F: history.Get, Node: "n2"}
	w.addOp(1, put("a"), history.OK, []string{"a"}, "n1 primary ok", "n2 primary ok", "n3 primary timeout")
	w.addOp(2, get, history.OK, []string{"a"}, "n1 primary same", "n2 primary ok")
	w.addOp(2, put("b"), history.OK, []string{"b"}, "n1 primary ok", "n4 fallback ok")
	w.addOp(1, get, history.OK, []string{"b"})
	strict := history.Op{F: history.Put, Key: "s", Value: "x", Strict: true, Node: "n1"}
	w.addOp(1, strict, history.OK, []string{"x"})
	w.addOp(2, history.Op{F: history.Get, Key: "s", Strict: true, Node: "n2"}, history.OK, []string{"x"})
	for _, key := range []string{"k", "s"} {
		w.addOp(9, history.Op{F: history.Get, Key: key, Session: history.Final, Node: "n1"}, history.OK, map[string][]string{"k": {"b"}, "s": {"x"}}[key])
	}
	h := w.r.History()
	hints := evidence.Series{Name: "n1", Unit: "pending hints"}
	hints.Add(10*time.Millisecond, 2)
	hints.Add(60*time.Millisecond, 0)
	return evidence.Run{
		Name: "a run <by hand>", Replay: "jepsen replay 7", Nodes: []string{"n1", "n2", "n3", "n4"}, Need: 2, Report: checker.Check(h, 2),
		Faults: []evidence.Fault{{Kind: "kill", Text: "kill n3", Nodes: []string{"n3"}, From: 5 * time.Millisecond, To: 31 * time.Millisecond, Down: true}},
		Series: []evidence.Series{hints}, Counters: map[string]evidence.Counts{"n1": {"henge_read_repairs_total": 3}},
		Skipped: []string{"clock jumps: not supported on this machine"},
		History: h, Plan: json.RawMessage(`[]`), Logs: map[string][]byte{"n1": []byte("hello\n")},
	}
}

func TestStory_LostWrite(t *testing.T) {
	r := must.Get(Write(t.TempDir(), lostWriteRun()))(t)
	first := r.Properties[0]
	if r.Verdict != checker.Invalid || first.Checker != "lost" || first.Story == nil {
		t.Fatalf("%s: %+v", r.Verdict, first)
	}
	var printed bytes.Buffer
	must.Do(t, Print(&printed, r))
	for _, want := range []string{
		`>   0.0100 s  client 1 puts "a" at n1, having seen no values; ok after 2ms: the key now holds "a" [n1 primary ok, n2 primary ok, n3 primary timeout]`,
		`    0.0200 s  client 2 reads at n2; ok after 2ms: "a"`,
		`    0.0300 s  client 2 puts "b" at n1, having seen no values; ok after 2ms`,
		`reads from all replicas (final read) at n1; ok after 2ms: "b"`,
		"ended: kill n3",
		"skipped: clock jumps: not supported on this machine",
		"to reproduce: jepsen replay 7",
	} {
		if !strings.Contains(printed.String(), want) {
			t.Errorf("output lacks %s", want)
		}
	}
	if t.Failed() {
		t.Log(printed.String())
	}
	if rows := first.Story.Rows; len(rows) == 0 || !slices.IsSortedFunc(rows, byTime) || len(rows[0].Broken) != 1 || rows[0].Broken[0] != "kill n3" {
		t.Errorf("rows %+v", rows)
	}
	if again := r.Properties[1].Story; len(again.Rows) != 0 || !strings.Contains(again.Headline, `"lost"`) {
		t.Errorf("the same anomaly is explained twice: %+v", again)
	}
}

// If a crash loses a chain of writes, the first story is about the last of them, and shows the crash.
func TestStory_LostChain(t *testing.T) {
	var w historyBuilder
	w.addOp(1, history.Op{F: history.Put, Value: "a", Node: "n1"}, history.OK, []string{"a"})
	w.addOp(1, history.Op{F: history.Put, Value: "b", Saw: []string{"a"}, Node: "n1"}, history.OK, []string{"b"})
	w.t += time.Second
	w.addOp(9, history.Op{F: history.Get, Session: history.Final, Node: "n1"}, history.OK, nil)
	h := w.r.History()
	kill := evidence.Fault{Kind: "kill", Text: "kill n1", From: 500 * time.Millisecond, To: 600 * time.Millisecond, Down: true}

	r := must.Get(Write(t.TempDir(), evidence.Run{Report: checker.Check(h, 2), History: h, Faults: []evidence.Fault{kill}}))(t)
	story := r.Properties[0].Story
	showsKill := slices.ContainsFunc(story.Rows, func(row Row) bool { return row.Text == kill.Text })
	if !strings.Contains(story.Headline, `put "b" was acknowledged`) || !showsKill {
		t.Errorf("got %+v", story)
	}
}

// A checker that had nothing to check is not shown as valid, and the verdicts come before the facts about the run.
func TestVerdict_NotExercised(t *testing.T) {
	run := evidence.Run{Facts: map[string]string{"binary": "henge v1"}, Report: checker.Report{
		{Checker: "expired", Valid: checker.Valid},
		{Checker: "sessions", Valid: checker.Valid, Stats: map[string]int{"reads": 9}},
		{Checker: "lost", Valid: checker.Valid, Stats: map[string]int{"acknowledged": 1}},
	}}
	dir := t.TempDir()
	var printed strings.Builder
	must.Do(t, Print(&printed, must.Get(Write(dir, run))(t)))

	const want = "expired unchecked not exercised by this run sessions unchecked not exercised by strict operations; " +
		"0 read-your-writes and 0 monotonic-read violations in 9 reads lost valid holds"
	if !strings.HasSuffix(strings.Join(strings.Fields(printed.String()), " "), want) {
		t.Errorf("printed:\n%s", &printed)
	}

	html := string(must.Get(os.ReadFile(filepath.Join(dir, PageFile)))(t))
	if strings.Count(html, ">unchecked<") != 2 || strings.Index(html, "henge v1") < strings.Index(html, "Verdicts") {
		t.Errorf("the page is:\n%s", html)
	}
}

// The manual of the fault tests describes every checker that a report can show.
func TestCheckerDescriptions_InReadme(t *testing.T) {
	_, section, _ := strings.Cut(string(must.Get(os.ReadFile("../../README.md"))(t)), "## Checkers")
	for name := range checkerDescriptions() {
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("README.md does not describe the checker %q", name)
		}
	}
}

// The explanation of a stale read includes the writes that it missed, although the anomaly lists only the read.
func TestStory_StaleRead(t *testing.T) {
	var w historyBuilder
	op := func(f history.F, value string, saw ...string) history.Op {
		return history.Op{F: f, Value: value, Saw: saw, Strict: true, Node: "n1"}
	}
	w.addOp(1, op(history.Put, "a"), history.OK, []string{"a"})
	w.addOp(1, op(history.Put, "b", "a"), history.OK, []string{"b"})
	w.addOp(1, op(history.Put, "c", "b"), history.OK, []string{"c"})
	w.addOp(1, op(history.Put, "d", "c"), history.OK, []string{"d"})
	w.addOp(2, op(history.Get, ""), history.OK, []string{"a"})
	h := w.r.History()
	r := must.Get(Write(t.TempDir(), evidence.Run{Name: "stale", Report: checker.Report{checker.Stale(h)}, History: h}))(t)
	rows := r.Properties[0].Story.Rows
	if len(rows) != 4 || !strings.Contains(rows[0].Text, `puts "a" (strict)`) || !strings.Contains(rows[2].Text, `puts "d"`) || rows[2].Marked || !rows[3].Marked {
		t.Errorf("rows %+v; want the write of the returned value, the last two writes, and the read", rows)
	}
}

func TestPage_SelfContained(t *testing.T) {
	dir := t.TempDir()
	must.Get(Write(dir, lostWriteRun()))(t)
	html := must.Get(os.ReadFile(filepath.Join(dir, PageFile)))(t)

	for _, name := range []string{"run.json", "history.jsonl", "plan.json", "logs/n1.log"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil || !bytes.Contains(html, []byte(`"`+name+`"`)) {
			t.Errorf("%s is missing or not linked from the page: %v", name, err)
		}
	}

	decoder := xml.NewDecoder(bytes.NewReader(html))
	decoder.Strict, decoder.AutoClose, decoder.Entity = false, xml.HTMLAutoClose, xml.HTMLEntity
	svgs := 0
	for {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}

		start, ok := token.(xml.StartElement)
		if !ok {
			continue
		}
		switch start.Name.Local {
		case "script", "link", "img", "iframe":
			t.Errorf("page contains a <%s> element", start.Name.Local)
		case "svg":
			svgs++
		}
		for _, a := range start.Attr {
			if (a.Name.Local == "href" || a.Name.Local == "src") && strings.Contains(a.Value, "//") {
				t.Errorf("page references the external resource %q", a.Value)
			}
		}
	}

	if svgs != 4 {
		t.Errorf("page has %d SVG elements; want 3 plots and a timeline", svgs)
	}
	if !bytes.Contains(html, []byte("a run &lt;by hand&gt;")) || bytes.Contains(html, []byte("ZgotmplZ")) {
		t.Error("page is not escaped correctly")
	}
}

func TestWrite_WithoutHistory(t *testing.T) {
	run := lostWriteRun()
	run.History, run.Series, run.Plan, run.Logs = nil, nil, nil, nil
	run.Report = checker.Report{checker.Converged([]checker.Dump{{Key: "k", Node: "n1", State: "x"}, {Key: "k", Node: "n2"}}, nil)}
	r := must.Get(Write(t.TempDir(), run))(t)
	if r.Verdict != checker.Invalid || r.Properties[0].Story == nil {
		t.Errorf("%+v", r)
	}
}

func TestWrite_NoCheckersIsUnknown(t *testing.T) {
	r, err := Write(t.TempDir(), evidence.Run{Name: "nothing"})
	if err != nil || r.Verdict != checker.Unknown {
		t.Errorf("%s, %v", r.Verdict, err)
	}
}

func TestCheckerDescriptions_Complete(t *testing.T) {
	descriptions := checkerDescriptions()
	results := append(checker.Check(nil, 1),
		checker.Converged(nil, nil), checker.Quiescent(nil, nil, nil), checker.Pruned(nil), checker.Baseline(nil),
		checker.FeedComplete(nil, nil), checker.Ordered(nil, nil, false),
		// Packages lab and trial define these checkers themselves.
		checker.Result{Checker: "token"}, checker.Result{Checker: "processes"}, checker.Result{Checker: "level"},
	)
	for _, r := range results {
		if descriptions[r.Checker] == "" {
			t.Errorf("checker %q has no description", r.Checker)
		}
	}
}
