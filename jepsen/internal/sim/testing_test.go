package sim

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The command repeats the flags that select the test's code, and is called exact only if the failed run was deterministic.
func TestReplayCommand_FitsRun(t *testing.T) {
	const overlay = "'/home/a b/overlay.json'"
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

// A module that has the tool gets a command without the overlay's path, so that a failure in CI replays on a laptop.
func TestOverlayArgument_UsesTool(t *testing.T) {
	const path, quoted, tool = "/ci/a b/overlay.json", "'/ci/a b/overlay.json'", `"$(go tool jepsen overlay)"`
	for directives, want := range map[string]string{
		"tool github.com/hengedb/henge/cmd/jepsen\n":                                      tool,
		"tool (\r\n\texample.com/other\r\n\tgithub.com/hengedb/henge/cmd/jepsen\r\n)\r\n": tool,
		"tool github.com/hengedb/henge/cmd/jepsen // for replays\n":                       tool,
		"// tool github.com/hengedb/henge/cmd/jepsen\n":                                   quoted,
		"require github.com/hengedb/henge v0.11.0\n":                                      quoted,
	} {
		module := t.TempDir()
		must.Do(t, os.WriteFile(filepath.Join(module, "go.mod"), []byte("module example.com/shop\n"+directives), 0o600))

		dir := filepath.Join(module, "internal", "seats")
		if got := overlayArgument(path, dir); got != want {
			t.Errorf("%q: got %s, want %s", directives, got, want)
		}
		if got := overlayArgument("", dir); got != "" {
			t.Errorf("%q: got %s for a test without an overlay", directives, got)
		}
	}
}
