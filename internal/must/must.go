// Package must ends a test at an error that the test is not about, or if the run has no time for it.
//
//	store := must.Get(storage.Open(dir, storage.Options{}))(t)
//	must.Do(t, store.Close())
package must

import "testing"

// T is a test, also one of rapid.
type T interface {
	Helper()
	Fatal(args ...any)
}

// Do ends the test if there is an error.
func Do(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Get returns a function that returns the value, or ends the test if there is an error.
func Get[V any](value V, err error) func(T) V {
	return func(t T) V {
		t.Helper()
		Do(t, err)
		return value
	}
}

// HaveTime skips a test under -short. A test calls it if it starts processes, simulates minutes of a cluster, or
// takes seconds with the race detector.
func HaveTime(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long; -short leaves that out")
	}
}
