package combined

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
)

// Each checker rejects a minimal history that breaks its guarantee, and accepts the nearest one that does not.
func TestModel_FindsAnomalies(t *testing.T) {
	a, b := version{id: "a", dot: "1"}, version{id: "b", dot: "2"}
	put := func(id string) operation { return operation{f: history.Put, id: id, isBlind: true, expiresAt: never} }
	swap := func(id string, seen ...version) operation {
		return operation{f: history.Put, id: id, isConditional: true, seen: seen, expiresAt: never}
	}
	get := func(shown ...version) operation { return operation{f: history.Get, shown: shown} }
	with := func(o operation, outcome history.Type) operation {
		o.outcome = outcome
		return o
	}
	remove := operation{f: history.Delete, id: "d", hasContext: true, seen: []version{a}}
	expiring := operation{f: history.Put, id: "a", isBlind: true, ttl: 2 * time.Second}
	renew := operation{f: history.Renew, id: "r", ttl: longTTL}
	shorten := operation{f: history.Renew, id: "r", ttl: time.Second}
	consumed := operation{f: history.Get, feature: "feeds", isCache: true, isFinal: true, shown: []version{a}}

	for name, tc := range map[string]struct {
		ops  []operation // one per second
		want string      // a checker that must report an anomaly; if empty, none may
	}{
		"overwritten":            {[]operation{put("a"), put("b"), get(b)}, ""},
		"missing":                {[]operation{put("a"), get()}, "lost"},
		"unacknowledged":         {[]operation{with(put("a"), history.Info), get(), get(a)}, ""},
		"rejected":               {[]operation{with(put("a"), history.Fail), get(a)}, "phantom"},
		"deleted":                {[]operation{put("a"), remove, get()}, ""},
		"deleted but returned":   {[]operation{put("a"), remove, get(a)}, "resurrected"},
		"two winners":            {[]operation{put("a"), swap("b", a), swap("c", a)}, "one winner"},
		"two creators":           {[]operation{swap("a"), swap("b")}, "one winner"},
		"created after a delete": {[]operation{swap("a"), remove, swap("b")}, ""},
		"loser wins":             {[]operation{put("a"), with(swap("b", a), history.Info), swap("c", a), get(b)}, "one winner"},
		"expired":                {[]operation{expiring, get(a), get(), get()}, ""},
		"renewed but missing":    {[]operation{expiring, renew, get(a), get()}, "lost"},
		"renewal undone":         {[]operation{put("a"), renew, get(version{"a", "1", never})}, "expiry"},
		"feed misses a delete":   {[]operation{put("a"), renew, get(), get(), remove, consumed}, "resurrected"},
		"deleted once expired":   {[]operation{put("a"), shorten, get(), get(), remove, consumed}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var r recorder
			for i, o := range tc.ops {
				o.bucket, o.key, o.quorums, o.index = lwwBucket, "k", strongQuorums, i
				o.began = time.Duration(i) * time.Second
				o.ended = o.began + time.Millisecond
				if o.outcome == "" {
					o.outcome = history.OK
				}
				r.ops = append(r.ops, &o)
			}

			var invalid []string
			for _, result := range newModel(&config{}, &r, nil).check(nil) {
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

// Only a stall that overlaps a request of the Go client excuses a late write.
func TestModel_LatestArrival(t *testing.T) {
	const ended = 2 * time.Second
	for name, tc := range map[string]struct {
		node  string
		fault evidence.Fault
		want  time.Duration
	}{
		"overlapping stall": {goClientName, evidence.Fault{Kind: "stall", To: 5 * time.Second}, 5 * time.Second},
		"past the timeout":  {goClientName, evidence.Fault{Kind: "stall", To: time.Minute}, 10 * time.Second},
		"later stall":       {goClientName, evidence.Fault{Kind: "stall", From: 3 * time.Second, To: 5 * time.Second}, ended},
		"other fault":       {goClientName, evidence.Fault{Kind: "split", To: 5 * time.Second}, ended},
		"embedded request":  {"n1", evidence.Fault{Kind: "stall", To: 5 * time.Second}, ended},
	} {
		m := newModel(&config{}, &recorder{}, []evidence.Fault{tc.fault})
		if got := m.latestArrival(&operation{node: tc.node, ended: ended}); got != tc.want {
			t.Errorf("%s: the latest arrival is %v, want %v", name, got, tc.want)
		}
	}
}
