// Package drill runs operational scenarios against real processes on the local host.
// Each drill measures whether one guarantee that operators rely on holds.
//
//	checkout   One node is killed. A bucket that requires all replicas fails fast,
//	           and a bucket with majority quorums neither fails nor slows down.
//	night      A series of on-call incidents. Each is resolved by following the
//	           advice of henge status, and no acknowledged write is lost.
//	rolling    A rolling restart, gated on /readyz. No request fails.
//	rules      One bucket's settings change under load. All nodes enforce them
//	           within seconds, and other buckets are unaffected.
//	disk       One node's disk is throttled. Requests through the other nodes do
//	           not slow down.
//	steady     A soak test with restarts. Each node's memory, disk usage, open
//	           files and goroutines stay flat.
//	surge      One bucket is overloaded, and all nodes stall. Goodput holds, the
//	           cluster recovers by itself, and another bucket does not fail.
//	upgrade    A rolling upgrade from the previous release. No request fails, no
//	           write is lost, and the cluster raises its format level.
//
// Two more drills run only as tests, with -run TestCredentials: an expiring certificate and a lost admin token. Each is
// resolved by following the output of henge status.
//
// Drills use three nodes and, unless they test the Go client, clients that never retry. Only the disk drill and the
// network partitions of the night drill need root. The reported latencies are specific to the host.
package drill
