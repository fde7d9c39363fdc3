// Package property runs rapid's property tests at the size of the test level.
package property

import (
	"flag"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Check is like rapid.Check, except that the default level runs 20 cases from a fixed seed. The test must not be
// parallel, because rapid's settings are global.
func Check(t *testing.T, law func(*rapid.T)) {
	t.Helper()
	if !must.IsLong(t) {
		SetDefault(t, "rapid.seed", "1")
		SetDefault(t, "rapid.checks", "20")
	}
	rapid.Check(t, law)
}

// SetDefault sets one of rapid's flags until the test ends, unless the command line has set it.
func SetDefault(t *testing.T, name, value string) {
	t.Helper()
	isGiven := false
	flag.Visit(func(f *flag.Flag) { isGiven = isGiven || f.Name == name })
	if isGiven {
		return
	}

	setting := flag.Lookup(name).Value
	previous := setting.String()
	must.Do(t, setting.Set(value))
	t.Cleanup(func() { must.Do(t, setting.Set(previous)) })
}
