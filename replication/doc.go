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
//   - A batch is a client's request with several items. A unit is a set of requests for distinct keys, from a batch or
//     from concurrent callers, that share one message per replica and, if they write, one commit. A group is a set of
//     waiting writes of one key that share a commit.
//   - A delta accompanies a write in a unit, and lets a replica that has the same previous object skip the lookup and
//     the join. It is not the delta of a delta-state CRDT: the whole object is still sent.
//   - A bucket's generation distinguishes it from dropped buckets of the same name.
//   - GC epochs number the rounds in which a partition's tombstones are collected. A node keeps two (storage.Epochs):
//     of the latest round that has begun, and of the latest that has committed. Messages between replicas carry both.
//     Every replica takes part in every round, so one that is behind a committed epoch must have been rolled back. Its
//     replica of the partition is then quarantined: it counts towards no quorum until it is rebuilt.
//
// # The path of a request
//
//	client ──▶ any node
//	             │ requests.go      wait for an admission slot (admit.go), and validate
//	             │ package forward  send a write to the first live replica, and a read if this node is no replica
//	             ▼
//	         coordinator            packages write, read and updatequeue
//	    ┌────────┼────────┐
//	    ▼        ▼        ▼
//	 replica  replica  fallback     package replica: merge, fsync, acknowledge (protocol rule R2)
//	    └─ R or W responses ─┘      package quorum: whom to try next, when to stop
//
// This package has the entry points, admission and the wiring. Packages forward, write, read, scan and updatequeue are
// in internal/datapath, each with its rules and its tests.
//
// # Failures
//
// Each node has its own view of which nodes are up, from gossip and from its own RPCs (packages health and peers). A
// primary that is down is skipped, and the next node of the preference list, a fallback, stores a hint for it. If no
// fallback is available, a primary stores a reference hint, which has no object and refers to the one that this primary
// stores. Package handoff delivers both kinds.
//
// If the coordinator itself fails, package forward sends the request to the next one. Its comment has the rules for
// that, and explains why a failover undoes no later write.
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
// A Coordinator assembles its components and routes requests between them. None of them refers to the Coordinator, which
// a test enforces. Package datapath lists those that serve requests; the others are [Gate] and [Work].
//
// # Controllers
//
// A controller adjusts a limit or an estimate from measurements, as its file describes. Before you change one, check
// how it interacts with the others. In these lists, background, datapath, peers and rebalance are in
// replication/internal. The following controllers react to load:
//
//   - The admission limit (admission/limit.go) sets the number of concurrent client requests. It sees write stalls as
//     latency. Requests that wait for a distant or silent node yield their slot.
//   - The evidence of busy peers (datapath/fanout/busy_nodes.go) decides whether a late peer counts as down, and how
//     long a request waits for it. A request that waits for a peer with a backlog keeps its admission slot.
//   - The send window (api/client/send_window.go) limits a client's calls in flight and its retries. It keeps most of
//     an overload out of the admission queue.
//   - Shedding (package shed) chooses the queued calls that are rejected in a sustained overload. It trims the send
//     window's queue, and the admission queue of embedded calls.
//   - The memory limit (package memlimit) decides whether a further large value is accepted. It applies to requests and
//     messages, in addition to their own budgets.
//   - The value cache (storage/internal/valuecache/grow.go) grows into what the heap leaves of the memory limit. It
//     shrinks only after a garbage collection.
//   - The governor (background/aimd.go) sets the bandwidth of background workers. Its samples exclude bulk requests and
//     the time in the admission queue.
//   - The bulk rate (background/bulk.go) delays bulk requests. It keeps its own baseline, because the governor's rises
//     with bulk work.
//   - The compaction pacer (storage/internal/disk/pacer.go) pauses flushes and compactions. It is lifted before writes
//     stall, while disk space is short, and while a corruption repair or a large write waits for a flush, but not by
//     ingestion.
//   - The write stall (storage/stall.go) delays or rejects writes. Ingestion waits from a lower threshold, so
//     rebalancing stalls before clients do.
//   - The hedge budget (peers/hedging.go) allows hedges for a small share of the reads, which bounds hedging under
//     overload. Reads that bypass a slow disk do not refill it.
//   - The transfer page size (rebalance/rpc.go) follows the speed of the link. Pages are charged to the governor's
//     budget.
//
// The others estimate the speed of a node:
//
//   - The round trip (rpc/round_trip.go), both smoothed and as a minimum, sets replica timeouts, lease durations and
//     the order of replicas.
//   - The unloaded distance (peers/distance.go) does not rise while a node is busy. It keeps busy peers from being
//     mistaken for distant ones, whose requests would bypass admission and form no units.
//   - The hedge delay (peers/hedging.go) is a high percentile of the latency of replica reads, and longer for a large
//     page of a scan. It is also the threshold from which reads bypass the local disk (datapath/read/slow_disk.go).
//   - The penalty of a slow node (peers/slow_nodes.go) makes reads and scans contact that node last.
//   - The disk state (peers/disk_state.go) decides whether a node steps aside as a coordinator. It compares fsyncs and
//     reads between nodes, so that a common load does not trigger it, and it takes precedence over the penalty of slow
//     nodes.
//   - The nearest replica (api/client/nearest.go) is the one that the client contacts first. A read that thereby avoids
//     the coordinator cannot use its lease.
//   - The attempt lifetime (api/client/deadline.go) is the time from sending an attempt to its deadline. A retry after
//     an unknown outcome waits for that deadline, and admission rejects a write that would wait for most of it.
//   - The upload rate (api/client/upload.go) gives the expected time of an upload, which extends the attempt lifetime.
package replication
