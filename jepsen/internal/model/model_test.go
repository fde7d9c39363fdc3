package model

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Each checker rejects a minimal history that breaks its guarantee, and accepts the nearest one that does not.
func TestModel_FindsAnomalies(t *testing.T) {
	a, b := Version{ID: "a", Dot: "1"}, Version{ID: "b", Dot: "2"}
	put := func(id string) Operation { return Operation{F: history.Put, ID: id, IsBlind: true, ExpiresAt: Never} }
	swap := func(id string, seen ...Version) Operation {
		return Operation{F: history.Put, ID: id, IsConditional: true, Seen: seen, ExpiresAt: Never}
	}
	update := func(id string, seen ...Version) Operation {
		o := swap(id, seen...)
		o.Bucket, o.HasContext, o.NeedsOneWinner = SiblingsBucket, true, true
		return o
	}
	get := func(shown ...Version) Operation { return Operation{F: history.Get, Shown: shown} }
	getSiblings := func(shown ...Version) Operation {
		return Operation{F: history.Get, Bucket: SiblingsBucket, Shown: shown}
	}
	with := func(o Operation, outcome history.Type) Operation {
		o.Outcome = outcome
		return o
	}
	writtenAt := func(at time.Duration) Version { return Version{ID: "a", Dot: "1", Modified: at} }
	abandoned := Operation{F: history.Put, ID: "a", IsBlind: true, ExpiresAt: Never, Outcome: history.Info, LastDeadline: 100 * time.Millisecond}
	remove := Operation{F: history.Delete, ID: "d", HasContext: true, Seen: []Version{a}}
	expiring := Operation{F: history.Put, ID: "a", IsBlind: true, TTL: 2 * time.Second}
	renew := Operation{F: history.Renew, ID: "r", TTL: LongTTL}
	shorten := Operation{F: history.Renew, ID: "r", TTL: time.Second}
	consumed := Operation{F: history.Get, Feature: "feeds", IsCache: true, IsFinal: true, Shown: []Version{a}}

	for name, tc := range map[string]struct {
		ops  []Operation // one per second
		want string      // a checker that must report an anomaly; if empty, none may
	}{
		"overwritten":              {[]Operation{put("a"), put("b"), get(b)}, ""},
		"missing":                  {[]Operation{put("a"), get()}, "lost"},
		"unacknowledged":           {[]Operation{with(put("a"), history.Info), get(), get(a)}, ""},
		"rejected":                 {[]Operation{with(put("a"), history.Fail), get(a)}, "phantom"},
		"deleted":                  {[]Operation{put("a"), remove, get()}, ""},
		"deleted but returned":     {[]Operation{put("a"), remove, get(a)}, "resurrected"},
		"second copy returned":     {[]Operation{put("a"), remove, get(Version{ID: "a", Dot: "3"})}, "resurrected"},
		"two winners":              {[]Operation{put("a"), swap("b", a), swap("c", a)}, "one winner"},
		"two updates win":          {[]Operation{update("a"), update("b", a), update("c", a)}, "one winner"},
		"hidden loser":             {[]Operation{with(update("a"), history.Info), update("b"), getSiblings(b)}, ""},
		"visible loser":            {[]Operation{with(update("a"), history.Info), update("b"), getSiblings(a, b)}, "readable"},
		"two creators":             {[]Operation{swap("a"), swap("b")}, "one winner"},
		"created after a delete":   {[]Operation{swap("a"), remove, swap("b")}, ""},
		"loser wins":               {[]Operation{put("a"), with(swap("b", a), history.Info), swap("c", a), get(b)}, "one winner"},
		"expired":                  {[]Operation{expiring, get(a), get(), get()}, ""},
		"renewed but missing":      {[]Operation{expiring, renew, get(a), get()}, "lost"},
		"renewal undone":           {[]Operation{put("a"), renew, get(Version{ID: "a", Dot: "1", Expires: Never})}, "expiry"},
		"written in time":          {[]Operation{put("a"), get(writtenAt(time.Millisecond))}, ""},
		"written after its ack":    {[]Operation{put("a"), get(writtenAt(time.Second))}, "late copy"},
		"written while unknown":    {[]Operation{with(put("a"), history.Info), get(writtenAt(time.Second))}, ""},
		"written after a deadline": {[]Operation{abandoned, get(writtenAt(time.Second))}, "late copy"},
		"feed misses a delete":     {[]Operation{put("a"), renew, get(), get(), remove, consumed}, "resurrected"},
		"deleted once expired":     {[]Operation{put("a"), shorten, get(), get(), remove, consumed}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var r Recorder
			for i, o := range tc.ops {
				o.Bucket, o.Key, o.Quorums, o.index = LWWBucket, "k", StrongQuorums, i
				o.Began = time.Duration(i) * time.Second
				o.Ended = o.Began + time.Millisecond
				if o.Outcome == "" {
					o.Outcome = history.OK
				}
				r.ops = append(r.ops, &o)
			}

			var invalid []string
			for _, result := range New(&r, Options{}).runCheckers() {
				if result.Valid == checker.Invalid {
					invalid = append(invalid, result.Checker)
				}
			}
			if tc.want == "" && len(invalid) > 0 || tc.want != "" && !slices.Contains(invalid, tc.want) {
				t.Errorf("the checkers %q report anomalies, want %q", invalid, tc.want)
			}
		})
	}
}

// A get that completes just before a slow put, at the same instant, must not seem to have begun after it.
func TestHistory_OrderWithinInstant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Recorder{Opened: time.Now()}
		put := r.Begin(&Operation{F: history.Put})
		time.Sleep(time.Second)
		r.End(r.Begin(&Operation{F: history.Get}))
		r.End(put)

		var order []history.F
		for _, op := range r.buildHistory(nil) {
			order = append(order, op.F)
		}
		if want := []history.F{history.Put, history.Get, history.Get, history.Put}; !slices.Equal(order, want) {
			t.Errorf("the history has %v, want %v", order, want)
		}
	})
}

// An unknown outcome does not excuse a put that outlives a later delete of its own batch.
func TestModel_BatchStepsBack(t *testing.T) {
	create := &Operation{F: history.Put, ID: "a", IsConditional: true, ExpiresAt: Never, Outcome: history.Info}
	for follows, want := range map[*Operation]checker.Verdict{nil: checker.Valid, create: checker.Invalid} {
		r := Recorder{ops: []*Operation{
			create,
			{F: history.Delete, ID: "d", IsBlind: true, Follows: follows, Outcome: history.OK},
			{F: history.Get, Shown: []Version{{ID: "a"}}, Began: time.Second, Ended: time.Second, Outcome: history.OK},
		}}
		for _, o := range r.ops {
			o.Bucket, o.Key, o.Quorums = SiblingsBucket, "k", StrongQuorums
		}

		m, result := New(&r, Options{}), checker.Result{Valid: checker.Valid, Stats: make(map[string]int)}
		m.checkResurrected(m.keys[0], &result)
		if result.Valid != want {
			t.Errorf("in one batch: %v: got %s, want %s", follows != nil, result.Valid, want)
		}
	}
}
