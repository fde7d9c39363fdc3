package checker

import "testing"

func TestSessions(t *testing.T) {
	runCases(t, Sessions, map[string]struct {
		script string
		want   Verdict
	}{
		"read your writes":                      {"put a in=s strict ok\nget a in=s strict ok", Valid},
		"a strict read misses its strict write": {"put a in=s strict ok\nget in=s strict ok", Invalid},
		"read returns a successor":              {"put a in=s strict ok\nput b saw=a ok\nget b in=s strict ok", Valid},
		"read returns a transitive successor":   {"put a in=s strict ok\nput b saw=a info\nput c saw=b ok\nget c in=s strict ok", Valid},
		"sloppy read is only counted":           {"put a in=s strict ok\nget in=s ok", Valid},
		"non-monotonic strict read":             {"put a ok\nget a in=s strict ok\nget in=s strict ok", Valid},
		"strict read in another session":        {"put a in=s strict ok\nget in=t strict ok\nget a in=s ok", Valid},
		"read returns a deleted value":          {"put a ok\ndelete d saw=a in=s strict ok\nget a in=s strict ok", Invalid},
		"empty read after a delete":             {"put a ok\ndelete d saw=a in=s strict ok\nget in=s strict ok", Valid},
		"duplicate version of a deleted value":  {"put a by=9 dot=1-1 ok\nget a by=9 dots=1-1 in=s ok\ndelete d saw=a by=9 in=s strict ok\nget a by=9 dots=2-1 in=s strict ok", Valid},
		"keys with blind writes are skipped":    {"put a blind ok\nput b in=s strict ok\nget in=s strict ok", Valid},
		"session without reads":                 {"put a in=s ok", Unknown},
		"no sessions":                           {"put a ok\nget a ok", Valid},
		"indeterminate write may be missed":     {"put a in=s strict info\nget in=s strict ok\nput b in=s ok\nget b in=s ok", Valid},
	})
}

func TestSessions_CountsViolations(t *testing.T) {
	for text, want := range map[string]map[string]int{
		"put a in=s ok\nget in=s ok":                          {"reads": 1, "read your writes broken": 1},
		"put a ok\nget a in=s ok\nget in=s ok\nget a in=s ok": {"reads": 2, "monotonic reads broken": 1},
		"put a in=s ok\nget a in=s ok":                        {"reads": 1},
	} {
		got := Sessions(parseScript(t, text)).Stats
		for name, n := range want {
			if got[name] != n {
				t.Errorf("%q: %v; want %v", text, got, want)
			}
		}
		if len(got) != len(want) {
			t.Errorf("%q: %v; want %v", text, got, want)
		}
	}
}

// Only a strict read after its session's strict write can fail, so nothing else exercises the checker.
func TestSessions_IsExercised(t *testing.T) {
	for script, want := range map[string]bool{
		"put a in=s strict ok\nget a in=s strict ok": true,
		"put a in=s strict ok\nget a in=s ok":        false,
		"put a in=s ok\nget a in=s strict ok":        false,
	} {
		if got := Sessions(parseScript(t, script)).IsExercised(); got != want {
			t.Errorf("%q: exercised is %t", script, got)
		}
	}
}
