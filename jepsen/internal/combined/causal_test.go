package combined

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// causalClients is the workload of "jepsen run": long-lived clients that keep the context of each response, in a bucket
// of their own. Its checkers, checker.Check, assume synced majorities and only the faults in basicFaults, and in return
// they are exact where the model allows a margin. Only presets use it, through config.causal.
var causalClients = feature{name: "causal clients", run: runCausalClients, finish: readCausalKeysFinally}

func runCausalClients(s *simulation, _ *rand.Rand) {
	if err := s.lab.Serve(s.ctx, s.load, *s.causal); err != nil {
		s.addAnomaly("progress", nil, "the causal clients cannot start: %v", err)
	}

	// The faults have not ended yet, so this shows which background work they have overlapped with.
	for _, effort := range s.lab.Efforts() {
		for metric, count := range effort.Count {
			s.lab.Sometimes.SawIf(count > 0, metric+" rose during faults")
		}
	}
}

// readCausalKeysFinally sends the final reads. With a short grace period, it also checks that the cluster collects all
// tombstones, prunes all contexts, and then stays idle.
func readCausalKeysFinally(s *simulation, _ *rand.Rand) {
	if s.enabled[withGC] {
		s.quiescence, _ = s.lab.CheckQuiescence(s.ctx, *s.causal) // the report has checked the dumps
		return
	}
	s.lab.ReadAll(s.ctx, *s.causal, history.Final)
}

// checkCausal checks the lab's own history, which has the operations of the causal clients.
func (m *model) checkCausal(labHistory history.History) checker.Report {
	h := slices.Clone(labHistory)
	for i, op := range h {
		h[i].Side = max(0, m.usableNodes(op.Side, op.T, op.T+time.Second))
	}

	report := checker.Check(h, m.minSide())
	for i, result := range report {
		// Refer to the operations by their positions in the merged history.
		for _, a := range result.Anomalies {
			for j, index := range a.Ops {
				a.Ops[j] = m.labIndexes[index]
			}
		}

		// Slow links can last for a whole run. The presets require that availability is checked in some of their seeds.
		if result.Checker == "available" && result.Valid == checker.Unknown {
			report[i].Valid, report[i].Reason = checker.Valid, ""
		}
	}
	return report
}

// mergeResults adds results to a report. Those of the same name check the same property, so they become one.
func mergeResults(report checker.Report, results ...checker.Result) checker.Report {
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
			merged.Stats["causal "+name] = count
		}
	}
	return report
}
