// Package nemesis injects faults into a cluster of real processes. The faults follow a
// Plan, which is generated from a seed and can be saved and replayed.
//
//	names ── Draw(seed) ──▶ Plan ── Field.Apply ──┬─▶ link.Table     partitions, delay, loss
//	 "halves,kill"            │                   ├─▶ cluster.Node   SIGKILL, SIGSTOP
//	                          ▼                   ├─▶ disks          power failure, full disk
//	                      plan.json               └─▶ cgroups, clock offset file
//
// A plan has one track for network faults and one for node faults, and each track has at most one active fault. At most
// one node is therefore down or degraded at a time, which leaves two of every three replicas running.
//
// A Field tracks the active faults, and derives from them how many nodes are on each side of a partition. Clients
// record that number with each operation, and checker.Available uses it to decide which operations had to succeed.
//
// Some faults need root or particular kernel features. Look probes the host and reports the reason for each missing
// capability.
package nemesis
