package model

import (
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/evidence"
)

func clockFault(from, to, offset float64) []evidence.Fault {
	return []evidence.Fault{{Kind: "clock", Nodes: []string{"n1"}, From: seconds(from), To: seconds(to), Offset: seconds(offset)}}
}

// Only a clock that is behind during a write shortens its grace period.
func TestGrace_WrongClock(t *testing.T) {
	put := &Operation{Node: "n1", Began: seconds(100), Ended: seconds(101)}
	for name, tc := range map[string]struct {
		faults []evidence.Fault
		want   float64
	}{
		"behind":            {clockFault(50, 110, -10), 150},
		"just stepped back": {clockFault(98, 110, -10), 158},
		"corrected":         {clockFault(50, 90, -10), 160},
		"ahead":             {clockFault(50, 110, 10), 160},
	} {
		m := New(&Recorder{}, Options{Nodes: 1, Replicas: 1, Grace: time.Minute, Faults: tc.faults})
		if got := m.endOfGrace(put); got != seconds(tc.want) {
			t.Errorf("%s: the grace period ends at %v, want %v", name, got, seconds(tc.want))
		}
	}
}

// Only a pipeline whose client has hung up may be applied after it has ended.
func TestLatestArrival_SocketTimeout(t *testing.T) {
	for code, wantsLater := range map[string]bool{CodeSocketTimeout: true, "internal": false} {
		set := &Operation{Began: seconds(100), Ended: seconds(103), EarlierCommands: 2, Code: code}
		m := New(&Recorder{}, Options{Views: fiveViews(nil, nil)})
		if got := m.latestArrival(set); (got > set.Ended) != wantsLater {
			t.Errorf("code %s: a command that ended at %v may arrive until %v", code, set.Ended, got)
		}
	}
}

// A copy may only lack elements, and only if a clock has been beyond the time of the final read.
func TestCopies_ElementsExpireAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		key, copied string
		offset      float64
		want        bool
	}{
		"clock was beyond the read": {ExpiringPrefix, "a", 180, true},
		"clock was slightly ahead":  {ExpiringPrefix, "a", 5, false},
		"copy has another element":  {ExpiringPrefix, "c", 180, false},
		"key does not expire":       {"k", "a", 180, false},
	} {
		final := &Operation{Key: tc.key, Began: seconds(100), Shown: []Version{{ID: "a"}, {ID: "b"}}}
		m := New(&Recorder{}, Options{Faults: clockFault(10, 20, tc.offset)})
		if got := m.mayHaveExpiredAgain(&Operation{Shown: []Version{{ID: tc.copied}}}, final); got != tc.want {
			t.Errorf("%s: excused is %t, want %t", name, got, tc.want)
		}
	}
}
