// Package aging tests, in virtual time, that what a cluster stores, sends and spends depends on its live data and its
// recent past, and not on its age.
//
// The rollout tests replace three nodes again and again, as a StatefulSet and as a Deployment do, beside a workload with
// every kind of state. They take a sample after each rollout, and compare the peaks of an early and a late window. Time
// is compressed: a day, which is also the grace period, lasts a few minutes and has three rollouts.
//
// The quiet test never restarts its cluster, and writes every 30 seconds with the default settings, so that no load ever
// flushes a memtable.
//
// The tests need the build tag long. jepsen/README.md has the commands of the long runs.
package aging
