package model

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/ring"
)

// fiveViews returns the views of five nodes, of which the first three are the primaries of every key.
func fiveViews(second, leaving []ring.NodeID) (views []*View) {
	all := []ring.NodeID{1, 2, 3, 4, 5}
	layout := &Layout{Members: all, Leaving: leaving, Partitions: slices.Repeat([]Placement{{Serving: all[:3], Second: second, Usable: all}}, 8)}
	for i, id := range all {
		views = append(views, &View{Node: fmt.Sprint("n", i+1), ID: id, To: time.Hour, Layout: layout})
	}
	return views
}

// A put that times out is an anomaly, unless exactly the expected exemption applies.
func TestAvailability_ExemptionsAreNarrow(t *testing.T) {
	split := func(from, to float64) evidence.Fault {
		return evidence.Fault{Kind: "split", Groups: [][]string{{"n1", "n2", "n3"}, {"n4", "n5"}}, From: seconds(from), To: seconds(to)}
	}
	onFirst := func(kind string, offset time.Duration) evidence.Fault {
		return evidence.Fault{Kind: kind, Nodes: []string{"n1"}, From: seconds(99), To: seconds(110), Offset: offset}
	}
	ongoing := split(99.999, 110)

	for name, tc := range map[string]struct {
		node            string
		strict          henge.Switch
		fault           evidence.Fault
		second, leaving []ring.NodeID
		want            allowance
	}{
		"sloppy, with only fallbacks":     {node: "n4", fault: ongoing},
		"sloppy, with a leaving fallback": {node: "n4", fault: ongoing, leaving: []ring.NodeID{5}, want: movingPartition},
		"strict, with only fallbacks":     {node: "n4", strict: henge.On, fault: ongoing, want: noQuorum},
		"strict, with the primaries":      {node: "n1", strict: henge.On, fault: ongoing},
		"strict, through any node":        {node: AnyNode, strict: henge.On, fault: ongoing},
		"strict, with both replica sets":  {node: "n1", strict: henge.On, fault: ongoing, second: []ring.NodeID{1, 2, 4}},
		"strict, with only the old set":   {node: "n1", strict: henge.On, fault: ongoing, second: []ring.NodeID{1, 4, 5}, want: noQuorum},
		"split in flight":                 {node: "n1", fault: split(100.5, 110), want: faultInFlight},
		"after a long split":              {node: "n4", strict: henge.On, fault: split(85, 95), want: reconnection},
		"after a short split":             {node: "n4", strict: henge.On, fault: split(94, 95)},
		"own disk is full":                {node: "n1", fault: onFirst("full", 0), want: impairedNode},
		"another disk is full":            {node: "n2", fault: onFirst("full", 0)},
		"clock within the limit":          {node: "n1", fault: onFirst("clock", 50*time.Second)},
		"clock beyond the limit":          {node: "n1", fault: onFirst("clock", time.Hour), want: impairedNode},
		"own client link":                 {node: "n1", fault: onFirst(ClientLinkFault, 0), want: clientFault},
		"another client link":             {node: "n2", fault: onFirst(ClientLinkFault, 0)},
	} {
		t.Run(name, func(t *testing.T) {
			// The operation has succeeded in the end, which must not hide its first attempt.
			failed := Request{Node: tc.node, Began: seconds(100), Ended: seconds(101), Code: "timeout", Quorums: Quorums{Strict: tc.strict}.Or(Quorums{})}
			put := &Operation{F: history.Put, Bucket: LWWBucket, Key: "k", Began: failed.Began, Ended: seconds(102), Outcome: history.OK, Requests: []Request{failed}}

			options := Options{Nodes: 5, Replicas: 3, Faults: []evidence.Fault{tc.fault}, Views: fiveViews(tc.second, tc.leaving)}
			_, report := New(&Recorder{ops: []*Operation{put}}, options).Check(nil)
			result := report[slices.IndexFunc(report, func(r checker.Result) bool { return r.Checker == "available" })]

			wantVerdict, wantStat := checker.Invalid, "judged"
			if tc.want != "" {
				wantVerdict, wantStat = checker.Valid, "exempt: "+string(tc.want)
			}
			if result.Valid != wantVerdict || result.Stats[wantStat] != 1 {
				t.Errorf("got %s with %v, want %s with %q", result.Valid, result.Stats, wantVerdict, wantStat)
			}
		})
	}
}

// A move excuses a conditional write only together with long round trips, or with a restart under a wrong clock.
func TestAvailability_MovingPartition(t *testing.T) {
	steady := fiveViews(nil, nil)
	moving := fiveViews([]ring.NodeID{1, 2, 4}, nil)
	changing := slices.Concat(steady, moving)
	clock := evidence.Fault{Kind: "clock", To: time.Hour, Offset: 50 * time.Second}
	killAt := func(at float64) evidence.Fault {
		return evidence.Fault{Kind: "kill", From: seconds(at), To: seconds(at + 1)}
	}
	const distant = 80 * time.Millisecond

	for name, tc := range map[string]struct {
		code    string
		options Options
		want    allowance
	}{
		"between regions":     {"timeout", Options{Linearizable: true, RoundTrip: distant, Views: changing}, distantMove},
		"short round trips":   {"timeout", Options{Linearizable: true, RoundTrip: distant / 2, Views: changing}, ""},
		"no step in flight":   {"timeout", Options{Linearizable: true, RoundTrip: distant, Views: moving}, ""},
		"not linearizable":    {"timeout", Options{RoundTrip: distant, Views: changing}, ""},
		"bound in the future": {"write_conflict", Options{Faults: []evidence.Fault{clock, killAt(60)}, Views: moving}, lostPromises},
		"bound in the past":   {"write_conflict", Options{Faults: []evidence.Fault{clock, killAt(40)}, Views: moving}, ""},
		"no move":             {"write_conflict", Options{Faults: []evidence.Fault{clock, killAt(60)}, Views: steady}, ""},
		"no restart":          {"write_conflict", Options{Faults: []evidence.Fault{clock}, Views: moving}, ""},
		"no wrong clock":      {"write_conflict", Options{Faults: []evidence.Fault{killAt(60)}, Views: moving}, ""},
	} {
		put := &Operation{F: history.Put, Bucket: LWWBucket, Key: "k", IsConditional: true, isLinearizable: tc.options.Linearizable}
		failed := attempt{Request: Request{Began: seconds(100), Ended: seconds(101), Code: tc.code}, op: put}
		if got := New(&Recorder{}, tc.options).findExemptionOfBallot(failed); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

// A put that neither fails over nor is retried must replace its predecessor, despite a fault and a wrong clock.
func TestOrder_PromptWriteDuringFault(t *testing.T) {
	faults := []evidence.Fault{{Kind: "split", To: time.Minute}, {Kind: "clock", To: time.Minute, Offset: 50 * time.Second}}
	for latency, want := range map[time.Duration]checker.Verdict{time.Millisecond: checker.Invalid, replicaTimeout: checker.Valid} {
		r := Recorder{ops: []*Operation{
			{F: history.Put, ID: "a", IsBlind: true, ExpiresAt: Never, Began: seconds(1)},
			{F: history.Put, ID: "b", IsBlind: true, ExpiresAt: Never, Began: seconds(3), Ended: seconds(3) + latency},
			{F: history.Get, Shown: []Version{{ID: "a"}}, Began: time.Hour},
		}}
		for _, o := range r.ops {
			o.Bucket, o.Key = LWWBucket, "k"
			o.Quorums = StrongQuorums
			o.Outcome = history.OK
			o.Ended = cmp.Or(o.Ended, o.Began)
		}

		if _, report := New(&r, Options{Nodes: 5, Replicas: 3, Faults: faults, Views: fiveViews(nil, nil)}).Check(nil); report.Valid() != want {
			t.Errorf("latency %v: got %s, want %s", latency, report.Valid(), want)
		}
	}
}

// Round trips excuse a batch only if those of one key's items exceed the time for which its client has waited.
func TestAvailability_RoundTripsOfBatch(t *testing.T) {
	m := New(&Recorder{}, Options{RoundTrip: 50 * time.Millisecond})
	batch := Request{Began: seconds(100), Ended: seconds(101), Detail: "no response after 1s"}
	earlier := &Operation{Requests: []Request{{Began: seconds(99)}}}

	for items, want := range map[int]bool{5: false, 6: true} {
		key := &keyHistory{all: append(slices.Repeat([]*Operation{{Requests: []Request{batch}}}, items), earlier)}
		if got := m.hasTooManyRoundTrips(attempt{Request: batch, key: key, isInBatch: true}); got != want {
			t.Errorf("%d items: excused is %t, want %t", items, got, want)
		}
	}
}
