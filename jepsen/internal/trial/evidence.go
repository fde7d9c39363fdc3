//go:build linux

package trial

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/source"
)

// executedStep is a nemesis step with the times at which it actually started and ended.
type executedStep struct {
	nemesis.Step
	at      time.Duration
	endedAt time.Duration // zero if the step has failed
}

// buildEvidence runs the history checkers, and combines their results with the given checks of the cluster's final
// state, the logs and the other records of the run.
func (t *testRun) buildEvidence(atEnd checker.Report, plan nemesis.Plan, skipped []string) (evidence.Run, error) {
	var raw bytes.Buffer
	if err := plan.Write(&raw); err != nil {
		return evidence.Run{}, err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	faults := faultIntervals(t.steps, t.healedAt)
	m := t.availabilityModel(faults)
	h := m.RestrictSides(t.world.History.History())
	if t.healedAt > 0 { // or else the run was aborted, and its calls canceled
		atEnd = append(atEnd, m.CheckLiveness(t.calls))
	}

	r := evidence.Run{
		Name: fmt.Sprintf("real processes, workload %s, nemeses %s, seed %d", t.opts.Workload, strings.Join(t.opts.Nemeses, ","), t.opts.Seed),
		Seed: t.opts.Seed, Replay: t.replayCommand(), Nodes: nodeNames(t.opts.Nodes + 1), Need: quorumSize,
		Facts: map[string]string{
			"cluster":  fmt.Sprintf("%d processes on one machine, three replicas per key, plus one spare node", t.opts.Nodes),
			"binary":   t.testbed.version,
			"network":  t.testbed.networkKind,
			"workload": fmt.Sprintf("%d clients on %d keys for %v: %s", t.load.Clients, t.load.Keys, t.opts.Length, WorkloadWords(t.opts.Workload)),
		},
		Skipped: skipped, Report: append(checker.Check(h, quorumSize), atEnd...),
		Faults: faults, Events: t.events, Counters: t.finalMetrics, Series: t.hintSeries, Dumps: t.dumps,
		History: h, Plan: raw.Bytes(), Logs: map[string][]byte{"callers": t.callLog.Bytes()},
	}
	if t.features != nil {
		t.checkFeatures(&r)
	}
	if t.opts.Old != "" {
		r.Report = model.MergeResults(r.Report, "", checkLevelErrors(r.History, t.calls))
	}

	for _, f := range t.host {
		answer := "no: "
		if f.Able {
			answer = "yes: "
		}
		r.Facts["machine: "+string(f.Ability)] = answer + f.Why
	}

	for _, remote := range t.testbed.remotes {
		log, err := os.ReadFile(remote.node.Log)
		if errors.Is(err, os.ErrNotExist) {
			continue // the standby node has no log if it never replaced a member
		}
		if err != nil {
			return r, err
		}
		r.Logs[remote.node.Name] = log
	}
	return r, nil
}

// replayCommand returns the command line that repeats the run.
func (t *testRun) replayCommand() string {
	o := t.opts
	args := []string{"run", "--workload", o.Workload, "--time", o.Length.String(), "--nodes", strconv.Itoa(o.Nodes), "--seed", strconv.FormatUint(o.Seed, 10)}
	if len(o.Nemeses) > 0 {
		args = append(args, "--nemesis", strings.Join(o.Nemeses, ","))
	}
	if o.Plan != nil {
		args = append(args, "--plan", filepath.Join(o.Dir, evidence.PlanFile))
	}
	if o.Binary != "" {
		args = append(args, "--binary", o.Binary)
	}
	if o.Old != "" {
		args = append(args, "--old", o.Old)
	}
	if o.Secret {
		args = append(args, "--secret")
	}
	return source.JepsenCommand(args...)
}

// faultsEndedBy maps each step kind to the kinds of fault that it ends.
var faultsEndedBy = map[nemesis.Kind][]nemesis.Kind{
	nemesis.Heal:     {nemesis.Links},
	nemesis.Start:    {nemesis.Kill, nemesis.Stop, nemesis.Power},
	nemesis.Resume:   {nemesis.Pause},
	nemesis.Room:     {nemesis.Fill},
	nemesis.Quota:    {nemesis.Quota},
	nemesis.Throttle: {nemesis.Throttle},
	nemesis.Clock:    {nemesis.Clock},
}

// faultIntervals pairs each step that starts a fault with the step that ends it. A restart with another release lasts
// as long as its own step. Other faults without such a step, including node replacements, last until the given end time.
func faultIntervals(steps []executedStep, end time.Duration) (list []evidence.Fault) {
	active := make(map[string]int) // maps the kind and node of each active fault to its index in the result
	for _, s := range steps {
		// Some kinds of step both start and end a fault. Such a step ends the node's fault, if it has one.
		ended := false
		for _, kind := range faultsEndedBy[s.Do] {
			if i, found := active[string(kind)+s.Node]; found {
				list[i].To = s.at
				delete(active, string(kind)+s.Node)
				ended = true
			}
		}
		startsNoFault := slices.Contains([]nemesis.Kind{nemesis.Heal, nemesis.Start, nemesis.Resume, nemesis.Room, nemesis.Finalize}, s.Do)
		if ended || startsNoFault {
			continue
		}

		f := evidence.Fault{Kind: string(s.Do), Text: s.Words, From: s.at, To: end, Offset: s.Offset}
		if s.Node != "" {
			f.Nodes = []string{s.Node}
		}
		switch s.Do { // the other kinds leave the node running
		case nemesis.Release:
			f.Down = true
			f.To = cmp.Or(s.endedAt, end)
		case nemesis.Kill, nemesis.Stop, nemesis.Power, nemesis.Swap:
			f.Down = true
		}
		active[string(s.Do)+s.Node] = len(list)
		list = append(list, f)
	}
	return list
}

const hintSampleInterval = 2 * time.Second

// sampleHints periodically records the number of pending hints on each serving node, until ctx is done.
func (t *testRun) sampleHints(ctx context.Context) {
	for sleep(ctx, hintSampleInterval) {
		for _, n := range t.testbed.field.Members() {
			if !t.testbed.field.Serving(n) {
				continue
			}
			statusCtx, cancel := context.WithTimeout(ctx, hintSampleInterval/2)
			s, err := n.Status(statusCtx)
			cancel()
			if err == nil { // a paused or dying node does not respond, which leaves a gap in its hint counts
				t.recordHints(n.Name, s.Hints.Count)
			}
		}
	}
}

func (t *testRun) recordHints(name string, hints int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hintSeries = evidence.Owe(t.hintSeries, name, t.world.Now(), hints)
}

// scrapeMetrics returns the unlabelled Henge metrics of every member, plus the resource gauges in leakTolerance.
func (t *testRun) scrapeMetrics(ctx context.Context) (map[string]evidence.Counts, error) {
	counters := make(map[string]evidence.Counts)
	for _, n := range t.testbed.field.Members() {
		values, err := n.Metrics(ctx)
		if err != nil {
			return nil, fmt.Errorf("scrape metrics of %s: %w", n.Name, err)
		}
		maps.DeleteFunc(values, func(name string, _ float64) bool {
			_, used := leakTolerance[name]
			return !used && !strings.HasPrefix(name, "henge_")
		})
		counters[n.Name] = values
	}
	return counters, nil
}
