package sim

import (
	"maps"
	"slices"
	"sync"
)

// Sometimes counts events that must occur in at least one of a set of runs, because a run that never reaches the
// situation under test passes vacuously. The zero value is ready to use, and it is safe for concurrent use.
type Sometimes struct {
	mu     sync.Mutex // guards counts
	counts map[string]int
}

// Saw counts one occurrence of event.
func (s *Sometimes) Saw(event string) { s.add(event, 1) }

// SawIf counts one occurrence of event if occurred is true.
func (s *Sometimes) SawIf(occurred bool, event string) {
	if occurred {
		s.add(event, 1)
	}
}

func (s *Sometimes) add(event string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = make(map[string]int)
	}
	s.counts[event] += n
}

// Add adds the event counts of a run.
func (s *Sometimes) Add(events map[string]int) {
	for event, n := range events {
		s.add(event, n)
	}
}

// Counts returns the number of occurrences of each event.
func (s *Sometimes) Counts() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// Missing returns those of the given events that never occurred.
func (s *Sometimes) Missing(events ...string) []string {
	counts := s.Counts()
	return slices.DeleteFunc(slices.Clone(events), func(event string) bool { return counts[event] > 0 })
}
