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

// SkipIfShort skips the test under -short. It is for tests that start processes, simulate minutes of cluster time, or
// take seconds under the race detector.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("skipping slow test in short mode")
	}
}

// RaiseGOGC makes garbage collection less frequent, unless GOGC is set. It is for the TestMain of packages that run
// clusters in one process: their heap is small and short-lived, and collection takes up to a fifth of their time.
func RaiseGOGC() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}
