package checker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/history"
)

func TestRecent(t *testing.T) {
	runCases(t, Recent, scriptCases{
		"read returns the acknowledged write":  {"put a strict ok\nget a strict ok", Valid},
		"read returns its successor":           {"put a strict ok\nput b saw=a info\nget b strict ok", Valid},
		"read returns a transitive successor":  {"put a strict ok\nput b saw=a ok\nput c saw=b ok\nget c strict ok", Valid},
		"empty read after a delete":            {"put a strict ok\ndelete d saw=a info\nget strict ok", Valid},
		"empty read":                           {"put a strict ok\nget strict ok", Invalid},
		"read returns only a concurrent value": {"put a strict ok\nput b ok\nget b strict ok", Invalid},
		"successor is missing too":             {"put a strict ok\nput b saw=a strict ok\nput c ok\nget c strict ok", Invalid},
		"failed delete":                        {"put a strict ok\ndelete d saw=a fail\nget strict ok", Invalid},
		"successor invoked after the read":     {"put a strict ok\nget strict ok\nput b saw=a ok", Invalid},
		"sloppy read may miss a write":         {"put a strict ok\nget ok", Valid},
		"sloppy write may be missed":           {"put a ok\nget strict ok", Valid},
		"indeterminate write may be missed":    {"put a strict info\nget strict ok", Valid},
		"keys with blind writes are skipped":   {"put a strict ok\nput b blind ok\nget b strict ok", Valid},
	})
}

func TestStale(t *testing.T) {
	runCases(t, Stale, map[string]struct {
		script string
		want   Verdict
	}{
		"latest write":                              {"put a strict ok\nput b saw=a strict ok\nget b strict ok", Valid},
		"superseded write":                          {"put a strict ok\nput b saw=a strict ok\nget a strict ok", Invalid},
		"empty read":                                {"put a strict ok\nget strict ok", Invalid},
		"both siblings":                             {"put a strict ok\nput b strict ok\nget a,b strict ok", Valid},
		"only one of two siblings":                  {"put a strict ok\nput b strict ok\nget b strict ok", Invalid},
		"indeterminate write observed":              {"put a strict ok\nput b saw=a strict info\nget b strict ok", Valid},
		"indeterminate write not observed":          {"put a strict ok\nput b saw=a strict info\nget a strict ok", Valid},
		"indeterminate write observed, then missed": {"put a strict ok\nput b saw=a strict info\nget b strict ok\nget a strict ok", Valid},
		"failed write observed":                     {"put a strict ok\nput b saw=a strict fail\nget b strict ok", Invalid},
		"value and its successor":                   {"put a strict ok\nput b saw=a strict ok\nget a,b strict ok", Invalid},
		"deleted value observed":                    {"put a strict ok\ndelete d saw=a strict ok\nget a strict ok", Invalid},
		"empty read after a delete":                 {"put a strict ok\ndelete d saw=a strict ok\nget strict ok", Valid},
		"indeterminate write never observed":        {"put a strict ok\nput b saw=a strict info\nput c saw=a strict ok\nget c strict ok", Valid},
		"duplicate version and the successor":       {"put a by=9 dot=1-1 strict ok\nget a by=9 dots=1-1 ok\nput b saw=a by=9 dot=1-2 strict ok\nget a,b dots=2-1,1-2 strict ok", Valid},
		"same version and the successor":            {"put a by=9 dot=1-1 strict ok\nget a by=9 dots=1-1 ok\nput b saw=a by=9 dot=1-2 strict ok\nget a,b dots=1-1,1-2 strict ok", Invalid},
		"sloppy reads are skipped":                  {"put a strict ok\nget ok", Valid},
		"keys with sloppy writes are skipped":       {"put a strict ok\nput b ok\nget strict ok", Valid},
	})
}

// A read that is concurrent with a write may or may not observe it.
func TestStale_ReadConcurrentWithWrite(t *testing.T) {
	for _, shown := range [][]string{nil, {"a"}} {
		var r history.Recorder
		op := history.Op{Bucket: "b", Key: "k", Strict: true}
		put, get := op, op
		put.F, put.Value, put.Process, put.Type = history.Put, "a", 1, history.Invoke
		get.F, get.Process, get.Type = history.Get, 2, history.Invoke
		r.Add(put)
		r.Add(get)
		put.Type, get.Type, get.Values = history.OK, history.OK, shown
		r.Add(put)
		r.Add(get)
		if got := Stale(r.History()); got.Valid != Valid || got.Stats["strict reads"] != 1 {
			t.Errorf("read returned %q: %v %v", shown, got, got.Stats)
		}
	}
}

// Thirty indeterminate writes have too many possible orders to search, so the verdict is unknown.
func TestStale_SearchLimit(t *testing.T) {
	var text strings.Builder
	values := make([]string, 30)
	for i := range values {
		values[i] = fmt.Sprintf("v%d", i)
		fmt.Fprintf(&text, "put %s strict info\n", values[i])
	}
	fmt.Fprintf(&text, "get %s ok\nput x strict ok\nget strict ok", strings.Join(values, ","))
	if got := staleWithLimit(parseScript(t, text.String()), 30_000); got.Valid != Unknown || got.Reason == "" {
		t.Errorf("%v; want unknown", got)
	}
}
