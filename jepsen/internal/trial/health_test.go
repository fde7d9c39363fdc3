//go:build linux && long

package trial

import (
	"testing"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// Only the code "level" is an anomaly, in the history as well as among the calls that retry.
func TestCheckLevelErrors_Verdicts(t *testing.T) {
	for code, want := range map[string]int{"": 0, "not_ready": 0, "level": 2} {
		got := checkLevelErrors(history.History{{Err: code}}, []*model.Call{{Code: code}})
		if len(got.Anomalies) != want || (got.Valid == checker.Valid) != (want == 0) {
			t.Errorf("code %q: got %+v, want %d anomalies", code, got, want)
		}
	}
}
