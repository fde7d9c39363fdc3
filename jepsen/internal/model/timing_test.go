package model

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/evidence"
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

// Crashes add to each other's lead of ballots only if they follow within a second, or while the clocks are stopped.
func TestTimestamps_SuccessiveCrashes(t *testing.T) {
	for name, tc := range map[string]struct {
		interval float64
		faults   []evidence.Fault
		want     float64
	}{
		"far apart":      {interval: 2, want: 105.5},
		"in quick turn":  {interval: 0.25, want: 108.25},
		"stopped clocks": {interval: 2, faults: clockFault(10, 20, 100), want: 130},
	} {
		for i := range 8 {
			at := seconds(100 - float64(7-i)*tc.interval)
			tc.faults = append(tc.faults, evidence.Fault{Kind: "kill", Nodes: []string{"n1"}, From: at, To: at})
		}
		m := New(&Recorder{}, Options{Nodes: 3, Replicas: 3, Faults: tc.faults})

		put := &Operation{Node: "n1", IsConditional: true, Began: seconds(101), Ended: seconds(101)}
		put.latestEffect = put.Ended
		_, latest := m.findTimestamps(&keyHistory{all: []*Operation{put}}, put)
		if got := latest.Truncate(250 * time.Millisecond); got != seconds(tc.want) {
			t.Errorf("%s: the latest timestamp is %v, want %v", name, got, seconds(tc.want))
		}
	}
}

// A crash excuses a timestamp in the future only for a key with ballots, or if the node may not have waited for its clock.
// The leads of several crashes add up only for ballots.
func TestTimestamps_AfterCrash(t *testing.T) {
	waits := Options{Nodes: 3, WaitsAfterCrash: true}
	for name, tc := range map[string]struct {
		options   Options
		hasBallot bool
		earlier   string // the kind of an earlier fault
		want      float64
	}{
		"node has waited": {options: waits, want: 101},
		"ballots":         {options: waits, hasBallot: true, want: 110},
		"short deadline":  {options: Options{Nodes: 3}, want: 105.5},
		"no peers":        {options: Options{Nodes: 1, WaitsAfterCrash: true}, want: 105.5},
		"slow disk":       {options: waits, earlier: "slowdisk", want: 105.5},
		"cut link":        {options: waits, earlier: "split", want: 101},
	} {
		crash := evidence.Fault{Kind: "kill", Nodes: []string{"n1"}, From: seconds(100), To: seconds(100)}
		tc.options.Replicas = tc.options.Nodes
		tc.options.Faults = append(slices.Repeat([]evidence.Fault{crash}, 8), evidence.Fault{Kind: tc.earlier, From: seconds(90), To: seconds(91)})
		m := New(&Recorder{}, tc.options)

		put := &Operation{Node: "n1", IsConditional: tc.hasBallot, Began: seconds(101), Ended: seconds(101)}
		put.latestEffect = put.Ended
		_, latest := m.findTimestamps(&keyHistory{all: []*Operation{put}}, put)
		if got := latest.Truncate(250 * time.Millisecond); got != seconds(tc.want) {
			t.Errorf("%s: the latest timestamp is %v, want %v", name, got, seconds(tc.want))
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
