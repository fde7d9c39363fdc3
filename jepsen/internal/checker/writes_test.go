package checker

import (
	"slices"
	"strings"
	"testing"
)

type scriptCases = map[string]struct {
	script string
	want   Verdict
}

func TestLost(t *testing.T) {
	runCases(t, Lost, scriptCases{
		"value in the final read": {`
			put a ok
			final a`, Valid},
		"superseded values": {`
			put a ok
			put b saw=a ok
			put c saw=b ok
			final c`, Valid},
		"both siblings survive": {`
			put a ok
			put b ok
			final a,b`, Valid},
		"deleted value": {`
			put a ok
			delete d saw=a ok
			final`, Valid},
		"indeterminate delete": {`
			put a ok
			delete d saw=a info
			final`, Valid},
		"indeterminate successor in the final read": {`
			put a ok
			put b saw=a info
			final b`, Valid},
		"unacknowledged values are absent": {`
			put a ok
			put b info
			put c fail
			final a`, Valid},

		"missing value": {`
			put a ok
			put b ok
			final b`, Invalid},
		"later write superseded a different value": {`
			put a ok
			put x ok
			put b saw=x ok
			final b`, Invalid},
		"indeterminate successor never observed": {`
			put a ok
			put b saw=a info
			final`, Invalid},
		"failed successor": {`
			put a ok
			put b saw=a fail
			final`, Invalid},
		"failed delete": {`
			put a ok
			delete d saw=a fail
			final`, Invalid},
		"value and its successor are both missing": {`
			put a ok
			put b saw=a ok
			put c ok
			final c`, Invalid},
		"two blind writes cannot supersede each other": {`
			put a blind ok limit=1000
			put b blind info limit=1000
			put c ok
			final c`, Invalid},

		"blind write whose receipt covers the value": {`
			put a dot=1-1 ok
			put b blind dot=1-2 covers=1-2 ok
			final b`, Valid},
		"blind write whose receipt does not cover the value": {`
			put a dot=7-1 ok
			put b blind dot=1-1 covers=1-1 ok
			final b`, Invalid},
		"receipt covers an unobserved dot": {`
			put a dot=7-1 ok
			put b blind dot=1-2 covers=1-2 ok
			final b`, Valid},
		"unobserved dot does not cover a later write": {`
			put b blind dot=1-2 covers=1-2 ok
			put a dot=7-1 ok
			final b`, Invalid},
		"receipt does not cover a higher counter": {`
			put a dot=1-9 ok
			put b blind dot=1-1 covers=1-1 ok
			final b`, Invalid},
		"dot observed only in a read": {`
			put a ok
			get a dots=1-1 ok
			put b blind dot=2-1 covers=1-1,2-1 ok
			final b`, Valid},
		"value invoked before an indeterminate blind write's deadline": {`
			put b blind limit=100 info
			put a ok
			final b`, Valid},
		"value invoked after an indeterminate blind write's deadline": {`
			put b blind limit=3 info
			put a ok
			final b`, Invalid},
		"indeterminate blind write never observed": {`
			put a ok
			put b blind limit=100 info
			final`, Invalid},
		"blind write without a version vector falls back on timing": {`
			put a ok
			put b blind ok
			final b`, Valid},
		"value written after the last blind write": {`
			put b blind ok
			put a ok
			final b`, Invalid},

		"no final read":            {`put a ok`, Unknown},
		"no acknowledged writes":   {"put a info\nfinal a", Unknown},
		"failed final read":        {"put a ok\nfinal a fail", Unknown},
		"later sibling is missing": {"put a ok\nput b ok\nfinal a", Invalid},
	})
}

func TestResurrected(t *testing.T) {
	runCases(t, Resurrected, scriptCases{
		"superseded value is absent": {`
			put a ok
			put b saw=a ok
			final b`, Valid},
		"indeterminate successor": {`
			put a ok
			put b saw=a info
			final a`, Valid},
		"value concurrent with a delete": {`
			put a ok
			put b ok
			delete d saw=a ok
			final b`, Valid},
		"receipt lists the value as a sibling": {`
			put a dot=a-1 ok
			put b blind dot=b-1 shows=a,b dots=a-1,b-1 covers=a-1,b-1 ok
			final a,b dots=a-1,b-1`, Valid},
		"deleted value reappears": {`
			put a ok
			delete d saw=a ok
			final a`, Invalid},
		"value reappears next to its successor": {`
			put a ok
			put b saw=a ok
			final a,b`, Invalid},
		"value reappears next to a transitive successor": {`
			put a ok
			put b saw=a ok
			put c saw=b ok
			final a,c`, Invalid},
		"value covered by a blind write's receipt": {`
			put a dot=1-1 ok
			put b blind dot=1-2 covers=1-2 ok
			final a,b`, Invalid},
		"empty final read": {`
			put a ok
			delete d saw=a ok
			final`, Unknown},
		"no final read": {`put a ok`, Unknown},
		"duplicate version of a superseded value": {`
			put a ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			final a,b dots=2-1,1-2`, Valid},
		"same version that was superseded": {`
			put a ok
			get a dots=1-1 by=100 ok
			put b saw=a by=100 ok
			final a,b dots=1-1,1-2`, Invalid},
	})
}

func TestPhantom(t *testing.T) {
	runCases(t, Phantom, scriptCases{
		"indeterminate write observed":       {"put a info\nget a ok", Valid},
		"value never written":                {"put a ok\nget z ok", Invalid},
		"value written after the read":       {"get a ok\nput a ok", Invalid},
		"value of a failed write":            {"put a fail\nget a ok", Invalid},
		"value returned twice":               {"put a ok\nget a,a ok", Invalid},
		"ID of a delete returned as a value": {"delete a ok\nget a ok", Invalid},
	})
}

func TestOneValueADot(t *testing.T) {
	runCases(t, OneValueADot, scriptCases{
		"distinct dots":                           {"put a dot=1-1 ok\nput b dot=1-2 ok\nget a,b dots=1-1,1-2 ok", Valid},
		"one value under two dots":                {"put a dot=1-1 ok\nget a dots=2-1 ok", Valid},
		"two acknowledged values share a dot":     {"put a dot=1-1 ok\nput b dot=1-1 ok", Invalid},
		"read returns a value under a reused dot": {"put a dot=1-1 ok\nput b info\nget b dots=1-1 ok", Invalid},
	})
}

func TestOrdered_OnlyLastPutRemains(t *testing.T) {
	for name, c := range map[string]struct {
		script          string
		stays, lww, not Verdict // same coordinator; changed coordinator with LWW; changed without LWW
	}{
		"only the last put remains":           {"put a blind ok\nput b blind ok\nfinal b", Valid, Valid, Valid},
		"an earlier put remains as a sibling": {"put a blind ok\nput b blind ok\nfinal a,b", Invalid, Valid, Valid},
		"only an earlier put remains":         {"put a blind ok\nput b blind ok\nfinal a", Invalid, Valid, Invalid},
		"no value remains":                    {"put a blind ok\nfinal", Invalid, Invalid, Invalid},
		"nothing was acknowledged":            {"put a blind fail\nfinal", Unknown, Unknown, Unknown},
	} {
		h := parseScript(t, c.script)
		is, isNot := func(string) bool { return true }, func(string) bool { return false }
		for _, r := range []struct {
			got  Result
			want Verdict
		}{{Ordered(h, isNot, false), c.stays}, {Ordered(h, is, true), c.lww}, {Ordered(h, isNot, true), c.not}} {
			if r.got.Valid != r.want {
				t.Errorf("%s: %v, want %s", name, r.got, r.want)
			}
		}
	}
}

func TestRestored(t *testing.T) {
	const begins = 4 // the backup starts after two invocations and their completions
	for name, c := range (scriptCases{
		"complete backup":           {"put a ok\nput b saw=a ok\nfinal b", Valid},
		"later write included":      {"put a ok\nput b saw=a ok\nput c saw=b ok\nfinal c", Valid},
		"later write not included":  {"put a ok\nput b saw=a ok\nput c saw=b ok\nfinal b", Valid},
		"later delete included":     {"put a ok\nput b ok\ndelete d saw=b ok\nfinal a", Valid},
		"superseded value restored": {"put a ok\nput b saw=a ok\nput c saw=b ok\nfinal a", Invalid},
		"lost value":                {"put a ok\nput b ok\nput c ok\nfinal a,c", Invalid},
		"resurrected value":         {"put a ok\ndelete d saw=a ok\nfinal a", Invalid},
		"phantom value":             {"put a ok\nput b ok\nfinal a,b,c", Invalid},
	}) {
		if r := Restored(parseScript(t, c.script), begins); r.Valid() != c.want {
			t.Errorf("%s: %v, want %s", name, r, c.want)
		}
	}
}

// Of each chain of lost writes, only the last acknowledged one is reported.
func TestLost_ReportsEndOfChain(t *testing.T) {
	for script, want := range map[string][]string{
		"put a ok\nput b saw=a ok\nput c saw=b ok\nfinal":             {"c"},
		"put a ok\nput b saw=a info\nput c saw=b ok\nfinal":           {"c"},
		"put a ok\nput b saw=a ok\nput c saw=b info\nfinal":           {"b"},
		"put a ok\nput b saw=a ok\nput x ok\nput y saw=x fail\nfinal": {"b", "x"},
		"put a dot=1-1 ok\nput b blind dot=1-2 covers=1-2 ok\nfinal":  {"b"},
		"put a saw=b ok\nput b saw=a ok\nfinal":                       {"b"},
	} {
		var got []string
		for _, anomaly := range Lost(parseScript(t, script)).Anomalies {
			got = append(got, strings.Split(anomaly.Text, `"`)[1])
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: reported %q, want %q", script, got, want)
		}
	}
}
