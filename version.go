package henge

import (
	"cmp"
	"runtime/debug"
	"slices"
)

const modulePath = "github.com/hengedb/henge"

// moduleVersion returns the version of Henge in a build. Like the go command, it calls a local directory "(devel)".
func moduleVersion(build *debug.BuildInfo) string {
	for _, module := range slices.Concat(build.Deps, []*debug.Module{&build.Main}) {
		if module.Path == modulePath {
			return cmp.Or(cmp.Or(module.Replace, module).Version, "(devel)")
		}
	}
	return ""
}
