//go:build long

package write

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/storage/causal"
)

// These tests check the invariant of storage/causal/resets.go: a replica's counter is the sum of the increments that it has
// received, without those that the writer of a reset had seen.

// counterScope limits the steps of each kind. A client reads at most once, and replicas exchange their objects at any time.
type counterScope struct {
	increments, retries, resets, restarts, rounds int
}

type counterSearch struct {
	name        string
	retired     int // the number of actors that have added to the counter and retired, before the one that is live
	quick, full counterScope
	writes      []counterWrite
	task        gc.TaskKind
}

var counterSearches = []counterSearch{
	{"resets", 0, counterScope{increments: 1, resets: 2}, counterScope{increments: 2, resets: 2}, []counterWrite{resetByDrop, resetByDelete, resetByPut}, gc.NoTask},
	{"retries", 0, counterScope{increments: 2, retries: 1, resets: 1}, counterScope{increments: 2, retries: 1, resets: 2}, []counterWrite{resetByDrop, resetByDelete}, gc.NoTask},
	{"folds at rest", 2, counterScope{resets: 1, restarts: 1, rounds: 3}, counterScope{resets: 2, restarts: 1, rounds: 3}, []counterWrite{resetByDrop, resetByDelete, resetByPut}, gc.Fold},
	{"folds", 1, counterScope{increments: 1, resets: 1, restarts: 2, rounds: 2}, counterScope{increments: 2, retries: 1, resets: 1, restarts: 2, rounds: 2}, []counterWrite{resetByDrop}, gc.Fold},
	{"trims", 4, counterScope{increments: 1, resets: 1, restarts: 1, rounds: 1}, counterScope{increments: 1, retries: 1, resets: 2, restarts: 1, rounds: 2}, []counterWrite{resetByDrop}, gc.Trim},
}

func (s counterSearch) model(t *testing.T, scope counterScope) statespace.Model[counterWorld] {
	initial := newCounterWorld(t, 2)
	for range s.retired {
		initial.increment(0)
		initial.restart(0)
	}
	initial.increment(0)
	initial.converge()
	initial.wait()

	return statespace.Model[counterWorld]{
		Initial:  initial,
		Next:     func(w counterWorld, visit func(counterWorld)) { s.next(w, scope, visit) },
		Key:      func(w counterWorld) uint64 { return w.hash() },
		Check:    func(w counterWorld) statespace.Verdict { return statespace.Verdict{Cause: w.check()} },
		Describe: func(w counterWorld) string { return w.step },
	}
}

func (s counterSearch) next(before counterWorld, scope counterScope, visit func(counterWorld)) {
	var w counterWorld
	try := func(isAllowed bool, step func() bool, description ...any) {
		w = before
		if isAllowed && step() {
			w.step = strings.TrimSpace(fmt.Sprintln(description...))
			visit(w)
		}
	}
	take := func(used *int, limit int) bool {
		*used++
		return *used <= limit
	}

	for n := range before.size {
		canReset := before.used.resets < scope.resets
		try(true, func() bool { return w.send(1-n, n) }, "node", n, "receives the other's object")
		try(canReset && before.held == nil, func() bool { return w.read(n) }, "the client reads node", n)
		try(true, func() bool { return take(&w.used.increments, scope.increments) && w.increment(n) }, "node", n, "increments")
		try(true, func() bool { return take(&w.used.retries, scope.retries) && w.retry(n) }, "node", n, "retries the last increment")
		try(n == 0, func() bool { return take(&w.used.restarts, scope.restarts) && w.restart(n) }, "node", n, "restarts")

		for _, how := range s.writes {
			try(canReset, func() bool { return take(&w.used.resets, scope.resets) && w.reset(n, how, nil) }, "node", n, "applies", how)
			try(canReset && before.held != nil, func() bool { return take(&w.used.resets, scope.resets) && w.reset(n, how, w.held) },
				"node", n, "applies", how, "with the client's context")
		}
		try(canReset && slices.Contains(s.writes, resetByPut), func() bool { return take(&w.used.resets, scope.resets) && w.putBack(n) },
			"node", n, "puts the client's number back")

		try(before.used.rounds < scope.rounds, func() bool {
			w.wait()
			return take(&w.used.rounds, scope.rounds) && w.collect(s.task, n+1)
		}, "a GC round reaches", n+1, "nodes")
	}
}

// Counters are exact in every short schedule of increments, retries, resets, held contexts, restarts, folds and trims.
func TestSearch_Counters(t *testing.T) {
	for _, s := range counterSearches {
		t.Run(s.name, func(t *testing.T) {
			scope := s.quick
			if statespace.Depth() > statespace.Quick {
				scope = s.full
			}
			s.model(t, scope).Explore().Report(t)
		})
	}
}

// Without the runs, the search finds that a concurrent increment brings back what a reset has seen.
func TestSearch_CountersWithoutRuns(t *testing.T) {
	s := counterSearch{writes: []counterWrite{resetByDrop}}
	model := s.model(t, counterScope{increments: 1, resets: 1})
	model.Initial.lacksRuns = true

	finding := model.Explore().Findings[statespace.Verdict{Cause: causeTooHigh}]
	if finding == nil {
		t.Fatal("the search has found no fault")
	}
	t.Log(strings.Join(finding.History, "\n"))
}

// A trim does not fold again while one replica lacks a reset of the last fold, even if the actor of that reset is writing.
func TestCounters_TrimComparesResetsOfFold(t *testing.T) {
	w := newCounterWorld(t, 2)
	for i := range 3 {
		w.increment(0)
		w.restart(0)
		if i == 1 {
			w.read(0)
		}
	}
	w.converge()
	w.wait()
	if !w.collect(gc.Fold, 2) {
		t.Fatal("the counter was not folded")
	}
	w.increment(1)
	w.converge()

	replicasAgree := func() bool {
		digestOf := func(n int) causal.Digest {
			return w.nodes[n].object.DigestBefore(causal.StampOf(w.now.Add(-time.Minute)), nil, "", "")
		}
		return digestOf(0) == digestOf(1)
	}
	w.increment(1)
	if !replicasAgree() {
		t.Fatal("an increment has changed the digest")
	}
	if !w.reset(1, resetByDrop, w.held) || replicasAgree() {
		t.Fatal("the reset has not changed the digest")
	}
}

// A reset succeeds for as long as the counter lists all increments since its read, and no longer.
func TestCounters_OldContextIsRejected(t *testing.T) {
	for increments, want := range map[int]bool{causal.MaxListedIncrements: true, causal.MaxListedIncrements + 1: false} {
		w := newCounterWorld(t, 2)
		w.increment(0)
		w.read(0)
		for range increments {
			w.increment(0)
		}
		if isApplied := w.reset(0, resetByDrop, w.held); isApplied != want || w.check() != "" {
			t.Errorf("after %d increments, the reset was applied: %v, want %v; %s", increments, isApplied, want, w.check())
		}
	}
}

// counterWalk is a long random schedule on three replicas, with bursts that overflow the list of a counter.
type counterWalk struct {
	counterWorld
	r       *rand.Rand
	reads   []*counterCopy
	retried []int
	history []string
	resets  int
}

// canBurst reports whether a node knows of the retries of its increments. Otherwise it could forget one that has a duplicate;
// see TestRetriedIncrement_ForgottenDuringPartition.
func (w *counterWalk) canBurst(n int) bool {
	return !slices.ContainsFunc(w.retried, func(id int) bool { return w.nodes[n].received.has(id) && !w.nodes[n].object.IsPinned(counterOpID(id)) })
}

func (w *counterWalk) resetAtRandom(n int) string {
	var read *counterCopy
	if len(w.reads) > 0 && w.r.IntN(3) > 0 {
		read = w.reads[w.r.IntN(len(w.reads))]
		if w.r.IntN(2) == 0 {
			w.converge()
		}
	}

	how := counterWrites[w.r.IntN(len(counterWrites))]
	isApplied := w.reset(n, how, read)
	if isApplied {
		w.resets++
	}
	return fmt.Sprint("reset ", how, " read ", slices.Index(w.reads, read), " applied ", isApplied)
}

func (w *counterWalk) takeStep() (step string) {
	n, peer := w.r.IntN(w.size), w.r.IntN(w.size)
	defer func() { w.history = append(w.history, fmt.Sprintf("node %d, peer %d: %s", n, peer, step)) }()
	w.now = w.now.Add(time.Millisecond)

	switch x := w.r.IntN(100); {
	case x < 25:
		w.increment(n)
		return fmt.Sprint("increment ", w.retryable)
	case x < 32:
		if w.retry(n) {
			w.retried = append(w.retried, w.retryable)
		}
		return "retry"
	case x < 33 && w.canBurst(n):
		for range causal.MaxListedIncrements + 4 {
			w.increment(n)
		}
		return "burst"
	case x < 41 && w.read(n):
		w.reads = append(w.reads[max(0, len(w.reads)-2):], w.held)
		return "read"
	case x < 50 && w.lacksRuns:
		return "nothing"
	case x < 48:
		return w.resetAtRandom(n)
	case x < 50:
		return fmt.Sprint("put back ", w.putBack(n))
	case x < 72:
		w.send(peer, n)
		return "receive"
	case x < 90:
		w.restart(n)
		return "restart"
	}

	w.converge()
	w.wait()
	w.retried = nil
	kind := []gc.TaskKind{gc.Fold, gc.Trim}[w.r.IntN(2)]
	return fmt.Sprint("task ", kind, " ", w.collect(kind, 1+peer))
}

// Counters are exact in long schedules too, in which they forget increments and are folded many times. Every third
// counter begins at format level 10.
func TestCounters_RandomSchedules(t *testing.T) {
	const steps = 120
	first := seeds.Next(t)
	resets, rejected := 0, 0

	for i := range uint64(seeds.Count(t, 300)) {
		w := &counterWalk{counterWorld: newCounterWorld(t, 3), r: rand.New(rand.NewPCG(first+i, 0))}
		w.lacksRuns = i%3 == 0
		for step := range steps {
			if step == steps/3 && w.lacksRuns {
				w.converge()
				w.wait()
				if w.nodes[0].object.HasRuns() {
					t.Fatal("a counter of format level 10 has runs")
				}
				w.reads = nil
				w.held = nil
				w.lacksRuns = false
			}

			w.takeStep()
			if cause := w.check(); cause != "" {
				t.Fatalf("seed %d: %s:\n%s", first+i, cause, strings.Join(w.history, "\n"))
			}
		}
		resets += w.resets
		rejected += w.rejected
	}
	t.Logf("%d resets were applied, and %d rejected", resets, rejected)
}

// BenchmarkIncrement measures what an increment costs a coordinator and one replica, apart from their I/O.
func BenchmarkIncrement(b *testing.B) {
	for _, increments := range []int{1, 300} {
		b.Run(fmt.Sprintf("increments=%d", increments), func(b *testing.B) {
			w := newCounterWorld(b, 2)
			for range increments {
				w.nodes[0].dot.Counter += 1000 // the writes of other keys in the partition
				w.write(0, w.newRequest(resetByDrop.op, `{"inc":{"n":1}}`, w.nextID(0)), false)
			}

			var size int
			req := w.newRequest(resetByDrop.op, `{"inc":{"n":1}}`, w.nextID(0))
			for b.Loop() {
				next := w
				next.write(0, req, false)
				size = len(causal.Join(w.nodes[0].object, next.nodes[0].object).Append(nil))
			}
			b.ReportMetric(float64(size), "bytes/object")
		})
	}
}
