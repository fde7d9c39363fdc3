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
//     copy of the partition is then quarantined: it counts towards no quorum until it is rebuilt.
//
// # The path of a request
//
//	client ──▶ any node
//	             │ requests.go   wait for an admission slot (admit.go), and validate
//	             │ forward.go    forward a write to the first live replica, and a read if this node is no replica
//	             ▼
//	         coordinator         packages write, read and updatequeue, below internal/datapath
//	    ┌────────┼────────┐
//	    ▼        ▼        ▼
//	 replica  replica  fallback  package replica: merge, fsync, acknowledge (protocol rule R2)
//	    └─ R or W responses ─┘   package quorum: whom to try next, when to stop
//
// Forwarding is divided among these files:
//
//	forward.go         chooses between coordinating locally and forwarding
//	forward_round.go   tries one candidate coordinator after another
//	failover.go        decides what to do about a silent coordinator (no I/O)
//	relay.go           keep-alives, and the route through a third node if a link is cut
//	copy_tracker.go    decides when a write that went to several coordinators may be acknowledged (no I/O)
//	forward_copies.go  reports a round's calls to that tracker, and waits as long as it requires
//	forward_serve.go   the receiving side
//
// # Failures
//
// Each node has its own view of which nodes are up, from gossip and from its own RPCs (packages health and peers). A
// primary that is down is skipped, and the next node of the preference list, a fallback, stores a hint for it. If no
// fallback is available, a primary stores a reference hint, which has no object and refers to that primary's own copy.
// Package handoff delivers both kinds.
//
// A forwarded put can be delayed on a broken connection, and arrive after another coordinator has completed it. Unless
// its deadline has passed or it finds the other attempt's pin, it is then applied a second time, and reads return only
// one of the two versions. The put is acknowledged only after that deadline, so the second version undoes no later write;
// see "Retried writes" in docs/protocol.md. To avoid duplicates where it can, a node that forwards a write that it has
// already stored sends its version along.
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
package replication
