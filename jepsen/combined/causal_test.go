package combined

import (
	"context"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// runCausalClients runs package workload: long-lived clients that keep the context of each response, in a bucket
// of their own. Its checkers, checker.Check, assume synced majorities and only the faults in basicFaults, and in return
// they are exact where the model allows a margin. Only presets use it, through config.causal.
func (s *simulation) runCausalClients() {
	load, stop := context.WithTimeout(s.ctx, runLength)
	defer stop()
	if err := s.lab.Serve(s.ctx, load, *s.causal); err != nil {
		s.AddAnomaly("progress", nil, "the causal clients cannot start: %v", err)
	}
}

// countBackgroundWork runs before the faults end, and so shows which background work they have overlapped with.
func (s *simulation) countBackgroundWork() {
	for _, counters := range s.lab.WorkCounters() {
		for metric, count := range counters.Count {
			s.lab.Sometimes.SawIf(count > 0, metric+" rose during faults")
		}
	}
}

// readCausalKeysFinally sends the final reads. With a short grace period, it also checks that the cluster collects all
// tombstones, prunes all contexts, and then stays idle.
func (s *simulation) readCausalKeysFinally() {
	if s.Enabled[withGC] {
		s.quiescence, _ = s.lab.CheckQuiescence(s.ctx, *s.causal) // the report has checked the dumps
		return
	}
	s.lab.ReadAll(s.ctx, *s.causal, history.Final)
}
