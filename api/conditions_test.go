package api_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
)

const (
	longAgo = "Sun, 06 Nov 1994 08:49:37 GMT"
	toCome  = "Fri, 02 Jan 2099 15:04:05 GMT"
)

// conditionRow is a request's conditions and what becomes of them.
type conditionRow struct {
	headers  []string // TAG is the entity tag of what the key holds, or held before it was deleted
	read     int      // status of a read of one value
	value    bool     // a write of a key that holds a value is made,
	nothing  bool     // of one that holds nothing,
	siblings bool     // and of one that holds siblings
}

// conditionRows go through the order of precedence, RFC 9110, 13.2.2.
func conditionRows() map[string]conditionRow {
	return map[string]conditionRow{
		"no condition": {nil, 200, true, true, true},

		"1: If-Match has the tag":                 {[]string{"If-Match", `TAG`}, 200, true, false, true},
		"1: If-Match has another":                 {[]string{"If-Match", `"x"`}, 412, false, false, false},
		"1: If-Match has the tag in a list":       {[]string{"If-Match", `"x,y", TAG,, "z"`}, 200, true, false, true},
		"1: If-Match has the tag in another line": {[]string{"If-Match", `"x"`, "If-Match", `TAG`}, 200, true, false, true},
		"1: If-Match has others in a list":        {[]string{"If-Match", `"x", "y"`}, 412, false, false, false},
		"1: If-Match has the tag, but weak":       {[]string{"If-Match", `W/TAG`}, 412, false, false, false},
		"1: If-Match has the tag, also weak":      {[]string{"If-Match", `W/TAG, TAG`}, 200, true, false, true},
		"1: If-Match wants any value":             {[]string{"If-Match", `*`}, 200, true, false, true},
		"1: If-Match has what is no tag of ours":  {[]string{"If-Match", `""`, "If-Match", `"*"`}, 412, false, false, false},

		"2: modified since":                          {[]string{"If-Unmodified-Since", longAgo}, 412, false, true, false},
		"2: not modified since":                      {[]string{"If-Unmodified-Since", toCome}, 200, true, true, true},
		"2: modified since, but If-Match holds":      {[]string{"If-Match", `TAG`, "If-Unmodified-Since", longAgo}, 200, true, false, true},
		"2: not modified since, but If-Match fails":  {[]string{"If-Match", `"x"`, "If-Unmodified-Since", toCome}, 412, false, false, false},
		"2: modified since what is no date":          {[]string{"If-Unmodified-Since", "1994-11-06T08:49:37Z"}, 200, true, true, true},
		"2: modified since two dates":                {[]string{"If-Unmodified-Since", longAgo, "If-Unmodified-Since", longAgo}, 200, true, true, true},
		"2: modified since, and If-None-Match holds": {[]string{"If-Unmodified-Since", longAgo, "If-None-Match", `"x"`}, 412, false, true, false},

		"3: If-None-Match has the tag":                  {[]string{"If-None-Match", `TAG`}, 304, false, true, false},
		"3: If-None-Match has another":                  {[]string{"If-None-Match", `"x"`}, 200, true, true, true},
		"3: If-None-Match has the tag in a list":        {[]string{"If-None-Match", `"x", TAG`}, 304, false, true, false},
		"3: If-None-Match has others in a list":         {[]string{"If-None-Match", `"x", "y"`}, 200, true, true, true},
		"3: If-None-Match has the tag, but weak":        {[]string{"If-None-Match", `W/TAG`}, 304, false, true, false},
		"3: If-None-Match wants no value":               {[]string{"If-None-Match", `*`}, 304, false, true, false},
		"3: If-None-Match has what is no tag of ours":   {[]string{"If-None-Match", `"", "*"`}, 200, true, true, true},
		"3: both have the tag":                          {[]string{"If-Match", `TAG`, "If-None-Match", `TAG`}, 304, false, false, false},
		"3: If-Match has the tag, If-None-Match others": {[]string{"If-Match", `TAG`, "If-None-Match", `"x"`}, 200, true, false, true},
		"3: If-Match fails, and so does If-None-Match":  {[]string{"If-Match", `"x"`, "If-None-Match", `TAG`}, 412, false, false, false},
		"3: any value, but not this one":                {[]string{"If-Match", `*`, "If-None-Match", `TAG`}, 304, false, false, false},
		"3: not modified since, but it has the tag":     {[]string{"If-Unmodified-Since", toCome, "If-None-Match", `TAG`}, 304, false, true, false},

		"4: not modified since":                          {[]string{"If-Modified-Since", toCome}, 304, true, true, true},
		"4: modified since":                              {[]string{"If-Modified-Since", longAgo}, 200, true, true, true},
		"4: modified since what is no date":              {[]string{"If-Modified-Since", "yesterday"}, 200, true, true, true},
		"4: not modified since, but has another tag":     {[]string{"If-None-Match", `"x"`, "If-Modified-Since", toCome}, 200, true, true, true},
		"4: modified since, but has the tag":             {[]string{"If-None-Match", `TAG`, "If-Modified-Since", longAgo}, 304, false, true, false},
		"4: not modified since either date":              {[]string{"If-Unmodified-Since", toCome, "If-Modified-Since", toCome}, 304, true, true, true},
		"4: the tag matches, and was not modified since": {[]string{"If-Match", `TAG`, "If-Modified-Since", toCome}, 304, true, false, true},
	}
}

func TestConditionsAreJudgedInTheOrderOfTheirSpecification(t *testing.T) {
	must.HaveTime(t)
	h := openNode(t).Handler()
	keys := 0
	for name, row := range conditionRows() {
		t.Run(name, func(t *testing.T) {
			for _, state := range []struct {
				name  string
				holds func(*testing.T, http.Handler, string) (tag string)
				reads int
				made  bool
			}{{"a value", holdsValue, row.read, row.value}, {"nothing", holdsNothing, 404, row.nothing}, {"siblings", holdsSiblings, 300, row.siblings}} {
				for _, method := range []string{"GET", "HEAD", "PUT", "DELETE"} {
					keys++
					key := fmt.Sprintf("/v1/buckets/default/keys/%d", keys)
					tag := state.holds(t, h, key)
					body := map[string]string{"PUT": "written"}[method]
					got := do(t, h, ask(method, key, body, withTag(row.headers, tag)...)).StatusCode
					if reads := body == "" && method != "DELETE"; reads && got != state.reads {
						t.Errorf("%s of a key that holds %s: status %d, want %d", method, state.name, got, state.reads)
					} else if !reads && (got/100 == 2) != state.made || !reads && got/100 != 2 && got != 412 {
						t.Errorf("%s of a key that holds %s: status %d, want it to be made: %v", method, state.name, got, state.made)
					}
					after := do(t, h, ask("GET", key, "")).Header.Get("Etag")
					if changed := after != tagNow(state.name, tag); changed != (state.made && body != "" || state.made && method == "DELETE" && state.name != "nothing") {
						t.Errorf("%s of a key that holds %s: its tag was %s and is %s", method, state.name, tag, after)
					}
				}
			}
		})
	}
}

// tagNow is the entity tag of a key as it was made: of one that holds nothing TAG is an old one.
func tagNow(holds, tag string) string {
	if holds == "nothing" {
		return ""
	}
	return tag
}

func withTag(headers []string, tag string) []string {
	out := make([]string, len(headers))
	for i, h := range headers {
		out[i] = strings.ReplaceAll(h, "TAG", tag)
	}
	return out
}

func holdsValue(t *testing.T, h http.Handler, key string) string {
	t.Helper()
	return wants(t, do(t, h, ask("PUT", key, "v")), 204).Header.Get("Etag")
}

func holdsNothing(t *testing.T, h http.Handler, key string) string {
	t.Helper()
	tag := holdsValue(t, h, key)
	wants(t, do(t, h, ask("DELETE", key, "")), 204)
	return tag
}

func holdsSiblings(t *testing.T, h http.Handler, key string) string {
	t.Helper()
	nothing := wants(t, do(t, h, ask("GET", key, "")), 404).Header.Get("Henge-Context")
	for _, value := range []string{"1", "2"} {
		wants(t, do(t, h, ask("PUT", key, value, "Henge-Context", nothing)), 204)
	}
	return wants(t, do(t, h, ask("GET", key, "")), 300).Header.Get("Etag")
}

func TestARefusalNamesTheConditionThatDoesNotHold(t *testing.T) {
	h := openNode(t).Handler()
	tag := holdsValue(t, h, key)
	for name, tc := range map[string]struct {
		headers []string
		field   string
		says    string
	}{
		"another tag":              {[]string{"If-Match", `"x"`}, "If-Match", tag[1 : len(tag)-1]},
		"other tags":               {[]string{"If-Match", `"x", "y"`}, "If-Match", tag},
		"the tag, which is there":  {[]string{"If-Match", tag, "If-None-Match", tag}, "If-None-Match", tag},
		"any value":                {[]string{"If-None-Match", "*"}, "If-None-Match", tag[1 : len(tag)-1]},
		"it was modified too late": {[]string{"If-Unmodified-Since", longAgo}, "If-Unmodified-Since", "modified on "},
	} {
		t.Run(name, func(t *testing.T) {
			for _, method := range []string{"PUT", "DELETE"} {
				p := complaint(t, wants(t, do(t, h, ask(method, key, "", tc.headers...)), 412))
				if p.Field != tc.field || !strings.Contains(p.Detail, tc.says) || p.Outcome != request.None {
					t.Errorf("%s: field %q, outcome %q, %s; want %s and %q", method, p.Field, p.Outcome, p.Detail, tc.field, tc.says)
				}
			}
		})
	}
}

// A retry of a write that was made succeeds, though the value is by now the write's own.
func TestARetryOfAConditionalWriteSucceeds(t *testing.T) {
	h := openNode(t).Handler()
	for i, headers := range [][]string{
		{"If-Match", `TAG`}, {"If-Match", `"x", TAG`}, {"If-Match", `TAG`, "If-None-Match", `"x"`}, {"If-None-Match", `"x", "y"`},
	} {
		key := fmt.Sprintf("/v1/buckets/default/keys/%d", i)
		headers = append(withTag(headers, holdsValue(t, h, key)), "Idempotency-Key", "once")
		tag := wants(t, do(t, h, ask("PUT", key, "written", headers...)), 204).Header.Get("Etag")
		if again := wants(t, do(t, h, ask("PUT", key, "written", headers...)), 204).Header.Get("Etag"); again != tag {
			t.Errorf("%q: the retry made a value of its own", headers)
		}
	}
}

// A write that reads first replaces nothing that others write in between.
func TestAWriteThatReadsFirstReplacesWhatItRead(t *testing.T) {
	second := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	value := oneValue()
	value.Siblings[0].Modified = second.Add(999 * time.Millisecond)
	since := func(t time.Time) []string { return []string{"If-Unmodified-Since", t.Format(http.TimeFormat)} }
	for name, tc := range map[string]struct {
		headers          []string
		value            request.Value
		match, noneMatch string
	}{
		"a list":                        {[]string{"If-Match", `"s", "t"`}, value, "t", ""},
		"a list that must not match":    {[]string{"If-None-Match", `"a", "b"`}, value, "t", ""},
		"a list, and nothing was there": {[]string{"If-None-Match", `"a", "b"`}, request.Value{}, "", "*"},
		"the second of the value":       {since(second), value, "t", ""},
		"the second before it":          {since(second.Add(-time.Second)), value, "*", "*"},
		"one tag needs no read":         {[]string{"If-Match", `"a"`}, value, "a", ""},
		"nor does any value":            {[]string{"If-None-Match", `*`}, value, "", "*"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, method := range []string{"PUT", "DELETE"} {
				keys := &scripted{value: tc.value}
				do(t, serve(t, keys), ask(method, key, "", tc.headers...))
				if got := keys.write; got.IfMatch != tc.match || got.IfNoneMatch != tc.noneMatch {
					t.Errorf("%s: the coordinator judges If-Match %q and If-None-Match %q, want %q and %q", method, got.IfMatch, got.IfNoneMatch, tc.match, tc.noneMatch)
				}
			}
		})
	}
}

// If the value cannot be read, the write is not made, and the client is told so.
func TestAWriteWhoseConditionCannotBeJudgedIsNotMade(t *testing.T) {
	keys := &scripted{err: request.ErrTimeout}
	p := complaint(t, wants(t, do(t, serve(t, keys), ask("PUT", key, "v", "If-Unmodified-Since", toCome)), 504))
	if p.Outcome != request.None || keys.data != nil {
		t.Errorf("outcome %q, %q was put", p.Outcome, keys.data)
	}
}

func TestAReadComparesTimesByTheSecond(t *testing.T) {
	modified := time.Date(2026, 1, 2, 3, 4, 5, 999e6, time.UTC)
	value := oneValue()
	value.Siblings[0].Modified = modified
	h := serve(t, &scripted{value: value})
	for _, tc := range []struct {
		header string
		after  time.Duration
		status int
	}{
		{"If-Modified-Since", 0, 304}, {"If-Modified-Since", -time.Second, 200},
		{"If-Unmodified-Since", 0, 200}, {"If-Unmodified-Since", -time.Second, 412},
	} {
		wants(t, do(t, h, ask("GET", key, "", tc.header, modified.Add(tc.after).Format(http.TimeFormat))), tc.status)
	}
}

// The clock that stamps a value can be ahead of the present, as after a restart.
func TestNoValueIsModifiedInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		value := oneValue()
		value.Siblings[0].Modified = now.Add(6 * time.Second)
		h := serve(t, &scripted{value: value})
		for _, target := range []string{key, key + "?sibling=s"} {
			if got, want := do(t, h, ask("GET", target, "")).Header.Get("Last-Modified"), now.UTC().Format(http.TimeFormat); got != want {
				t.Errorf("%s: Last-Modified is %q at %q", target, got, want)
			}
		}
		time.Sleep(time.Minute)
		if got, want := do(t, h, ask("HEAD", key, "")).Header.Get("Last-Modified"), now.Add(6*time.Second).UTC().Format(http.TimeFormat); got != want {
			t.Errorf("a minute later Last-Modified is %q, want %q", got, want)
		}
	})
}
