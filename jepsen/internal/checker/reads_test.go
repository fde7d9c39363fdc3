package checker

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/history"
)

func TestAntichain(t *testing.T) {
	runCases(t, Antichain, scriptCases{
		"concurrent siblings":                   {"put a ok\nput b ok\nget a,b ok", Valid},
		"value and its successor":               {"put a ok\nput b saw=a ok\nget a,b ok", Invalid},
		"value and its indeterminate successor": {"put a ok\nput b saw=a info\nget a,b ok", Invalid},
		"anomaly in a non-final read":           {"put a ok\nput b saw=a ok\nget a,b ok\nfinal b", Invalid},
		"stale read without siblings": {`
			put a ok
			get a ok
			put b saw=a ok
			get a ok
			get b ok`, Valid},
		"duplicate version and the successor": {`
			put a ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			get a,b dots=2-1,1-2 ok`, Valid},
		"duplicate version that the client read earlier": {`
			put a ok
			get a dots=2-1 by=100 ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			get a,b dots=2-1,1-2 ok`, Valid},
		"version that the client read last": {`
			put a ok
			get a dots=2-1 by=100 ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			get a,b dots=1-1,1-2 ok`, Invalid},
		"same dot that the client read": {`
			put a ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			get a,b dots=1-1,1-2 ok`, Invalid},
		"other dot read only by another client": {`
			put a ok
			get a dots=1-1 ok
			put b saw=a by=100 ok
			get a,b dots=2-1,1-2 ok`, Invalid},
		"no reads": {"put a ok", Unknown},
	})
}

func TestAvailable(t *testing.T) {
	check := func(h history.History) Result { return Available(h, 2) }
	runCases(t, check, scriptCases{
		"all operations succeed":                {"put a side=3 ok\nget a side=2 ok", Valid},
		"failure in a small partition":          {"put a side=1 fail\nput b side=3 ok", Valid},
		"partition size changed":                {"put a side=3 end=1 fail\nput b side=3 ok", Valid},
		"partition size unknown":                {"put a fail\nput b side=3 ok", Valid},
		"failed precondition":                   {"put a side=3 fail err=precondition_failed", Valid},
		"no replica for a write with an ETag":   {"put a side=2 tagged fail err=no_replica\nput b side=3 ok", Valid},
		"no replica for a write with a context": {"put a side=2 fail err=no_replica", Invalid},
		"failure in a large enough partition":   {"put a side=2 fail err=quorum", Invalid},
		"timeout in a large enough partition":   {"put a side=3 info err=timeout", Invalid},
		"only small partitions":                 {"put a side=1 ok", Unknown},
		"partition shrinks from three to two":   {"put a side=3 end=2 info\nput b side=2 ok", Valid},
	})
}

func TestProgress(t *testing.T) {
	runCases(t, Progress, scriptCases{
		"each function succeeded once":      {"put a ok\nput b info\nget a ok", Valid},
		"no put succeeded":                  {"put a info\nput b fail\nget ok", Unknown},
		"no delete succeeded":               {"put a ok\ndelete d fail\nget ok", Unknown},
		"empty history":                     {"", Unknown},
		"functions that were never invoked": {"put a ok", Valid},
	})
}

func TestReport_WorstVerdictWins(t *testing.T) {
	valid, unknown, invalid := Result{Valid: Valid}, Result{Valid: Unknown, Checker: "dull"}, Result{Valid: Invalid, Checker: "bad"}
	for _, test := range []struct {
		report Report
		want   Verdict
	}{
		{Report{valid, valid}, Valid},
		{Report{valid, unknown}, Unknown},
		{Report{unknown, invalid}, Invalid},
	} {
		if got := test.report.Valid(); got != test.want {
			t.Errorf("%v: %s; want %s", test.report, got, test.want)
		}
	}
	if text := (Report{valid, unknown, invalid}).String(); !strings.Contains(text, "dull") || !strings.Contains(text, "bad") {
		t.Errorf("report %q; want it to list the unknown and invalid results", text)
	}
}

func TestCheck_ValidHistory(t *testing.T) {
	h := parseScript(t, `
		put a side=3 dot=1-1 ok
		get a side=3 dots=1-1 ok
		put b side=3 saw=a dot=1-2 ok
		put c side=3 dot=2-1 ok
		get b,c side=3 dots=1-2,2-1 ok
		delete d side=3 saw=c ok
		final b`)
	if report := Check(h, 2); report.Valid() != Valid {
		t.Errorf("%v", report)
	}
}

func TestExpiry(t *testing.T) {
	runCases(t, Expired, scriptCases{
		"read before expiry": {`
			put a expires=100 ok
			get a ok`, Valid},
		"read invoked just before expiry": {`
			put a expires=11 ok
			get a ok`, Valid},
		"read invoked after expiry": {`
			put a expires=10 ok
			get a ok`, Invalid},
		"read after an indeterminate put expired": {`
			put a expires=10 info
			get a ok`, Invalid},
		"value without expiry": {`
			put a ok
			get a ok`, Valid},
	})
	runCases(t, Lost, scriptCases{
		"expired value and its predecessor are absent": {`
			put a ok
			put b saw=a expires=15 ok
			final`, Valid},
		"unexpired value is absent": {`
			put a expires=100 ok
			final`, Invalid},
		"value concurrent with an expired one is absent": {`
			put x ok
			put a expires=15 ok
			final`, Invalid},
	})
	runCases(t, Recent, scriptCases{
		"strict read misses an expired value": {`
			put a strict expires=10 ok
			get by=9 strict ok`, Valid},
		"strict read misses its predecessor": {`
			put a strict ok
			put b saw=a strict expires=10 ok
			get by=9 strict ok`, Valid},
		"strict read misses an unexpired value": {`
			put a strict expires=90000 ok
			get by=9 strict ok`, Invalid},
	})
}

func TestCheck_RunsAllHistoryCheckers(t *testing.T) {
	h := parseScript(t, "put a in=s ok\nget a in=s ok\nfinal a")
	names := make(map[string]bool)
	for _, r := range Check(h, 1) {
		names[r.Checker] = true
	}
	for _, name := range []string{"lost", "resurrected", "phantom", "one value a dot", "antichain", "expired", "recent", "available", "progress", "set-full", "sessions", "stale"} {
		if !names[name] {
			t.Errorf("%s is not among %v", name, names)
		}
	}
}
