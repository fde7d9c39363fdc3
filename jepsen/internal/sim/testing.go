package sim

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
)

// Test opens a lab in a testing/synctest bubble, calls f, and closes the lab. The test fails if Open or Close returns
// an error.
//
// A failed test logs its seed, its faults with their virtual times, and the command that replays it. If the variable
// HENGE_EVIDENCE names a directory and o has no Logger, it also saves the nodes' logs there.
func Test(t *testing.T, o Options, f func(t *testing.T, l *Lab)) {
	t.Helper()
	var nodeLogs *capture.Log
	if o.Logger == nil && os.Getenv(capture.EnvDir) != "" {
		nodeLogs = new(capture.Log)
		o.Logger = nodeLogs.Logger()
	}

	synctest.Test(t, func(t *testing.T) {
		l, err := Open(t.Context(), o)
		if err != nil {
			t.Fatalf("open lab with seed %d: %v", o.Seed, err)
		}

		// Close the lab and explain a failure even if f calls t.Fatal or panics.
		hasReturned := false
		defer func() {
			ended := l.Now()
			if err := l.Close(); err != nil {
				t.Errorf("close lab: %v", err)
			}
			sleep(t.Context(), time.Minute) // let outstanding timers fire before the synctest bubble ends

			if t.Failed() || !hasReturned && !t.Skipped() {
				l.explainFailure(t, ended, nodeLogs)
			}
		}()
		f(t, l)
		hasReturned = true
	})
}

// TestSeeds calls [Test] with count seeds, from o.Seed upwards, each in a subtest with a name such as "seed=3". It
// stops at the first seed that fails, unless o.KeepGoing is set.
func TestSeeds(t *testing.T, o Options, count int, f func(t *testing.T, l *Lab)) {
	t.Helper()
	if count < 1 {
		t.Fatalf("lab.TestSeeds with %d seeds: want at least 1", count)
	}

	var failed []uint64
	for range count {
		if !t.Run(fmt.Sprintf("seed=%d", o.Seed), func(t *testing.T) { Test(t, o, f) }) {
			if !o.KeepGoing {
				return
			}
			failed = append(failed, o.Seed)
		}
		o.Seed++
	}
	if len(failed) > 0 {
		t.Errorf("%d of %d seeds failed: %v", len(failed), count, failed)
	}
}

// maxPrintedFaults limits the faults that a failed test logs. See selectFaults.
const maxPrintedFaults = 200

// selectFaults returns the faults to log. It omits the earliest, beginning with the pauses of writes, which are so
// frequent that they would displace all others.
func selectFaults(faults []evidence.Fault) (selected []evidence.Fault) {
	excess := max(0, len(faults)-maxPrintedFaults)
	for _, f := range faults {
		if excess > 0 && strings.HasPrefix(f.Text, pausePrefix) {
			excess--
			continue
		}
		selected = append(selected, f)
	}
	return selected[excess:]
}

// explainFailure logs what is needed to understand and replay a failed test. nodeLogs is nil unless they are to be saved.
func (l *Lab) explainFailure(t *testing.T, ended time.Duration, nodeLogs *capture.Log) {
	faults := l.Net.faultLog.since(l.openedAt)
	printed := selectFaults(faults)
	omitted := len(faults) - len(printed)
	build, _ := debug.ReadBuildInfo()
	dir, _ := os.Getwd() // without it, the command has the overlay's path
	replay, isExact := replayCommand(t.Name(), overlayArgument(capture.Overlay(), dir), runtime.GOMAXPROCS(0), cmp.Or(build, new(debug.BuildInfo)).Settings)

	var text strings.Builder
	fmt.Fprintf(&text, "seed %d failed within %v of virtual time, with these faults:\n", l.opts.Seed, ended.Round(time.Millisecond))
	switch {
	case len(faults) == 0:
		text.WriteString("  none\n")
	case omitted > 0:
		fmt.Fprintf(&text, "  (%d earlier ones are omitted)\n", omitted)
	}
	for _, f := range printed {
		fmt.Fprintf(&text, "  %8.3fs  %s\n", f.From.Seconds(), f.Text)
	}
	fmt.Fprintf(&text, "to replay it, run this in the package's directory: %s\n", replay)
	if !isExact {
		text.WriteString(inexactReplayHint)
	}
	if _, err := t.Output().Write([]byte(text.String())); err != nil {
		t.Errorf("explain the failure: %v", err)
	}

	if nodeLogs != nil {
		failure := checker.Result{Checker: "test", Valid: checker.Invalid, Anomalies: []checker.Anomaly{{Text: t.Name() + " failed; see the output of go test"}}}
		nodeLogs.Save(t, evidence.Run{Seed: l.opts.Seed, Replay: replay, Nodes: l.Names(), Faults: faults, Report: checker.Report{failure}})
	}
}

const inexactReplayHint = `the replay can differ from this run; for exact replays, always run: go test -cpu 1 -overlay "$(go tool jepsen overlay)"
(without -race; "go doc github.com/hengedb/henge/jepsen/lab" has the setup, under Determinism)
`

// replayCommand returns the command that runs only the named test, built as it is now. overlay is the result of
// overlayArgument. isExact reports whether the seed has determined the order of goroutines. If not, one CPU still makes
// the same run more likely.
func replayCommand(test, overlay string, cpus int, settings []debug.BuildSetting) (command string, isExact bool) {
	command = "go test -cpu 1 "
	if overlay != "" {
		command += "-overlay " + overlay + " "
	}

	var words []string
	for _, s := range settings {
		if s.Key == "-tags" || s.Key == "-race" {
			words = append(words, s.Key+"="+s.Value)
		}
	}

	// The race detector shuffles the run queue.
	isExact = overlay != "" && cpus == 1 && !slices.Contains(words, "-race=true")

	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
	return command + humanize.ShellCommand(append(words, "-run", pattern)...), isExact
}

// toolDirective matches the line of a go.mod that makes "go tool jepsen" available, alone or in a block.
var toolDirective = regexp.MustCompile(`(?m)^\s*(tool\s+)?github\.com/hengedb/henge/cmd/jepsen\s*(//.*)?$`)

// overlayArgument returns the shell word that selects the overlay at path, or "" if path is empty. If the module that
// contains dir has the tool, the word calls that, because the path is of no use on another machine.
func overlayArgument(path, dir string) string {
	if path == "" {
		return ""
	}

	module, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	switch parent := filepath.Dir(dir); {
	case err != nil && parent != dir:
		return overlayArgument(path, parent)
	case toolDirective.Match(module):
		return `"$(go tool jepsen overlay)"`
	}
	return humanize.ShellCommand(path)
}

// faultLog records every fault and every end of one, whether a Plan or the test itself has caused it.
type faultLog struct {
	mu      sync.Mutex // guards entries
	entries []loggedFault
}

type loggedFault struct {
	at   time.Time
	text string
}

func (f *faultLog) add(text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.entries = append(f.entries, loggedFault{time.Now(), text})
}

// since returns the entries as instantaneous faults, with times relative to start.
func (f *faultLog) since(start time.Time) (faults []evidence.Fault) {
	f.mu.Lock()
	entries := slices.Clone(f.entries)
	f.mu.Unlock()

	for _, e := range entries {
		faults = append(faults, evidence.Fault{Kind: "fault", Text: e.text, From: e.at.Sub(start), To: e.at.Sub(start)})
	}
	return faults
}
