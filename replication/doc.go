// Package replication (not needed by applications) implements the request coordinator of a node. It serves reads
// and writes on N replicas per key with sloppy quorums, hinted handoff and read repair, as in Dynamo (DeCandia et al.,
// 2007, sections 4.5 and 4.6). Comments cite the replication rules R1 to R5, which docs/protocol.md defines.
//
// # Terms
//
//   - An object is everything stored for a key: its sibling versions and their version vector. A replica joins the
//     object that it receives with its own, as in a CRDT, so sending it twice is harmless. The operation Merge is
//     unrelated: it is a client's partial update of a JSON document.
//   - A renewal changes only the TTL of a value, so a dot does not show whether a replica has seen it. A revision does:
//     it is a value's dot plus the state of its expiry.
//   - A bucket's generation distinguishes it from dropped buckets of the same name.
//   - GC epochs number the rounds in which a partition's tombstones are collected. A node keeps two (storage.Epochs):
//     of the latest round that has begun, and of the latest that has committed. Messages between replicas carry both.
//     Every replica takes part in every round, so one that is behind a committed epoch must have been rolled back. Its
//     copy of the partition is then quarantined: it counts towards no quorum until it is rebuilt.
//
// # The path of a put
//
//	client ── put ──▶ any node
//	                    │ admit.go       wait for an admission slot
//	                    │ request.go     validate; resolve W and the timeout
//	                    │ preference.go  compute the preference list
//	                    │ forward.go     forward to the first live replica; fail over and retry
//	                    ▼
//	                coordinator (put.go)
//	                    │ put_local.go   create the version and commit it locally
//	                    │ put_round.go   send the whole object, in parallel with the local fsync
//	       ┌────────────┼────────────┐
//	       ▼            ▼            ▼
//	    replica      replica      fallback   package replica: merge, fsync, acknowledge (protocol rule R2)
//	       └─────── W acks ──────────┘       package quorum: whom to try next, when to stop
//	                    │ put_local.go   write again if an ack reports a missed version
//	                    ▼
//	                 receipt             late acks are handled in the background
//
// Deletes and TTL renewals (delete.go) and document updates (merge.go) take the same path, some of them after a quorum
// read. In a linearizable bucket, writes and reads are rounds of Paxos instead (linearizable.go).
//
// # The path of a get
//
//	client ── get ──▶ any node
//	                    │ admit.go, request.go, preference.go, as for a put
//	                    │ forward.go     forward only if this node is not a replica
//	                    ▼
//	                coordinator (get.go) read the local copy; done if read leases complete the quorum
//	                    │ get_batch.go   coalesce with identical reads; batch the digest checks
//	                    │ round.go       unless those all match, send the digest to R-1 replicas
//	                    ▼
//	                 replicas            respond "same", or with their whole object
//	                    │ get.go         merge the responses
//	                    ▼
//	                  value              read_repair.go updates stale replicas in the background
//
// Three optimizations make gets cheaper, and each serves requests that the others cannot:
//
//   - Read leases (package lease) remove the round trip, but only for sloppy reads that arrive at the key's first
//     replica, as those of the Go client do.
//   - Digest batching shares one message between gets of different keys. It serves strict reads, and clients such as
//     plain HTTP that send to any node.
//   - Read coalescing shares one quorum read between gets of the same key. It protects a hot key when no lease applies.
//
// The near cache (package nearcache) is not part of this path. Applications opt into it, and it avoids the get
// altogether.
//
// # Failures
//
// Each node has its own view of which nodes are up, from gossip and from its own RPCs (packages health and peers). A
// primary that is down is skipped, and the next node of the preference list, a fallback, stores a hint for it. If no
// fallback is available, a primary stores a reference hint, which has no object and refers to that primary's own copy.
// Package handoff delivers both kinds.
//
// A forwarded put can be delayed on a broken connection, and arrive after another coordinator has completed it. Unless
// its deadline has passed, it is then applied a second time. With a causal context, the two versions are duplicates and
// reads return only one. Without a context, the late version replaces whatever its coordinator stores by then, which
// may be a newer write. To avoid duplicates where it can, a node that forwards a write that it has already stored sends
// its version along.
//
// # Layout changes
//
// While a layout change (rebalance) moves a partition, it has an old and a new replica set (protocol rule R4). A put needs W acks
// from each, but only one of them, the serving set, serves reads and creates versions. If one set has too few live
// nodes and no fallback is left, a sloppy write counts nodes of the other set in their place, so that a rebalance never
// rejects a write that W nodes can store (law 4, availability). Every RPC carries the sender's cluster state version
// (protocol rule R3), and a request that meets a newer layout is retried. Package rebalance moves the data.
//
// # Components
//
// A Coordinator consists of these components. Each calls only those listed above it, and none refers to the
// Coordinator, which a test enforces. The Coordinator itself only routes requests.
//
//	clusterClock  cluster_clock.go  cluster time, for expiry and deadlines
//	locator       preference.go     preference lists
//	dispatcher    round.go          quorum rounds
//	slowLog       slow_log.go       summarizes slow requests
//	Work          workers.go        background workers
//	Gate          admit.go          admission control and readiness (startup_wait.go)
//	readPath      get.go            coordinates reads
//	writePath     put.go            coordinates writes
//	updateQueues  update_queue.go   queues atomic updates (update.go), and commits them in batches
//	scanner       scan.go           scans, in ring order or key order (scan_keys.go)
package replication
