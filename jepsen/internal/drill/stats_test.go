//go:build unix && long

package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

func TestComputeStats(t *testing.T) {
	var r history.Recorder
	add := func(bucket string, took time.Duration, end history.Type, code string) {
		op := r.Add(history.Op{Type: history.Invoke, F: history.Put, Bucket: bucket})
		op.Type, op.T, op.Err = end, took, code
		r.Add(op)
	}
	for i := 1; i < 100; i++ {
		add("b", time.Duration(i)*time.Millisecond, history.OK, "")
	}
	add("b", 100*time.Millisecond, history.Fail, "precondition_failed") // lost a race, which counts as served
	add("b", time.Second, history.Fail, "quorum")
	add("other", time.Minute, history.Info, "timeout")
	r.Add(history.Op{Type: history.Invoke, F: history.Put, Bucket: "b"}) // still in flight
	f := computeStats(r.History(), func(p history.Pair) bool { return p.Invoke.Bucket == "b" })
	if f.ok != 100 || f.failed != 1 || f.median != 50*time.Millisecond || f.p99 != 99*time.Millisecond || f.longest != 100*time.Millisecond || f.failedP99 != time.Second {
		t.Errorf("stats are %+v", f)
	}
	if text := f.String(); !strings.Contains(text, "1 failed (quorum 1)") {
		t.Errorf("String() = %s", text)
	}
	if f := computeStats(r.History(), func(history.Pair) bool { return false }); f.ok != 0 || f.p99 != 0 || f.longestFailed != 0 {
		t.Errorf("stats of an empty selection are %+v", f)
	}
}

func TestIsSlower_ToleratesNoise(t *testing.T) {
	s := &scenario{}
	for name, test := range map[string]struct {
		before, during time.Duration
		want           bool
	}{
		"large ratio, small difference": {5 * time.Millisecond, 40 * time.Millisecond, false},
		"small ratio, large difference": {200 * time.Millisecond, 300 * time.Millisecond, false},
		"a timeout":                     {5 * time.Millisecond, time.Second, true},
	} {
		if got := s.isSlower(requestStats{p99: test.before}, requestStats{p99: test.during}); got != test.want {
			t.Errorf("%s: isSlower = %v, want %v", name, got, test.want)
		}
	}
}

func TestRecordCheck_FailureIsSticky(t *testing.T) {
	s := &scenario{}
	s.recordCheck(true, "passes")
	if !s.allPassed() {
		t.Error("a passed check counts as failed")
	}
	s.recordCheck(false, "fails")
	s.recordCheck(true, "passes after a failure")
	if s.allPassed() {
		t.Error("a later check cleared an earlier failure")
	}
}
