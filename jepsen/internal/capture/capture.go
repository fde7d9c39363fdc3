// Package capture connects a simulation that runs as a test to cmd/jepsen, which controls it through environment
// variables and reads the results that it saves.
package capture

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/source"
)

// The environment variables.
const (
	EnvDir    = "HENGE_EVIDENCE"     // output directory: full results for failed runs, a summary for the others
	EnvAll    = "HENGE_EVIDENCE_ALL" // if set, save full results for every run
	EnvPlan   = "HENGE_PLAN"         // plan file that replaces the seed's faults
	EnvReplay = "HENGE_REPLAY"       // the command that replays a run, without the arguments that select it
)

// commit identifies the source of the test binary. cmd/jepsen sets it through the linker.
var commit = "unknown"

// Overlay returns the path of the file from "jepsen overlay" with which the test binary was built, or "" if it has the
// ordinary runtime. The overlay itself defines the flag.
func Overlay() string {
	if marker := flag.Lookup("henge.overlay"); marker != nil {
		return marker.DefValue
	}
	return ""
}

// PlanOrOverride returns the plan in the file named by HENGE_PLAN, or plan if that variable is unset.
func PlanOrOverride[Plan any](t *testing.T, plan Plan) Plan {
	t.Helper()
	path := os.Getenv(EnvPlan)
	if path == "" {
		return plan
	}

	var override Plan
	if err := json.Unmarshal(must.Get(os.ReadFile(path))(t), &override); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return override
}

// Log collects the logs of all nodes of a run. The zero value is ready to use.
type Log struct{ lines bytes.Buffer }

// Logger returns the logger for the nodes. It must be called once.
func (l *Log) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(&l.lines, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: relativeTime}))
}

// Save writes a run's results to $HENGE_EVIDENCE/TEST-SEED. If that variable is unset, it saves only a failed run, in
// a temporary directory that outlasts the test, because the seed may not fail again.
func (l *Log) Save(t *testing.T, r evidence.Run) {
	t.Helper()
	dir, failed := os.Getenv(EnvDir), r.Report.Valid() != checker.Valid
	if dir == "" && !failed {
		return
	}
	if dir == "" {
		dir = must.Get(os.MkdirTemp("", "jepsen-runs-"))(t) //nolint:usetesting // must outlast the test
	}

	dir = filepath.Join(dir, fmt.Sprintf("%s-%d", t.Name(), r.Seed))
	r.Test, r.Name = t.Name(), fmt.Sprintf("%s, seed %d", t.Name(), r.Seed)
	replay := cmp.Or(os.Getenv(EnvReplay), source.JepsenCommand("replay"))
	r.Replay = cmp.Or(r.Replay, fmt.Sprintf("%s --test %s %d", replay, t.Name(), r.Seed))
	if os.Getenv(EnvPlan) != "" {
		r.Replay = replay + " " + humanize.ShellCommand(filepath.Join(dir, evidence.PlanFile))
	}

	facts := map[string]string{"commit": commit, "runtime": "ordinary"}
	if Overlay() != "" {
		facts["runtime"] = "patched"
	}
	maps.Copy(facts, r.Facts)
	r.Facts = facts

	if !failed && os.Getenv(EnvAll) == "" {
		must.Do(t, evidence.SaveSummary(dir, r))
		return
	}
	r.Logs = splitByNode(l.lines.Bytes())
	must.Do(t, evidence.Save(dir, r))
	t.Logf("saved the history and the logs; for a report, run: jepsen report %s", dir)
}

// relativeTime logs times relative to the start of the run, as in the history. A synctest bubble starts at 2000-01-01.
func relativeTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Duration("t", a.Value.Time().Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)))
	}
	return a
}

var nodeAttrPattern = regexp.MustCompile(` node=(\w+)`)

// splitByNode groups log lines by their node attribute.
func splitByNode(log []byte) map[string][]byte {
	logs := make(map[string][]byte)
	for line := range bytes.Lines(log) {
		name := "other"
		if found := nodeAttrPattern.FindSubmatch(line); found != nil {
			name = string(found[1])
		}
		logs[name] = append(logs[name], line...)
	}
	return logs
}
