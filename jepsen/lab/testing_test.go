package lab

import (
	"runtime/debug"
	"testing"
)

// The command repeats the flags that select the test's code, and is called exact only if the failed run was deterministic.
func TestReplayCommand_FitsRun(t *testing.T) {
	const overlay = "/home/a b/overlay.json"
	tags := []debug.BuildSetting{{Key: "-compiler", Value: "gc"}, {Key: "-tags", Value: "long,sim"}}
	race := []debug.BuildSetting{{Key: "-race", Value: "true"}}

	for name, tc := range map[string]struct {
		overlay   string
		cpus      int
		settings  []debug.BuildSetting
		wantFlags string
		wantExact bool
	}{
		"ordinary runtime":  {"", 1, nil, "", false},
		"overlay":           {overlay, 1, nil, "-overlay '/home/a b/overlay.json' ", true},
		"overlay, two CPUs": {overlay, 2, nil, "-overlay '/home/a b/overlay.json' ", false},
		"overlay and tags":  {overlay, 1, tags, "-overlay '/home/a b/overlay.json' -tags=long,sim ", true},
		"overlay and race":  {overlay, 1, race, "-overlay '/home/a b/overlay.json' -race=true ", false},
	} {
		want := "go test -cpu 1 " + tc.wantFlags + `-run '^TestShop$/^v1\.2$/^seed=3$'`
		got, isExact := replayCommand("TestShop/v1.2/seed=3", tc.overlay, tc.cpus, tc.settings)
		if got != want || isExact != tc.wantExact {
			t.Errorf("%s: got %s, %t; want %s, %t", name, got, isExact, want, tc.wantExact)
		}
	}
}
