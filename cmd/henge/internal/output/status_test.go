package output

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestStatus_FitsTerminalWidth(t *testing.T) {
	full := sampleStatus()
	full.Views[0].Status.Version = "v0.0.0-20261220072602-41ef9e2d1c3b+dirty"
	full.Views[0].Status.Cluster = strings.Repeat("0", 32)
	full.Views[0].Status.Buckets = strings.Fields(strings.Repeat("bucket-of-a-service ", 1000))
	for i := range full.Views[0].Status.Members {
		full.Views[0].Status.Members[i].Name = fmt.Sprintf("node-%d", i)
	}
	for name, show := range map[string]func(*strings.Builder) error{
		"status":  func(b *strings.Builder) error { return full.WriteText(b) },
		"deletes": func(b *strings.Builder) error { return full.WriteDeletes(b) },
	} {
		var b strings.Builder
		must.Do(t, show(&b))
		for line := range strings.Lines(b.String()) {
			if len(line) > terminalWidth+1 {
				t.Errorf("%s: %d columns: %s", name, len(line)-1, line)
			}
		}
	}
}

func TestStatus_OmitsTrivialGarbage(t *testing.T) {
	for size, want := range map[int64]bool{10 << 10: false, 10 << 20: true} {
		s := Status{Views: []View{viewOf(&request.Status{Node: 1, Name: "n1", Deletes: &request.Deletes{ReclaimableBytes: size}})}}
		var b strings.Builder
		if must.Do(t, s.WriteDeletes(&b)); strings.Contains(b.String(), "reclaimed") != want {
			t.Errorf("with %d bytes of garbage:\n%s", size, &b)
		}
	}
}

func TestWrapText_BreaksBetweenWords(t *testing.T) {
	command := "henge layout stage replace 0000000000000001 0000000000000002 --expel"
	cases := map[string]struct{ text, want string }{
		"short line":           {"two words", "two words"},
		"long line":            {strings.Repeat("lorem ", 20), strings.TrimSpace(strings.Repeat("lorem ", 13)) + "\n  " + strings.TrimSpace(strings.Repeat("lorem ", 7))},
		"command is not split": {"n3 lost its disk: " + command + ", and then henge layout apply, fills it", "n3 lost its disk:\n  " + command + ", and then\n  henge layout apply, fills it"},
		"command with a URL":   {"quarantined data (henge salvage list --url http://127.0.0.1:7440)", "quarantined data (henge salvage list --url http://127.0.0.1:7440)"},
		"overlong word":        {strings.Repeat("x", 100) + " y", strings.Repeat("x", 100) + "\n  y"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if got := wrapText(c.text); got != c.want {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
		})
	}
}

// A node that was shut down gracefully is shown as stopped, because "leaving" would suggest a layout change.
func TestStatus_StoppedNode(t *testing.T) {
	first := &request.Status{Node: 1, Name: "n1", Document: ring.Name{Version: 3}, Members: []request.MemberStatus{
		{ID: 1, Name: "n1", Health: "up"}, {ID: 2, Name: "n2", Health: "leaving", Reason: "shutting down", Since: sampleTime},
	}}
	s := Status{Now: sampleTime.Add(time.Hour), Views: []View{viewOf(first), {ID: 2, Name: "n2", Error: "connection refused"}}}
	var b strings.Builder
	must.Do(t, s.WriteText(&b))
	if got := b.String(); !strings.Contains(got, "stopped since 03:04") || strings.Contains(got, "leaving") {
		t.Errorf("got status\n%s", got)
	}
}

// An expelled node's cluster state is stale, so it must not report the other members as down.
func TestStatus_ExpelledNode(t *testing.T) {
	const why = "this node was expelled"
	s := Status{Now: sampleTime, Views: []View{viewOf(&request.Status{
		Node: 1, Name: "n1", Document: ring.Name{Version: 3}, Expelled: true, Waiting: "not ready: " + why, Alarms: []string{why},
		Members: []request.MemberStatus{{ID: 1, Name: "n1", Health: "up"}, {ID: 2, Name: "n2", Health: "down", Since: sampleTime}},
	})}}
	diagnose(&s)
	var b strings.Builder
	must.Do(t, s.WriteText(&b))
	if got := b.String(); s.ExitCode() != exit.Unavailable || strings.Count(got, why) != 1 || strings.Contains(got, "down") || strings.Contains(got, "n2") {
		t.Errorf("exit code %d, status\n%s", s.ExitCode(), got)
	}
}

// unwrapText undoes the line breaks of wrapText.
func unwrapText(text string) string { return strings.ReplaceAll(text, "\n  ", " ") }

func TestStatus_ShowsForcedLayout(t *testing.T) {
	s := quietStatus()
	s.Views[0].Status.Forced = &ring.Forced{From: ring.Name{Version: 3}, At: 1_700_000_000_000, By: 1, Lost: []ring.NodeID{2, 9}}
	s.Views = append(s.Views, viewOf(&request.Status{Name: "n2", Aside: []string{"e0.v4.ab12cd34"}, Kept: []request.KeptBucket{{Name: "late", Keys: 30}}}), View{Name: "n3", Error: "refused"})
	var b strings.Builder
	if err := s.WriteText(&b); err != nil {
		t.Fatal(err)
	}
	const want = "layout forced on 2023-11-14T22:13:20Z from cluster state e0.v3.00000000 without n2, 0000000000000009; n2 keeps superseded cluster states (1): e0.v4.ab12cd34\n" +
		"n2 keeps 30 keys of bucket late, which only the losing side created: create the bucket to recover them\n"
	if !strings.Contains(unwrapText(b.String()), want) {
		t.Errorf("got status\n%s\nwant it to contain\n%s", b.String(), want)
	}
}

func TestStatus_ShowsQuarantine(t *testing.T) {
	s := Status{Views: []View{
		{request.NodeView{Name: "n1", Status: &request.Status{Name: "n1"}}, "http://n1"},
		{request.NodeView{Name: "n2", Status: &request.Status{Name: "n2", SetAside: request.SetAside{Fenced: 3, Sets: 1, Objects: 20, Hints: 2, Bytes: 999}}}, "http://n2"},
	}}
	var out strings.Builder
	if err := s.WriteText(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"rebuilding: n2 counts as down for 3 quarantined partitions", "n2 keeps 20 objects and 2 hints (999 bytes)", "henge salvage list --url http://n2"} {
		if !strings.Contains(unwrapText(out.String()), want) {
			t.Errorf("%q is not in\n%s", want, out.String())
		}
	}
}
