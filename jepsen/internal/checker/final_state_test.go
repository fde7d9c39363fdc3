package checker

import (
	"math"
	"testing"
)

func TestConverged(t *testing.T) {
	dump := func(node, state string) Dump { return Dump{Bucket: "b", Key: "k", Node: node, State: state} }
	unreachable := Dump{Bucket: "b", Key: "k", Node: "n3", Err: "timed out"}
	for name, test := range map[string]struct {
		dumps    []Dump
		backlogs []HintBacklog
		want     Verdict
	}{
		"identical replicas":             {[]Dump{dump("n1", "x"), dump("n2", "x"), dump("n3", "x")}, []HintBacklog{{Node: "n1"}}, Valid},
		"one replica differs":            {[]Dump{dump("n1", "x"), dump("n2", "y"), dump("n3", "x")}, nil, Invalid},
		"one replica lacks the key":      {[]Dump{dump("n1", "x"), dump("n2", "")}, nil, Invalid},
		"all replicas lack the key":      {[]Dump{dump("n1", ""), dump("n2", "")}, nil, Valid},
		"pending hint":                   {[]Dump{dump("n1", "x")}, []HintBacklog{{Node: "n2", Hints: 1}}, Invalid},
		"unreachable replica":            {[]Dump{dump("n1", "x"), unreachable}, nil, Unknown},
		"one unreachable and two differ": {[]Dump{dump("n1", "x"), dump("n2", "y"), unreachable}, nil, Invalid},
		"no dumps":                       {nil, nil, Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Converged(test.dumps, test.backlogs); got.Valid != test.want {
				t.Errorf("%v\nwant %s", got, test.want)
			}
		})
	}
}

func TestRest(t *testing.T) {
	idle, did := []WorkCounters{{"n1", map[string]float64{"repairs": 3}}}, []WorkCounters{{"n1", map[string]float64{"repairs": 4}}}
	for name, tc := range map[string]struct {
		left          []Work
		before, after []WorkCounters
		want          Verdict
	}{
		"quiescent":                  {[]Work{{Node: "n1"}}, idle, idle, Valid},
		"pending hint":               {[]Work{{Node: "n1", Hints: 1}}, idle, idle, Invalid},
		"dirty ledger is not empty":  {[]Work{{Node: "n1", Dirty: 1}}, idle, idle, Invalid},
		"uncollected deleted key":    {[]Work{{Node: "n1", Deleted: 1}}, idle, idle, Invalid},
		"unpruned version vector":    {[]Work{{Node: "n1", Wide: 1}}, idle, idle, Invalid},
		"quarantined partition":      {[]Work{{Node: "n1", Fenced: 1}}, idle, idle, Invalid},
		"repair while idle":          {[]Work{{Node: "n1"}}, idle, did, Invalid},
		"no nodes":                   {nil, nil, nil, Unknown},
		"second snapshot is missing": {[]Work{{Node: "n1"}}, idle, nil, Unknown},
	} {
		if got := Quiescent(tc.left, tc.before, tc.after); got.Valid != tc.want {
			t.Errorf("%s: %v, want %s", name, got, tc.want)
		}
	}
}

func TestNarrow(t *testing.T) {
	for name, tc := range map[string]struct {
		dumps []Dump
		want  Verdict
	}{
		"as many entries as actors":      {[]Dump{{Entries: 2, Actors: 2}}, Valid},
		"more":                           {[]Dump{{Entries: 3, Actors: 2}}, Invalid},
		"more, with a duplicate version": {[]Dump{{Entries: 3, Actors: 2, Twin: true}}, Valid},
		"one more, with a small value":   {[]Dump{{Entries: 2, Actors: 1, ValueBytes: 48}}, Invalid},
		"15 more, with a large value":    {[]Dump{{Entries: 16, Actors: 1, ValueBytes: 10000}}, Valid},
		"16 more, with a large value":    {[]Dump{{Entries: 17, Actors: 1, ValueBytes: 10000}}, Invalid},
		"large value, linearizable":      {[]Dump{{Entries: 2, Actors: 1, ValueBytes: 10000, IsLinearizable: true}}, Invalid},
		"large value with pins":          {[]Dump{{Entries: 2, Actors: 1, ValueBytes: 10000, Pins: 1}}, Invalid},
		"absent key":                     {[]Dump{{}}, Valid},
		"no dumps":                       {nil, Unknown},
	} {
		if got := Pruned(tc.dumps); got.Valid != tc.want {
			t.Errorf("%s: %v, want %s", name, got, tc.want)
		}
	}
}

func TestBaseline(t *testing.T) {
	for name, test := range map[string]struct {
		gauges []Gauge
		want   Verdict
	}{
		"unchanged":                 {[]Gauge{{"n1", "goroutines", 40, 40, 0}}, Valid},
		"decreased":                 {[]Gauge{{"n1", "goroutines", 40, 12, 0}}, Valid},
		"within the slack":          {[]Gauge{{"n1", "goroutines", 40, 45, 5}}, Valid},
		"above the slack":           {[]Gauge{{"n1", "hints", 0, 0, 0}, {"n2", "goroutines", 40, 46, 5}}, Invalid},
		"not measured at the end":   {[]Gauge{{"n1", "open files", 9, math.NaN(), 5}}, Unknown},
		"nothing measured":          {nil, Unknown},
		"one leaks, one is unknown": {[]Gauge{{"n1", "open files", 9, math.NaN(), 5}, {"n2", "hints", 0, 1, 0}}, Invalid},
	} {
		if got := Baseline(test.gauges); got.Valid != test.want || (got.Valid == Unknown) != (got.Reason != "" && len(got.Anomalies) == 0) {
			t.Errorf("%s: %v; want %s", name, got, test.want)
		}
	}
}
