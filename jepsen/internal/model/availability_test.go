package model

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/ring"
)

// fiveViews returns the views of five nodes, of which the first three are the primaries of every key.
func fiveViews(second, leaving []ring.NodeID) (views []*View) {
	all := []ring.NodeID{1, 2, 3, 4, 5}
	layout := &Layout{Members: all, Leaving: leaving, Buckets: []string{LWWBucket}, Partitions: slices.Repeat([]Placement{{Serving: all[:3], Second: second, Usable: all}}, 8)}
	for i, id := range all {
		views = append(views, &View{Node: fmt.Sprint("n", i+1), ID: id, To: time.Hour, Layout: layout})
	}
	return views
}

func split(from, to float64) evidence.Fault {
	return evidence.Fault{Kind: "split", Text: "split", Groups: [][]string{{"n1", "n2", "n3"}, {"n4", "n5"}}, From: seconds(from), To: seconds(to)}
}

// lasting returns a fault that spans all requests of these tests.
func lasting(kind string, delay time.Duration, nodes ...string) evidence.Fault {
	return evidence.Fault{Kind: kind, Text: fmt.Sprint(kind, nodes), Nodes: nodes, From: seconds(90), To: seconds(200), Delay: delay}
}

// checkExemption checks that one failed request was counted under the given exemption, or else reported.
func checkExemption(t *testing.T, result checker.Result, want allowance) {
	t.Helper()
	wantVerdict, wantStat := checker.Invalid, "failed judged"
	if want != "" {
		wantVerdict, wantStat = checker.Valid, "failed exempt: "+string(want)
	}
	if result.Valid != wantVerdict || result.Stats[wantStat] != 1 {
		t.Errorf("got %s with %v, want %s with %q", result.Valid, result.Stats, wantVerdict, wantStat)
	}
}

// An attempt of a put that fails is an anomaly, unless exactly the expected exemption applies.
func TestAvailability_ExemptionsAreNarrow(t *testing.T) {
	type faults = []evidence.Fault
	ongoing := faults{split(99.999, 110)}
	clock := func(offset time.Duration) faults {
		return faults{{Kind: "clock", Nodes: []string{"n1"}, To: time.Hour, Offset: offset}}
	}

	for name, tc := range map[string]struct {
		node, code      string
		strict          henge.Switch
		faults          faults
		roundTrip       time.Duration
		second, leaving []ring.NodeID
		want            allowance
	}{
		"no fault":                        {node: "n1"},
		"sloppy, with only fallbacks":     {node: "n4", faults: ongoing},
		"sloppy, with a leaving fallback": {node: "n4", faults: ongoing, leaving: []ring.NodeID{5}, want: missingNodes},
		"strict, with only fallbacks":     {node: "n4", strict: henge.On, faults: ongoing, want: missingNodes},
		"strict, with the primaries":      {node: "n1", strict: henge.On, faults: ongoing},
		"strict, through any node":        {node: AnyNode, strict: henge.On, faults: ongoing},
		"strict, with both replica sets":  {node: "n1", strict: henge.On, faults: ongoing, second: []ring.NodeID{1, 2, 4}},
		"strict, with only the old set":   {node: "n1", strict: henge.On, faults: ongoing, second: []ring.NodeID{1, 4, 5}, want: missingNodes},
		"split in flight":                 {node: "n1", faults: faults{split(100.5, 110)}, want: needsRetry},
		"heal in flight":                  {node: "n1", faults: faults{split(99, 100.5)}, want: needsRetry},
		"after a long split":              {node: "n4", faults: faults{split(85, 95)}, want: needsRetry},
		"after a short split":             {node: "n4", faults: faults{split(94, 95)}},
		"own node is paused":              {node: "n1", faults: faults{lasting("stall", 0, "n1")}, want: missingNodes},
		"another node is paused":          {node: "n2", faults: faults{lasting("stall", 0, "n1")}},
		"two faults":                      {node: "n2", faults: append(faults{lasting("kill", 0, "n1")}, ongoing...), want: needsRetry},
		"between regions":                 {node: "n1", faults: ongoing, roundTrip: time.Millisecond, want: needsRetry},
		"clock within the limit":          {node: "n1", faults: clock(50 * time.Second)},
		"clock beyond the limit":          {node: "n1", faults: clock(time.Hour), want: needsRetry},
		"conflict during a fault":         {node: "n1", code: "write_conflict", faults: ongoing, want: unknownWinner},
		"conflict without a cause":        {node: "n1", code: "write_conflict"},
		"overload during a fault":         {node: AnyNode, code: "overload", faults: ongoing, want: overload},
		"overload without a cause":        {node: AnyNode, code: "overload"},
	} {
		t.Run(name, func(t *testing.T) {
			// The operation has succeeded in the end, which must not hide its first attempt.
			failed := Request{Node: tc.node, Began: seconds(100), Ended: seconds(101), Code: cmp.Or(tc.code, "timeout"), Quorums: Quorums{Strict: tc.strict}.Or(Quorums{})}
			put := &Operation{F: history.Put, Bucket: LWWBucket, Key: "k", Began: failed.Began, Ended: seconds(102), Outcome: history.OK, Requests: []Request{failed}}

			options := Options{Nodes: 5, Replicas: 3, Faults: tc.faults, RoundTrip: tc.roundTrip, Views: fiveViews(tc.second, tc.leaving)}
			checkExemption(t, New(&Recorder{ops: []*Operation{put}}, options).checkAvailability(), tc.want)
		})
	}
}

// A strict put that retries in vain is an anomaly, unless a fault has struck the nodes or links that it needs.
func TestLiveness_FaultsExcuseOnlyCallsThatNeedThem(t *testing.T) {
	type faults = []evidence.Fault
	dead := lasting("kill", 0, "n3")
	lossy := lasting("slow", 0, "n2")
	lossy.Loss = 0.1

	for name, tc := range map[string]struct {
		node   string
		faults faults
		want   allowance
	}{
		"many faults elsewhere":   {"n1", faults{dead, lasting("full", 0, "n4"), lasting("slow", time.Second, "n5")}, ""},
		"lossy link to spare":     {"n1", faults{lossy}, ""},
		"lossy link is needed":    {"n1", faults{dead, lossy}, missingNodes},
		"needed link is in time":  {"n1", faults{dead, lasting("slow", 50*time.Millisecond, "n2")}, ""},
		"needed link is too slow": {"n1", faults{dead, lasting("slow", 51*time.Millisecond, "n2")}, missingNodes},
		"link and disk add up":    {"n1", faults{dead, lasting("slow", 45*time.Millisecond, "n2"), lasting("slowdisk", 20*time.Millisecond, "n1")}, missingNodes},
		"cut link to spare":       {"n1", faults{lasting("oneway", 0, "n1", "n2")}, ""},
		"cut link is needed":      {"n1", faults{dead, lasting("oneway", 0, "n1", "n2")}, missingNodes},
		"client has other links":  {AnyNode, faults{lasting(ClientLinkFault, 0, "n1")}, ""},
		"minority":                {"n4", faults{split(99, 200)}, missingNodes},
		"healed in time":          {"n4", faults{split(99.5, 100.5)}, ""},
		"healed too late":         {"n4", faults{split(99, 103)}, missingNodes},
		"stalled host":            {"n1", faults{lasting(HostStallFault, 0)}, sharedHost},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(&Recorder{}, Options{Faults: tc.faults, Views: fiveViews(nil, nil)})
			checkExemption(t, m.CheckLiveness([]*Call{newCall(tc.node, 110, "quorum")}), tc.want)
		})
	}
}

// newCall returns a strict put that begins at 100 seconds.
func newCall(node string, ended float64, code string) *Call {
	return &Call{
		Node: node, Began: seconds(100), Ended: seconds(ended), Code: code, Quorums: StrongQuorums,
		Ops: []*Operation{{F: history.Put, Bucket: LWWBucket, Key: "k"}}, Deadline: seconds(110),
	}
}

// The bound runs from when a call has its nodes, and applies to successes too.
func TestLiveness_Bound(t *testing.T) {
	m := New(&Recorder{}, Options{Faults: []evidence.Fault{split(99, 100)}, Views: fiveViews(nil, nil)})
	for name, tc := range map[string]struct {
		call *Call
		want checker.Verdict
	}{
		"in time":                    {newCall("n1", 105, ""), checker.Valid},
		"late":                       {newCall("n1", 105.1, ""), checker.Invalid},
		"in time after reconnecting": {newCall("n4", 109, ""), checker.Valid},
		"late after reconnecting":    {newCall("n4", 109.5, ""), checker.Invalid},
		"gives up":                   {newCall("n1", 101, "no_bucket"), checker.Invalid},
	} {
		if got := m.CheckLiveness([]*Call{tc.call}); got.Valid != tc.want {
			t.Errorf("%s: got %v, want %s", name, got, tc.want)
		}
	}
}

// A call may report a conflict only in time, and only if its kind of write can have one.
func TestLiveness_WriteConflict(t *testing.T) {
	crash := []evidence.Fault{lasting("kill", 0, "n3")}
	for name, tc := range map[string]struct {
		op     Operation
		faults []evidence.Fault
		ended  float64
		want   allowance
	}{
		"plain put":                    {Operation{F: history.Put}, crash, 101, ""},
		"conditional put":              {Operation{F: history.Put, IsConditional: true}, nil, 101, unknownWinner},
		"late conditional put":         {Operation{F: history.Put, IsConditional: true}, nil, 106, ""},
		"increment during a fault":     {Operation{F: history.Update}, crash, 101, unknownWinner},
		"linearizable during a fault":  {Operation{F: history.Put, IsOnRegister: true}, crash, 104, ""},
		"linearizable without quorum":  {Operation{F: history.Put, IsOnRegister: true}, append(crash[:1:1], lasting("kill", 0, "n2")), 104, ""},
		"linearizable, wrong clock":    {Operation{F: history.Put, IsOnRegister: true}, clockFault(90, 200, 20), 101, unknownWinner},
		"linearizable without a fault": {Operation{F: history.Put, IsOnRegister: true, IsConditional: true}, nil, 101, ""},
	} {
		t.Run(name, func(t *testing.T) {
			call := newCall("n1", tc.ended, "write_conflict")
			tc.op.Bucket, tc.op.Key = LWWBucket, "k"
			call.Ops[0] = &tc.op

			m := New(&Recorder{}, Options{Faults: tc.faults, Views: fiveViews(nil, nil)})
			checkExemption(t, m.CheckLiveness([]*Call{call}), tc.want)
		})
	}
}

// A wrong clock excuses a call through another node only if no second correct clock outvotes it.
func TestLiveness_WrongClock(t *testing.T) {
	wrong := evidence.Fault{Kind: "clock", Nodes: []string{"n2"}, To: time.Hour, Offset: time.Hour}
	call := newCall("n1", 110, "not_ready")
	call.Quorums.W = 1

	for nodes, want := range map[int]allowance{2: disputedTime, 3: ""} {
		m := New(&Recorder{}, Options{Faults: []evidence.Fault{wrong}, Views: fiveViews(nil, nil)[:nodes]})
		checkExemption(t, m.CheckLiveness([]*Call{call}), want)
	}
}

// A step back of the cluster time excuses a write that began before its node had to notice it, and only for as long
// as the step.
func TestLiveness_ClocksStepBack(t *testing.T) {
	clocks := func(nodes int, from, to, offset float64) (faults []evidence.Fault) {
		for i := range nodes {
			faults = append(faults, evidence.Fault{Kind: "clock", Nodes: []string{fmt.Sprint("n", i+1)}, From: seconds(from), To: seconds(to), Offset: seconds(offset)})
		}
		return faults
	}

	for name, tc := range map[string]struct {
		faults []evidence.Fault
		op     history.F
		ended  float64
		want   checker.Verdict
	}{
		"clocks that were ahead return": {clocks(5, 90, 101, 37), history.Delete, 120, checker.Valid},
		"clocks fall behind":            {clocks(5, 101, 200, -37), history.Put, 120, checker.Valid},
		"in time after a short step":    {clocks(5, 90, 101, 2), history.Put, 108, checker.Valid},
		"late after a short step":       {clocks(5, 90, 101, 2), history.Put, 108.1, checker.Invalid},
		"step before the call":          {clocks(5, 90, 94.9, 37), history.Put, 106, checker.Invalid},
		"step that may be unnoticed":    {clocks(5, 90, 95, 37), history.Put, 120, checker.Valid},
		"late after an unnoticed step":  {clocks(5, 90, 99, 2), history.Put, 107.1, checker.Invalid},
		"step when it was late already": {clocks(5, 90, 105.1, 37), history.Put, 120, checker.Invalid},
		"step forward":                  {clocks(5, 101, 200, 37), history.Put, 106, checker.Invalid},
		"minority of the clocks":        {clocks(2, 90, 101, 37), history.Put, 106, checker.Invalid},
		"get":                           {clocks(5, 90, 101, 37), history.Get, 106, checker.Invalid},
	} {
		call := newCall("n1", tc.ended, "")
		call.Ops[0].F = tc.op
		call.Deadline = seconds(130)

		m := New(&Recorder{}, Options{Nodes: 5, Faults: tc.faults, Views: fiveViews(nil, nil)})
		if got := m.CheckLiveness([]*Call{call}); got.Valid != tc.want {
			t.Errorf("%s: got %v, want %s", name, got, tc.want)
		}
	}
}

// A scan needs the primaries of every partition, and a get only those of its own.
func TestLiveness_ScanNeedsAllPartitions(t *testing.T) {
	views := fiveViews(nil, nil)
	partitions := views[0].Layout.Partitions
	other := (int(ring.PositionOf(LWWBucket, "k").Partition(len(partitions))) + 1) % len(partitions)
	partitions[other].Serving = []ring.NodeID{3, 4, 5}
	m := New(&Recorder{}, Options{Faults: []evidence.Fault{split(99, 200)}, Views: views})

	call := newCall("n1", 110, "quorum")
	call.Ops[0].F = history.Get
	checkExemption(t, m.CheckLiveness([]*Call{call}), "")

	call.Ops[0].IsScan = true
	checkExemption(t, m.CheckLiveness([]*Call{call}), missingNodes)
}

// A put that neither fails over nor is retried must replace its predecessor, despite a fault and a wrong clock. Just after
// the fault, it may reach a replica twice, and timestamps then decide.
func TestOrder_PromptWriteDuringFault(t *testing.T) {
	for name, tc := range map[string]struct {
		latency, healedAt time.Duration
		want              checker.Verdict
	}{
		"prompt":      {time.Millisecond, time.Minute, checker.Invalid},
		"slow":        {replicaTimeout, time.Minute, checker.Valid},
		"just healed": {time.Millisecond, seconds(2.9), checker.Valid},
	} {
		faults := []evidence.Fault{{Kind: "split", To: tc.healedAt}, {Kind: "clock", To: time.Minute, Offset: 50 * time.Second}}
		r := Recorder{ops: []*Operation{
			{F: history.Put, ID: "a", IsBlind: true, ExpiresAt: Never, Began: seconds(1)},
			{F: history.Put, ID: "b", IsBlind: true, ExpiresAt: Never, Began: seconds(3), Ended: seconds(3) + tc.latency},
			{F: history.Get, Shown: []Version{{ID: "a"}}, Began: time.Hour},
		}}
		for _, o := range r.ops {
			o.Bucket, o.Key = LWWBucket, "k"
			o.Quorums = StrongQuorums
			o.Outcome = history.OK
			o.Ended = cmp.Or(o.Ended, o.Began)
		}

		if _, report := New(&r, Options{Nodes: 5, Replicas: 3, Faults: faults, Views: fiveViews(nil, nil)}).Check(nil); report.Valid() != tc.want {
			t.Errorf("%s: got %s, want %s", name, report.Valid(), tc.want)
		}
	}
}

// A rejected SET NX may write a contested value again. That explains no version from another time, and an ordinary
// conditional put explains none at all.
func TestLateCopy_RejectedAtomicUpdate(t *testing.T) {
	for name, tc := range map[string]struct {
		feature  string
		modified time.Duration
		want     checker.Verdict
	}{
		"during SET NX":            {"redis", seconds(20), checker.Valid},
		"before SET NX":            {"redis", seconds(15), checker.Invalid},
		"during a conditional put": {"conditions", seconds(20), checker.Invalid},
	} {
		r := Recorder{ops: []*Operation{
			{F: history.Put, ID: "a", Outcome: history.OK, IsBlind: true, Began: seconds(1)},
			{F: history.Put, ID: "b", Outcome: history.Info, IsConditional: true, Began: seconds(3)},
			{F: history.Put, ID: "c", Outcome: history.Fail, IsConditional: true, Feature: tc.feature, Began: seconds(20)},
			{F: history.Get, Outcome: history.OK, Shown: []Version{{ID: "b", Modified: tc.modified}}, Began: time.Hour},
		}}
		for _, o := range r.ops {
			o.Bucket, o.Key = LWWBucket, "k"
			o.Quorums = StrongQuorums
			o.ExpiresAt = Never
			o.Ended = o.Began
		}

		options := Options{Nodes: 5, Replicas: 3, Faults: []evidence.Fault{split(2, 19)}, Views: fiveViews(nil, nil)}
		if _, report := New(&r, options).Check(nil); report.Valid() != tc.want {
			t.Errorf("%s: got %v, want %s", name, report, tc.want)
		}
	}
}
