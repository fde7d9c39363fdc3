//go:build linux

package trial

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// How long to wait for hints to drain, for background read repair to finish, and for idle nodes to release resources.
const (
	drainTimeout    = 90 * time.Second
	readRepairDelay = 3 * time.Second
	idleDelay       = 5 * time.Second
)

// A timer that fires every stallProbeInterval detects host stalls. stallThreshold is well below the 100 ms after which
// a node considers a peer unresponsive.
const (
	stallProbeInterval = 10 * time.Millisecond
	stallThreshold     = 50 * time.Millisecond
)

// detectStalls tells the fault injector whenever this process is scheduled late. On a busy host the nodes have then
// probably been paused too, so failed requests must not count against availability.
func (t *testRun) detectStalls(ctx context.Context) {
	for last := time.Now(); sleep(ctx, stallProbeInterval); last = time.Now() {
		stall := time.Since(last) - stallProbeInterval
		if stall > stallThreshold {
			t.testbed.field.Stalled()
			t.world.Saw("the machine stalled", 1)
		}
		if stall > model.MaxResponseTime {
			t.hostStalls = append(t.hostStalls, evidence.Fault{Kind: model.HostStallFault, From: t.world.Now() - stall, To: t.world.Now()})
		}
	}
}

// formatLevelTimeout is how long a member may take to adopt the format level of a finalized upgrade.
const formatLevelTimeout = 30 * time.Second

// checkFormatLevel checks that every member of a finalized upgrade reaches this version's format level.
func (t *testRun) checkFormatLevel(ctx context.Context) checker.Result {
	r := checker.Result{Checker: "level", Valid: checker.Valid, Stats: map[string]int{}}
	for _, n := range t.testbed.field.Members() {
		s, err := awaitFormatLevel(ctx, n)
		r.Stats[n.Name] = s.Level
		if s.Level < ring.Level {
			r.Valid = checker.Invalid
			r.Anomalies = append(r.Anomalies, checker.Anomaly{Text: fmt.Sprintf("%s is still at format level %d: %s %v", n.Name, s.Level, s.HeldBack, err)})
		}
	}
	return r
}

// awaitFormatLevel returns a node's status once it has this version's format level, or after formatLevelTimeout.
func awaitFormatLevel(ctx context.Context, n *cluster.Node) (s request.Status, err error) {
	for began := time.Now(); s.Level < ring.Level && time.Since(began) < formatLevelTimeout && sleep(ctx, time.Second); {
		s, err = n.Status(ctx)
	}
	return s, err
}

// checkLevelErrors checks that no request was rejected because of the format level. The other checkers accept a failed
// request, but whatever worked in the previous release must keep working until the level has risen.
func checkLevelErrors(h history.History, calls []*model.Call) checker.Result {
	r := checker.Result{Checker: "level", Valid: checker.Valid, Stats: map[string]int{}}
	code := request.CodeOf(request.ErrLevel)
	for _, op := range h {
		if op.Err == code {
			text := fmt.Sprintf("%s rejected a %s because of the format level", op.Node, op.F)
			r.Anomalies = append(r.Anomalies, checker.Anomaly{Bucket: op.Bucket, Key: op.Key, Text: text, Ops: []int{op.Index}})
		}
	}
	for _, call := range calls {
		if call.Code == code {
			r.Anomalies = append(r.Anomalies, checker.Anomaly{Text: "a call was rejected because of the format level: " + call.Detail})
		}
	}

	if len(r.Anomalies) > 0 {
		r.Valid = checker.Invalid
	}
	return r
}

// waitForHints waits up to drainTimeout for all hints to be delivered, and returns the final hint count of each member.
func (t *testRun) waitForHints(ctx context.Context) ([]checker.HintBacklog, error) {
	for began := time.Now(); ; {
		var pending []checker.HintBacklog
		total := int64(0)
		for _, n := range t.testbed.field.Members() {
			s, err := n.Status(ctx)
			if err != nil {
				return nil, fmt.Errorf("get pending hints of %s: %w", n.Name, err)
			}
			pending = append(pending, checker.HintBacklog{Node: n.Name, Hints: s.Hints.Count})
			total += s.Hints.Count
		}
		if total == 0 || time.Since(began) > drainTimeout || !sleep(ctx, time.Second) {
			return pending, context.Cause(ctx)
		}
	}
}

// leakTolerance is how much each resource may grow during a run without counting as a leak. It allows for pooled
// connections and open sstables, and for the up to 224 idle goroutines that worker pools keep after a burst: 128 for
// RPCs, 64 for the store and 32 for clients.
var leakTolerance = map[string]float64{
	"go_goroutines":    260,
	"process_open_fds": 60,
}

// measureIdleUsage closes the clients' connections, waits for the nodes to become idle and measures their resource
// usage. The baseline is the maximum over all nodes at the start, because a replacement node has none of its own.
func (t *testRun) measureIdleUsage(ctx context.Context) (used []checker.Gauge, err error) {
	for _, r := range t.testbed.remotes {
		r.http.CloseIdleConnections()
	}
	if !sleep(ctx, idleDelay) {
		return nil, context.Cause(ctx)
	}
	t.finalMetrics, err = t.scrapeMetrics(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range t.testbed.field.Members() {
		for _, metric := range slices.Sorted(maps.Keys(leakTolerance)) {
			g := checker.Gauge{Node: n.Name, Name: metric, After: t.finalMetrics[n.Name][metric], Slack: leakTolerance[metric]}
			for _, initial := range t.initialMetrics {
				g.Before = max(g.Before, initial[metric])
			}

			// A node keeps its sstables open, and L0 can have dozens of them when it is idle.
			if metric == "process_open_fds" {
				g.Slack += t.finalMetrics[n.Name]["henge_store_level0_files"]
			}
			used = append(used, g)
		}
	}
	return used, nil
}

// removeNodeDirs deletes the nodes' directories. It is called only after a valid run; otherwise they are kept for
// debugging.
func removeNodeDirs(dir string, names []string) error {
	var errs []error
	for _, name := range names {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(errs...)
}

// unexpectedExits describes each member whose process exited although no fault stopped it.
func (t *testRun) unexpectedExits() (texts []string) {
	for _, n := range t.testbed.field.Members() {
		if t.testbed.field.Serving(n) && !n.Running() {
			texts = append(texts, n.Name+" exited unexpectedly")
		}
	}
	return texts
}

// loggedPanics returns the panics, fatal errors and data races in the nodes' logs.
func (t *testRun) loggedPanics() (texts []string) {
	for _, r := range t.testbed.remotes {
		log, err := os.ReadFile(r.node.Log)
		if err != nil && !os.IsNotExist(err) { // the standby node has no log if it never replaced a member
			texts = append(texts, err.Error())
		}
		for line := range strings.Lines(string(log)) {
			for _, word := range []string{"panic:", "fatal error:", "WARNING: DATA RACE"} {
				if strings.HasPrefix(line, word) {
					texts = append(texts, fmt.Sprintf("%s logged %q", r.node.Name, strings.TrimSpace(line)))
				}
			}
		}
	}
	return texts
}
