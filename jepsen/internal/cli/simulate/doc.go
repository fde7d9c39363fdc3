// Package simulate runs simulated clusters, one process per seed, and collects their results.
//
// The simulations are tests under jepsen, because virtual time (testing/synctest) is available only in tests.
// The test binary is built once and receives its seed through the environment. A separate process costs a few
// milliseconds, and keeps a seed that crashes or hangs from affecting the others.
//
// The binary is built with a few patches to the Go runtime, applied with go build -overlay, so that a seed also
// determines the order of goroutines within one instant. See runtimePatches. [Overlay] provides the same patches for
// an application's own tests.
package simulate
