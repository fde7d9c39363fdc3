package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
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
	if m.countOnce(result, "judged", o) && m.isInOutage(o.Began) {
		result.Stats["judged during faults"]++
	}
}

func (m *Model) isInOutage(at time.Duration) bool {
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool { return f.From <= at && at < f.To && isOutage(f) })
}

// countRequest counts an attempt or a call. Most of those succeed, so an exemption matters by the failures that it excuses.
func (m *Model) countRequest(result *checker.Result, began time.Duration, exemption allowance, hasFailed bool) {
	class := "judged"
	if exemption != "" {
		class = "exempt: " + string(exemption)
	}

	for _, stat := range []string{"requests", class} {
		result.Stats[stat]++
		if hasFailed {
			result.Stats["failed "+stat]++
		}
	}
	if m.isInOutage(began) {
		result.Stats["requests during faults"]++
		if exemption == "" {
			result.Stats["judged during faults"]++
		}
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
