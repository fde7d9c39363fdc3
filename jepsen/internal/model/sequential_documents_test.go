package model

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// The checker requires the result of a single server, unless a write had no majority or an unknown outcome.
func TestModel_SequentialDocuments(t *testing.T) {
	type leaves = map[string]int64
	inc := Operation{F: history.Update, Outcome: history.OK, Quorums: StrongQuorums, Edit: &DocumentEdit{Increments: leaves{"eggs": 3}}}
	set, drop := inc, inc
	set.Edit = &DocumentEdit{Sets: leaves{"eggs": 1}}
	drop.Edit = &DocumentEdit{Drops: []string{"eggs"}}

	weak, unknown, rejected := inc, inc, inc
	weak.Quorums = Quorums{R: henge.Quorum, W: 1}
	unknown.Outcome = history.Info
	rejected.Outcome = history.Fail

	const renewed = LongTTL + time.Minute
	get := func(eggs int64, expires time.Duration) Operation {
		return Operation{F: history.Get, Outcome: history.OK, Quorums: StrongQuorums, Shown: LeafVersions(leaves{"eggs": eggs}, expires)}
	}

	for name, tc := range map[string]struct {
		ops  []Operation // one per second
		want checker.Verdict
	}{
		"set replaces a counter":    {[]Operation{inc, set, get(1, renewed)}, checker.Valid},
		"set is added to a counter": {[]Operation{inc, set, get(4, renewed)}, checker.Invalid},
		"dropped sum returns":       {[]Operation{inc, drop, inc, get(6, renewed)}, checker.Invalid},
		"after w=1":                 {[]Operation{weak, set, get(4, renewed)}, checker.Valid},
		"after an unknown outcome":  {[]Operation{unknown, set, get(4, renewed)}, checker.Valid},
		"after a rejection":         {[]Operation{set, rejected, get(4, renewed)}, checker.Invalid},
		"not renewed":               {[]Operation{inc, set, get(1, LongTTL)}, checker.Invalid},
	} {
		var r Recorder
		for i, o := range tc.ops {
			o.Bucket, o.Key = BasketBucket, "k"
			o.Began = time.Duration(i) * time.Second
			o.Ended = o.Began + time.Millisecond
			r.ops = append(r.ops, &o)
		}

		result := checker.Result{Valid: checker.Valid, Stats: make(map[string]int)}
		New(&r, Options{}).checkSequentialDocuments(&result)
		if result.Valid != tc.want {
			t.Errorf("%s: got %v, want %s", name, result, tc.want)
		}
	}
}
