// Package statespace is a small explicit-state model checker for tests. It visits every state that a model can reach,
// groups the violations by cause, and prints the shortest history of each cause.
//
// A model runs the product's own decisions as its steps, and bounds itself, for example by a number of writes. Such a
// bound is called a scope. The tests are named TestSearch_..., and most need "go test -tags long". Two variables select what
// they cover:
//
//	HENGE_SEARCH=full          the full scopes, which take minutes, instead of the quick ones
//	HENGE_SEARCH=deeper        the full scopes with one more step; select one scope with -run
//	HENGE_SEARCH_ACTORS=321    the actor IDs of the nodes, whose order breaks ties; the default is 123
package statespace

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// Level is how far the searches go.
type Level int

// The levels, in increasing order of cost.
const (
	Quick Level = iota
	Full
	Deeper
)

// Depth returns the level that HENGE_SEARCH selects.
func Depth() Level {
	return Level(max(0, slices.Index([]string{"", "full", "deeper"}, os.Getenv("HENGE_SEARCH"))))
}

// Actors returns the actor IDs of three nodes, in the order that HENGE_SEARCH_ACTORS selects.
func Actors() [3]uint64 {
	digits := cmp.Or(os.Getenv("HENGE_SEARCH_ACTORS"), "123")
	return [3]uint64{uint64(digits[0] - '0'), uint64(digits[1] - '0'), uint64(digits[2] - '0')}
}

// A Model is a protocol within one scope. Its functions must not modify the states that they receive.
type Model[S any] struct {
	Initial S
	// Next calls visit with each state that one step leads to.
	Next func(state S, visit func(S))
	// Key returns a hash of all that determines the state's verdict and successors. The key 0 is not remembered, which
	// saves the memory for states that have no successors.
	Key func(state S) uint64
	// Check judges a state.
	Check func(state S) Verdict
	// Describe returns the step that has led to a state, as one line of a history.
	Describe func(state S) string
}

// A Verdict is the result of Model.Check. The zero value means that the state is correct.
type Verdict struct {
	Cause string
	// IsAllowed marks a documented limit, which does not fail the test. Only such a state's successors are searched too.
	IsAllowed bool
}

// A Finding summarizes the states that have one verdict.
type Finding struct {
	States  int
	History []string // the shortest that leads to such a state
}

// Result is what a search has found.
type Result struct {
	States   int
	Findings map[Verdict]*Finding
}

// FindAny returns the verdict of some state that has a cause, or the zero Verdict if the model can reach none, and the
// number of states that it has visited. It finds no history, and so visits each state only once.
func (m Model[S]) FindAny() (verdict Verdict, states int) {
	isKnown := map[uint64]bool{}
	var visit func(S)
	visit = func(state S) {
		key := m.Key(state)
		if isKnown[key] || verdict.Cause != "" {
			return
		}
		isKnown[key] = key != 0
		states++

		verdict = m.Check(state)
		if verdict.Cause == "" {
			m.Next(state, visit)
		}
	}

	visit(m.Initial)
	return verdict, states
}

// search is a depth-first search, because the frontier of a breadth-first one would not fit into memory.
type search[S any] struct {
	Model[S]
	Result
	depths map[uint64]int // the length of the shortest known history of each state
	path   []S            // the history of the current state, which begins with the initial one
}

// Explore visits every state that the model can reach.
func (m Model[S]) Explore() Result {
	// The search for the shortest histories visits a state many times, so it runs only if there is something to report.
	if verdict, states := m.FindAny(); verdict.Cause == "" {
		return Result{States: states}
	}

	s := &search[S]{Model: m, Findings: map[Verdict]*Finding{}, depths: map[uint64]int{}}
	s.visit(m.Initial)
	return s.Result
}

func (s *search[S]) visit(state S) {
	// A state is searched again if it is reached in fewer steps, so that the histories beyond it are the shortest too.
	key := s.Key(state)
	depth, isKnown := s.depths[key]
	if isKnown && depth <= len(s.path) {
		return
	}
	if key != 0 {
		s.depths[key] = len(s.path)
	}

	s.path = append(s.path, state)
	verdict := s.Check(state)
	if verdict.Cause != "" {
		s.recordHistory(verdict)
	}
	if !isKnown {
		s.count(verdict)
	}

	if verdict.Cause == "" || verdict.IsAllowed {
		s.Next(state, s.visit)
	}
	s.path = s.path[:len(s.path)-1]
}

func (s *search[S]) count(verdict Verdict) {
	s.States++
	if verdict.Cause != "" {
		s.Findings[verdict].States++
	}
}

// recordHistory keeps the current history if it is the shortest with that verdict.
func (s *search[S]) recordHistory(verdict Verdict) {
	steps := s.path[1:]
	finding := s.Findings[verdict]
	if finding != nil && len(finding.History) <= len(steps) {
		return
	}

	finding = cmp.Or(finding, &Finding{})
	finding.History = nil
	for _, state := range steps {
		finding.History = append(finding.History, s.Describe(state))
	}
	s.Findings[verdict] = finding
}

// Report logs the result, and fails the test for each verdict that is not allowed.
func (r Result) Report(t testing.TB) {
	t.Helper()
	t.Logf("searched %d states", r.States)

	byCause := func(a, b Verdict) int { return cmp.Compare(a.Cause, b.Cause) }
	for _, verdict := range slices.SortedFunc(maps.Keys(r.Findings), byCause) {
		finding := r.Findings[verdict]
		history := strings.Join(finding.History, "\n")
		if verdict.IsAllowed {
			t.Logf("allowed in %d states: %s\n%s", finding.States, verdict.Cause, history)
		} else {
			t.Errorf("violated in %d states: %s\n%s", finding.States, verdict.Cause, history)
		}
	}
}
