package statespace

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
)

// counterModel counts from 0 to 9 in steps of 1 or 3. It tries the small step first, so it reaches each state by the
// longest history before the shortest.
func counterModel(verdicts map[int]Verdict) Model[int] {
	return Model[int]{
		Next: func(n int, visit func(int)) {
			for _, step := range []int{1, 3} {
				if n+step < 10 {
					visit(n + step)
				}
			}
		},
		Key:      func(n int) uint64 { return uint64(n) + 1 },
		Check:    func(n int) Verdict { return verdicts[n] },
		Describe: strconv.Itoa,
	}
}

// Each state counts once, and each cause has its shortest history.
func TestExplore_ShortestHistory(t *testing.T) {
	late := Verdict{Cause: "late"}
	result := counterModel(map[int]Verdict{8: late, 9: late}).Explore()

	finding := result.Findings[late]
	if result.States != 10 || finding.States != 2 || !slices.Equal(finding.History, []string{"3", "6", "9"}) {
		t.Errorf("%d states, finding %+v; want 10 states, of which 2 are found by way of 3, 6 and 9", result.States, finding)
	}
}

// The search continues past an allowed verdict, but not past a violation.
func TestExplore_ContinuesPastAllowedVerdict(t *testing.T) {
	for isAllowed, want := range map[bool]int{true: 10, false: 3} {
		verdict := Verdict{Cause: "early", IsAllowed: isAllowed}
		if got := counterModel(map[int]Verdict{1: verdict, 3: verdict}).Explore().States; got != want {
			t.Errorf("allowed %v: %d states, want %d", isAllowed, got, want)
		}
	}
}

// A model without findings has each state checked once, although shorter histories lead to it later.
func TestExplore_ChecksCorrectStateOnce(t *testing.T) {
	model := counterModel(nil)
	checks := 0
	model.Check = func(int) Verdict {
		checks++
		return Verdict{}
	}

	if result := model.Explore(); result.States != 10 || checks != 10 || len(result.Findings) != 0 {
		t.Errorf("%d checks, result %+v; want one check of each of 10 states, and no finding", checks, result)
	}
}

// No state is visited after a finding, whose verdict a correct state would otherwise replace.
func TestFindAny_StopsAtFinding(t *testing.T) {
	loss := Verdict{Cause: "loss"}
	if verdict, states := counterModel(map[int]Verdict{2: loss}).FindAny(); verdict != loss || states != 3 {
		t.Errorf("verdict %+v after %d states, want %+v after 3", verdict, states, loss)
	}
}

type errorRecorder struct {
	testing.TB
	errors []string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

// Only a violation fails the test, and the error has its history.
func TestReport_FailsOnViolation(t *testing.T) {
	recorder := &errorRecorder{TB: t}
	counterModel(map[int]Verdict{1: {Cause: "limit", IsAllowed: true}, 6: {Cause: "loss"}}).Explore().Report(recorder)

	if want := []string{"violated in 1 states: loss\n3\n6"}; !slices.Equal(recorder.errors, want) {
		t.Errorf("errors %q, want %q", recorder.errors, want)
	}
}
