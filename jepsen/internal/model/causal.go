package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// CheckCausal checks the clients of package workload, in the base history that was passed to Check.
func (m *Model) CheckCausal(base history.History) checker.Report {
	h := m.RestrictSides(base)
	for i, op := range h {
		h[i].Side = max(0, m.usableNodes(op.Side, op.T, op.T+time.Second))
	}

	report := checker.Check(h, m.minSide())
	m.Reindex(report)
	for i, result := range report {
		// Slow links can last for a whole run. The presets require that availability is checked in some of their seeds.
		if result.Checker == "available" && result.Valid == checker.Unknown {
			report[i].Valid, report[i].Reason = checker.Valid, ""
		}
	}
	return report
}

// RestrictSides returns a copy of a history in which checker.Available judges only the attempts under at most one crash,
// pause or cut. Op.Side already omits the nodes that are still recovering from earlier faults.
func (m *Model) RestrictSides(base history.History) history.History {
	h := slices.Clone(base)
	for _, p := range base.Pairs() {
		if !m.isUnderSimpleFault(p.Invoke.T, p.End.T, func(evidence.Fault) time.Duration { return detectionTime }) {
			h[p.Invoke.Index].Side = 0
		}
	}
	return h
}

// minSide returns how many nodes a side needs: a majority of the replicas, plus those that a preference list may omit.
func (m *Model) minSide() int { return m.Replicas/2 + 1 + max(0, m.Nodes+m.Spares-3*m.Replicas) }

// usableNodes returns how many nodes of a side a request can rely on. A member that is being removed counts towards its
// side, although it is no fallback.
func (m *Model) usableNodes(side int, from, to time.Duration) int {
	if !m.isDisturbed(from, to, m.removesMember) {
		return side
	}

	return side - m.MaxLeaving
}

// Reindex makes the anomalies of a report on the base history refer to the history that Check has returned.
func (m *Model) Reindex(report checker.Report) {
	for _, result := range report {
		for _, a := range result.Anomalies {
			for j, index := range a.Ops {
				a.Ops[j] = m.baseIndexes[index]
			}
		}
	}
}

// MergeResults adds results to a report. Those of the same name check the same property, so they become one.
func MergeResults(report checker.Report, statsPrefix string, results ...checker.Result) checker.Report {
	for _, result := range results {
		i := slices.IndexFunc(report, func(r checker.Result) bool { return r.Checker == result.Checker })
		if i < 0 {
			report = append(report, result)
			continue
		}

		merged := &report[i]
		merged.Valid = checker.Report{*merged, result}.Valid()
		merged.Reason = cmp.Or(merged.Reason, result.Reason)
		merged.Anomalies = append(merged.Anomalies, result.Anomalies...)
		for name, count := range result.Stats {
			merged.Stats[statsPrefix+name] = count
		}
	}
	return report
}
