package report

import (
	"bytes"
	"cmp"
	_ "embed" // the page's template
	"html/template"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
)

// PageFile is the name of the HTML report in a run's directory.
const PageFile = "index.html"

// Write saves run to dir and builds its report.
func Write(dir string, run evidence.Run) (Result, error) {
	if err := evidence.Save(dir, run); err != nil {
		return Result{}, err
	}
	return Build(dir)
}

// Build renders the report for a directory written by evidence.Save, overwriting any existing report.
func Build(dir string) (Result, error) {
	run, err := evidence.Load(dir)
	if err != nil {
		return Result{}, err
	}
	r := buildResult(run)
	html, err := renderPage(r, run)
	if err != nil {
		return Result{}, err
	}
	return r, os.WriteFile(filepath.Join(dir, PageFile), html, 0o644)
}

// buildResult describes the saved checker results. It does not rerun the checkers.
func buildResult(run evidence.Run) Result {
	r := Result{Name: run.Name, Verdict: run.Report.Valid(), Replay: run.Replay, Skipped: run.Skipped}
	if len(run.Report) == 0 {
		r.Verdict = checker.Unknown // no checker ran
	}
	descriptions := checkerDescriptions()
	builder := newStoryBuilder(run)
	for _, c := range run.Report {
		p := Property{Checker: c.Checker, Claim: descriptions[c.Checker], Verdict: c.Valid, Meaning: describeVerdict(c), Anomalies: len(c.Anomalies), Stats: c.Stats}
		if len(c.Anomalies) > 0 {
			p.Story = builder.buildStory(c)
		}
		r.Properties = append(r.Properties, p)
	}
	// List invalid results first, then unknown ones.
	order := []checker.Verdict{checker.Invalid, checker.Unknown, checker.Valid}
	slices.SortStableFunc(r.Properties, func(a, b Property) int {
		return slices.Index(order, a.Verdict) - slices.Index(order, b.Verdict)
	})
	return r
}

func activeFaults(faults []evidence.Fault, t time.Duration) (list []string) {
	for _, f := range faults {
		if f.From <= t && t < f.To {
			list = append(list, f.Text)
		}
	}
	return list
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

//go:embed page.html
var pageTemplate string

// renderPage executes the template for index.html. The output is deterministic because templates iterate over maps in
// key order.
func renderPage(r Result, run evidence.Run) ([]byte, error) {
	t, err := template.New("page").Funcs(template.FuncMap{
		"seconds":  formatSeconds,
		"verdict":  verdictLabel,
		"join":     func(list []string) string { return strings.Join(list, "; ") },
		"timeline": func(s *Story) *timeline { return newTimeline(run, s) },
	}).Parse(pageTemplate)
	if err != nil {
		return nil, err
	}

	done := make(map[string]int)
	counters := make(map[string]bool)
	for _, p := range run.History.Pairs() {
		done[functionAndType(p)]++
	}

	// Leave out the counters that are zero on all nodes.
	for _, counts := range run.Counters {
		for name, n := range counts {
			if n != 0 {
				counters[name] = true
			}
		}
	}

	var html bytes.Buffer
	err = t.Execute(&html, struct {
		Result
		Run      evidence.Run
		Pictures []plot
		Done     map[string]int  // operation counts by function and completion type
		Counters map[string]bool // metrics that are nonzero on at least one node
	}{r, run, renderPlots(run), done, counters})
	return html.Bytes(), err
}
