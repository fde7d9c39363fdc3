package model

import (
	"cmp"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

func idWithColor(color string) string {
	for i := 0; ; i++ {
		if id := strconv.Itoa(i); AttributesOf(id).Color == color {
			return id
		}
	}
}

// The checker rejects wrong results, and accepts each known omission only if the replicas were in its state.
func TestIndexes_FindsAnomalies(t *testing.T) {
	red, blue := idWithColor("red"), idWithColor("blue")
	put := func(id string, outcome history.Type) Operation {
		return Operation{F: history.Put, ID: id, IsBlind: true, ExpiresAt: Never, Outcome: outcome}
	}
	reads := func(ids ...string) (ops []*Operation) {
		for _, id := range ids {
			ops = append(ops, &Operation{F: history.Get, Key: "k", Shown: []Version{{ID: id}}})
		}
		return ops
	}
	queryRed := func(listed, copies []*Operation) Operation {
		return Operation{F: history.Get, Query: &Query{Index: ColorIndex, Equal: "red", Listed: listed, Copies: map[string][]*Operation{"k": copies}}}
	}
	omitCounter := func(a, b, c int64) Operation {
		return Operation{F: history.Get, Query: &Query{Index: CountIndex, Copies: map[string][]*Operation{"k": {{Number: a}, {Number: b}, {Number: c}}}}}
	}
	putRed, getRed := put(red, history.OK), *reads(red)[0]
	proposal := put(blue, history.Info)
	sibling := Operation{F: history.Put, ID: blue, HasContext: true, ExpiresAt: Never}
	update := Operation{F: history.Update, ID: "u1"}
	omit := queryRed(nil, nil)

	for name, tc := range map[string]struct {
		bucket  string
		ops     []Operation // one per second
		isValid bool
	}{
		"listed":                     {LWWBucket, []Operation{putRed, queryRed(reads(red), nil)}, true},
		"listed twice":               {LWWBucket, []Operation{putRed, queryRed(reads(red, red), nil)}, false},
		"no match":                   {LWWBucket, []Operation{put(blue, history.OK), queryRed(reads(blue), nil)}, false},
		"omitted":                    {LWWBucket, []Operation{put(blue, history.OK), putRed, omit}, false},
		"overwritten":                {LWWBucket, []Operation{putRed, put(blue, history.OK), omit}, true},
		"unknown outcome":            {LWWBucket, []Operation{putRed, proposal, omit}, true},
		"sibling omitted":            {SiblingsBucket, []Operation{putRed, sibling, omit}, false},
		"proposal and stale replica": {RegisterBucket, []Operation{putRed, proposal, queryRed(nil, reads(blue, red)), getRed}, true},
		"proposal alone":             {RegisterBucket, []Operation{putRed, proposal, queryRed(nil, reads(blue, red, red)), getRed}, false},
		"stale replica alone":        {RegisterBucket, []Operation{putRed, queryRed(nil, reads(red, red)), getRed}, false},
		"unmerged increments":        {DocumentBucket, []Operation{update, update, omitCounter(1, 2, 1)}, true},
		"merged increments":          {DocumentBucket, []Operation{update, update, omitCounter(2, 2, 1)}, false},
		"element omitted":            {DocumentBucket, []Operation{update, {F: history.Get, Query: &Query{Index: ElementIndex}}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var r Recorder
			for i, o := range tc.ops {
				if o.Query == nil {
					o.Key = "k"
				}
				o.Bucket = tc.bucket
				o.Quorums = StrongQuorums
				o.Began = time.Duration(i) * time.Second
				o.Ended = o.Began + time.Millisecond
				o.Outcome = cmp.Or(o.Outcome, history.OK)
				r.ops = append(r.ops, &o)
			}

			result := checker.Result{Stats: make(map[string]int)}
			New(&r, Options{Nodes: 3, Replicas: 3}).checkIndexes(&result)
			if (len(result.Anomalies) == 0) != tc.isValid {
				t.Errorf("got the anomalies %v; the history is valid: %t", result.Anomalies, tc.isValid)
			}
		})
	}
}
