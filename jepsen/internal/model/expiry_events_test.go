package model

import (
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// A value that is renewed to expire after 21 seconds needs an event or a reset from then on, and may have no event before.
func TestModel_ExpiryEvents(t *testing.T) {
	const early, late = 10 * time.Second, 22 * time.Second
	for name, tc := range map[string]struct {
		events []time.Duration
		reset  time.Duration
		want   checker.Verdict
	}{
		"reported":         {[]time.Duration{late}, 0, checker.Valid},
		"reset":            {nil, late, checker.Valid},
		"missing":          {nil, 0, checker.Invalid},
		"reset beforehand": {nil, early, checker.Invalid},
		"renewal ignored":  {[]time.Duration{early, late}, 0, checker.Invalid},
	} {
		r := Recorder{ops: []*Operation{
			{F: history.Put, ID: "a", IsBlind: true, TTL: 5 * time.Second},
			{F: history.Renew, ID: "r", TTL: 20 * time.Second, Began: time.Second, Ended: time.Second},
			{F: history.Get, Feature: FinalRead, IsFinal: true, Began: time.Minute, Ended: time.Minute},
		}}
		for _, o := range r.ops {
			o.Bucket, o.Key, o.Quorums, o.Outcome = LWWBucket, "k", StrongQuorums, history.OK
		}

		feed := r.AddExpiryFeed(LWWBucket)
		feed.LastReset = tc.reset
		feed.Ended = 2 * time.Minute
		for _, at := range tc.events {
			feed.Events["k"] = append(feed.Events["k"], ExpiryEvent{Received: at})
		}

		result := checker.Result{Valid: checker.Valid, Stats: make(map[string]int)}
		New(&r, Options{}).checkExpiryEvents(&result)
		if result.Valid != tc.want {
			t.Errorf("%s: got %v, want %s", name, result, tc.want)
		}
	}
}
