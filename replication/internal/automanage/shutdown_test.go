package automanage

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// This file searches the states of nodes that wait to stop. They have a model of their own, because they never edit the
// cluster state, and their races take seconds, whereas a tick of a world is minutes.
//
// A tick is stopDelay. Each waiting node decides once per tick, and publishes its decision before the next. The timestamps
// are ordered by node ID and the signals come in any order, which covers every clock skew.

// stopQuorum is how many nodes must serve, so that a cluster of three can spare one, and a cluster of four two.
const stopQuorum = 2

type stopPhase uint8

const (
	serving stopPhase = iota
	waiting
	decided   // it will stop, but its status still says that it waits
	published // it is still ready, for any length of time
	stopped
)

type stopNode struct {
	phase     stopPhase
	shutdown  Shutdown
	elapsed   time.Duration
	hasPolled bool // in this tick
}

// stopWorld is a state of the search.
type stopWorld struct {
	state *ring.State
	nodes [5]stopNode // by node ID, from 1
}

func (w *stopWorld) nodesIn(phases ...stopPhase) (ids []ring.NodeID) {
	for _, m := range w.state.Members {
		if slices.Contains(phases, w.nodes[m.ID].phase) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (w *stopWorld) signal(id ring.NodeID) {
	w.nodes[id] = stopNode{phase: waiting, shutdown: Shutdown{ID: id, RequestedAt: time.Unix(int64(id), 0)}}
}

func (w *stopWorld) observe() View {
	v := View{State: w.state, Liveness: map[ring.NodeID]Liveness{}, Reports: map[ring.NodeID]Report{}}
	for _, m := range w.state.Members {
		switch phase := w.nodes[m.ID].phase; phase {
		case stopped:
			v.Liveness[m.ID] = Absent
		case serving:
			v.Reports[m.ID] = Report{IsReady: true}
		default:
			v.Reports[m.ID] = Report{IsReady: true, StopRequestedAt: time.Unix(int64(m.ID), 0), IsWaitingToStop: phase != published}
		}
	}
	return v
}

// decide lets a node decide on v, and reports whether it stops.
func (w *stopWorld) decide(id ring.NodeID, v View) bool {
	n := &w.nodes[id]
	wait := n.shutdown.Decide(v, n.elapsed, func(gone []ring.Member) error {
		if len(v.Reports)-len(gone)-1 < stopQuorum {
			return errors.New("no quorum")
		}
		return nil
	})

	n.hasPolled = true
	n.elapsed = stopDelay
	n.shutdown.waited = min(n.shutdown.waited, stopDelay) // keeps the number of states finite
	if wait == nil {
		*n = stopNode{phase: decided}
	}
	return wait == nil
}

// waitingAfter returns the nodes that still wait after some time without signals, faults or restarts.
func (w stopWorld) waitingAfter(d time.Duration) []ring.NodeID {
	for ; d >= 0; d -= stopDelay {
		for _, id := range w.nodesIn(waiting) {
			w.decide(id, w.observe())
		}
		for _, id := range w.nodesIn(decided, published) {
			w.nodes[id] = stopNode{phase: stopped}
		}
	}
	return w.nodesIn(waiting)
}

// checkProgress returns an error if a node would wait although that keeps no other node in service.
func (w *stopWorld) checkProgress() error {
	staying := len(w.nodesIn(serving))
	limit := 2 * stopDelay
	if staying == 0 && len(w.nodesIn(waiting)) == 1 {
		limit = isolationTimeout
	}

	left := w.waitingAfter(limit)
	if len(left) > 0 && (staying == 0 || staying+len(left) > stopQuorum) {
		return fmt.Errorf("nodes %v still wait after %v", left, limit)
	}
	return nil
}

// expand passes each successor to add. It returns an error if a decision takes the quorum from a node that stays.
func (w *stopWorld) expand(add func(next stopWorld, event string, id ring.NodeID)) error {
	move := func(event string, to stopPhase, from ...stopPhase) {
		for _, id := range w.nodesIn(from...) {
			next := *w
			next.nodes[id] = stopNode{phase: to}
			add(next, event, id)
		}
	}
	move("publish", published, decided)
	move("exit", stopped, published)
	for _, id := range w.nodesIn(serving) {
		next := *w
		next.signal(id)
		add(next, "SIGTERM", id)
	}

	due := filter(w.nodesIn(waiting), func(id ring.NodeID) bool { return !w.nodes[id].hasPolled })
	for _, id := range due {
		next := *w
		stops := next.decide(id, w.observe())
		if stops && len(next.nodesIn(serving)) > 0 && len(next.nodesIn(serving, waiting)) < stopQuorum {
			return fmt.Errorf("node %d stops although it is needed", id)
		}
		add(next, "poll by", id)
	}

	// No rule can allow for a kill or a restart that comes after the poll of a decision.
	if len(w.nodesIn(decided)) > 0 {
		return nil
	}
	move("kill", stopped, serving, waiting)
	move("restart", serving, stopped)
	if len(due) == 0 {
		next := *w
		for id := range next.nodes {
			next.nodes[id].hasPolled = false
		}
		add(next, "tick", 0)
	}
	return nil
}

// In every order of signals, polls, kills and restarts, no node stops while one that stays needs it for a quorum, and
// no node waits for long in any other case.
func TestSearch_OverlappingStops(t *testing.T) {
	sizes := []int{3}
	if must.IsLong(t) {
		sizes = append(sizes, 4)
	}

	for _, size := range sizes {
		queue := []stopWorld{{state: must.Get(firstState(size))(t)}}
		schedules := map[stopWorld]string{queue[0]: fmt.Sprint(size, " nodes")}
		for ; len(queue) > 0; queue = queue[1:] {
			w := queue[0]
			err := w.expand(func(next stopWorld, event string, id ring.NodeID) {
				if schedules[next] == "" {
					schedules[next] = fmt.Sprintf("%s, %s %d", schedules[w], event, id)
					queue = append(queue, next)
				}
			})
			if err := errors.Join(err, w.checkProgress()); err != nil {
				t.Fatalf("%v\nshortest schedule: %s", err, schedules[w])
			}
		}
		t.Logf("%d nodes: %d states", size, len(schedules))
	}
}

// Two nodes that are shutting down do not mistake a third that is slow, or briefly unreachable, for one that has stopped.
func TestShutdown_MissingReport(t *testing.T) {
	for name, tc := range map[string]struct {
		liveness Liveness
		duration time.Duration
	}{
		"slow":        {Up, 4 * stopDelay},
		"unreachable": {Unresponsive, time.Second},
	} {
		w := stopWorld{state: must.Get(firstState(3))(t)}
		w.signal(1)
		w.signal(2)
		w.nodes[2].elapsed = stopDelay
		v := w.observe()
		w.decide(2, v)

		delete(v.Reports, 3)
		v.Liveness[3] = tc.liveness
		w.nodes[2].elapsed = tc.duration
		if w.decide(2, v) {
			t.Errorf("%s: node 2 stops", name)
		}
	}
}
