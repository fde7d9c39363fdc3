package model

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/storage/causal"
)

// The three checkers that judge a write_conflict on a linearizable key accept it only if the key may have forgotten the
// write, whatever other faults there are.
func TestLinearizable_ConflictNeedsForgottenOutcome(t *testing.T) {
	for name, tc := range map[string]struct {
		age       float64
		rivals    int
		clocks    []evidence.Fault
		isExcused bool
	}{
		"young":                 {age: 4},
		"within the window":     {age: 29},
		"beyond the window":     {age: 30, isExcused: true},
		"history has room":      {age: 4, rivals: causal.MaxHistory - 2},
		"history is full":       {age: 4, rivals: causal.MaxHistory, isExcused: true},
		"slightly wrong clock":  {age: 4, clocks: clockFault(90, 200, 3)},
		"very wrong clock":      {age: 4, clocks: clockFault(90, 200, 20), isExcused: true},
		"clock corrected early": {age: 4, clocks: clockFault(10, 20, 20)},
	} {
		t.Run(name, func(t *testing.T) {
			failed := Request{Node: "n1", Began: seconds(100), Ended: seconds(100 + tc.age), Code: "write_conflict", Quorums: StrongQuorums}
			var r Recorder
			var calls []*Call
			for i := range 1 + tc.rivals {
				o := &Operation{
					F: history.Put, ID: fmt.Sprint("v", i), Bucket: RegisterBucket, Key: "k", IsConditional: true, Quorums: StrongQuorums,
					Began: failed.Began, Ended: failed.Ended, Outcome: history.OK,
				}
				r.ops = append(r.ops, o)
				calls = append(calls, &Call{Request: failed, Ops: []*Operation{o}})
			}
			put := r.ops[0]
			put.Outcome, put.Code = history.Info, failed.Code

			m := New(&r, Options{Nodes: 5, Replicas: 3, Faults: slices.Concat(tc.clocks, []evidence.Fault{split(99, 200)})})
			definite := checker.Result{Valid: checker.Valid, Stats: make(map[string]int)}
			m.checkDefinite(m.keys[0], &definite)
			for checkerName, isExcused := range map[string]bool{
				"definite":  definite.Valid == checker.Valid,
				"available": m.mayLoseRace(attempt{Request: failed, op: put, key: m.keys[0]}),
				"liveness":  m.mayConflict(calls[0], calls),
			} {
				if isExcused != tc.isExcused {
					t.Errorf("%s excuses the conflict: got %t, want %t", checkerName, isExcused, tc.isExcused)
				}
			}
		})
	}
}
