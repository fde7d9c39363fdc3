package checker

import (
	"testing"
	"time"
)

func TestSetFull(t *testing.T) {
	runCases(t, SetFull, map[string]struct {
		script string
		want   Verdict
	}{
		"visible immediately":                  {"put a ok\nget a ok\nfinal a", Valid},
		"temporarily stale":                    {"put a ok\nget ok\nget ok\nget a ok\nfinal a", Valid},
		"missed by the final read":             {"put a ok\nget a ok\nfinal", Invalid},
		"superseded":                           {"put a ok\nget a ok\nput b saw=a ok\nfinal b", Valid},
		"superseded by an indeterminate write": {"put a ok\nget a ok\nput b saw=a info\nfinal b", Valid},
		"indeterminate put, read once":         {"put a info\nget a ok\nfinal", Valid},
		"failed successor":                     {"put a ok\nput b saw=a fail\nfinal", Invalid},
		"expiring value":                       {"put a expires=15 ok\nput b ok\nfinal b", Valid},
		"no known put":                         {"put a info\nfinal", Unknown},
		"no reads":                             {"put a ok", Unknown},
	})
}

func TestSetFull_MeasuresStaleness(t *testing.T) {
	// a is acknowledged at 5 ms, and the last read that misses it is invoked at 20 ms.
	h := parseScript(t, "put a ok\nget ok\nget ok\nget a ok\nput b key=k2 ok\nget b key=k2 ok\nfinal a\nfinal b key=k2")
	stats := SetFull(h).Stats
	if stats["stale most µs"] != int((15*time.Millisecond).Microseconds()) || stats["stale p50 µs"] != 15000 || stats["followed"] != 2 || stats["stale for a while"] != 1 {
		t.Errorf("got %v; want one of two puts stale for 15 ms", stats)
	}
}
