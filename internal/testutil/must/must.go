// Package must provides test helpers that fail a test on an unexpected error, and that keep test runs short.
//
//	store := must.Get(storage.Open(dir, storage.Options{}))(t)
//	must.Do(t, store.Close())
package must

import (
	"os"
	"runtime/debug"
	"testing"
)

// T is the subset of testing.TB that *rapid.T also implements.
type T interface {
	Helper()
	Fatal(args ...any)
}

// Do fails the test if err is not nil.
func Do(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Get returns a function that fails the test if err is not nil, and otherwise returns value. It is curried so that a
// call with two results can be its argument.
func Get[V any](value V, err error) func(T) V {
	return func(t T) V {
		t.Helper()
		Do(t, err)
		return value
	}
}

// IsLong reports whether the tests run at the full level, which HENGE_LONG=1 selects. Choosing seeds implies it, so that
// the command that a failed simulation prints is enough to repeat the run.
//
// It marks the test in the verbose output. After the default level, .ci/run repeats only the marked and the skipped
// tests at the full level, so a test must not read these variables to find its level.
func IsLong(t testing.TB) bool {
	t.Attr("depends-on", "level")
	return os.Getenv("HENGE_LONG")+os.Getenv("HENGE_SEEDS")+os.Getenv("HENGE_SEED") != ""
}

// SkipUnlessLong skips the test at the default level. It is for tests that take a second or more, depend on the
// machine's speed, or need privileges or a program other than Go.
func SkipUnlessLong(t testing.TB) {
	t.Helper()
	if !IsLong(t) {
		t.Skip("runs at the full level; set HENGE_LONG=1")
	}
}

// RaiseGOGC makes garbage collection less frequent, unless GOGC is set. It is for the TestMain of packages that run
// clusters in one process: their heap is small and short-lived, and collection takes up to a fifth of their time.
func RaiseGOGC() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}
