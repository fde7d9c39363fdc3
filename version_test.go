package henge

import (
	"runtime/debug"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestModuleVersion_Builds(t *testing.T) {
	program := debug.Module{Path: "example.com/shop", Version: "v2.0.0"}
	for want, build := range map[string]debug.BuildInfo{
		"v0.9.0":  {Main: program, Deps: []*debug.Module{{Path: modulePath, Version: "v0.9.0"}}},
		"v0.8.0":  {Main: debug.Module{Path: modulePath, Version: "v0.8.0"}},
		"(devel)": {Main: program, Deps: []*debug.Module{{Path: modulePath, Version: "v0.9.0", Replace: &debug.Module{Path: "../henge"}}}},
		"":        {Main: program},
	} {
		if got := moduleVersion(&build); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// An embedded node reports the version of the module, unless the program sets its own.
func TestStatus_Version(t *testing.T) {
	build, _ := debug.ReadBuildInfo()
	for option, want := range map[string]string{"": moduleVersion(build), "shop 2": "shop 2"} {
		n := must.Get(OpenInMemory(t.Context(), Options{Version: option, Partitions: 8}))(t)
		if got := n.Status(t.Context()).Version; got == "" || got != want {
			t.Errorf("with Version %q, the status has %q, want %q", option, got, want)
		}
		must.Do(t, n.Close())
	}
}
