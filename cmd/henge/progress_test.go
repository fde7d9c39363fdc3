package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestProgress_RemainingTime(t *testing.T) {
	p, start := &progressDisplay{}, time.Unix(1e9, 0)
	for _, step := range []struct {
		second      int
		done, total int64
		want        string
	}{
		{0, 0, 1000, ""},
		{30, 100, 1000, ""}, // the time before the first progress does not count
		{32, 120, 0, ""},    // the total is unknown
		{40, 200, 1000, "1m20s left  "},
		{41, 999, 1000, "1s left  "},
		{42, 1000, 1000, ""},
	} {
		if got := p.formatRemaining(progressLine{done: step.done, total: step.total}, start.Add(time.Duration(step.second)*time.Second)); got != step.want {
			t.Errorf("%d of %d: %q, want %q", step.done, step.total, got, step.want)
		}
	}
	if got, want := formatBar(999, 1000, 10), "[=========-]  99%  "; got != want {
		t.Errorf("unfinished bar %q, want %q", got, want)
	}
}

// A redraw erases the previous bar, but not what was printed after it.
func TestProgress_SuspendKeepsOutput(t *testing.T) {
	terminal := must.Get(os.Create(filepath.Join(t.TempDir(), "terminal")))(t)
	defer terminal.Close() //nolint:errcheck // temporary file
	p := &progressDisplay{terminal: terminal, lines: func() []progressLine { return []progressLine{{name: "backup"}} }}
	p.draw("")
	must.Do(t, p.suspend(func() error { _, err := terminal.WriteString("result\n"); return err }))
	p.draw("")
	wantContains(t, "the terminal", string(must.Get(os.ReadFile(terminal.Name()))(t)), "\x1b[1A\x1b[Jresult\n"+disableWrap+"backup")
}
