// Package datapath holds what the packages that serve client requests share: the node's components, its counters and the
// cluster time. Each of those packages imports only the ones below it, which the linter enforces:
//
//	forward      gets a request to its key's coordinator, and fails over to the next
//	updatequeue  queues atomic updates at their key's coordinator, and commits them in batches
//	write        the plan, the mutation and the three write protocols
//	scan         scans in ring order and in key order
//	read         quorum reads, digest batching, coalescing and read repair
//	fanout       sends one request to several nodes, and waits for a quorum
//	placement    preference lists, effective options and retries
//
// Package replication admits requests, and passes them to these packages. The comment of each states its rules and
// names its tests. The tests that need a cluster are in the same directory, and get it from package nodetest.
package datapath
