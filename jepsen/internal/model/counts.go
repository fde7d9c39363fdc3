package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
)

// A checker that judges nothing passes, so each counts the operations that it has judged and those that it has exempted.
// "jepsen sim" adds up these statistics by their names.

// countedOp is an operation that a statistic of a checker includes already.
type countedOp struct {
	checker, stat string
	index         int
}

// countJudged counts an operation that the checker could have reported.
func (m *Model) countJudged(result *checker.Result, o *Operation) {
	m.countJudgedAt(result, o, o.Began)
}

func (m *Model) countJudgedAt(result *checker.Result, o *Operation, began time.Duration) {
	isActive := func(f evidence.Fault) bool { return f.From <= began && began < f.To && isOutage(f) }
	if m.countOnce(result, "judged", o) && slices.ContainsFunc(m.Faults, isActive) {
		result.Stats["judged during faults"]++
	}
}

// countExempt counts an operation that the checker skips, whatever its result was.
func (m *Model) countExempt(result *checker.Result, a allowance, o *Operation) {
	m.countOnce(result, "exempt: "+string(a), o)
}

func (m *Model) countOnce(result *checker.Result, stat string, o *Operation) (isNew bool) {
	key := countedOp{result.Checker, stat, o.index}
	if m.counted == nil || m.counted[key] {
		return false
	}

	m.counted[key] = true
	result.Stats[stat]++
	return true
}
