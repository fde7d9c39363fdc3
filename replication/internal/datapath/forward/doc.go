// Package forward gets a request to the node that coordinates its key, and fails over to another if that node cannot
// serve it. [Router] has three entry points, for a write, a read and a unit of puts, and two RPC handlers for the
// receiving side.
//
// The node that has received a request from its client is the sender. The nodes that it may try, in order, are the
// candidates. A copy of a write is the write as it was sent to one candidate, which can apply it until the copy's
// deadline. A pin is a record in the key's object by which it recognizes the write later (package storage/causal).
//
// # Failover from a silent coordinator
//
// A sender cannot distinguish a coordinator that has crashed from one that is slow or cut off, and that may still apply
// the write. Every copy therefore carries a deadline in cluster time:
//
//	sender                              n1, silent        n2
//	  ├── copy 1, deadline T ─────────▶ ?
//	  │   no response and no keep-alive within the replica timeout
//	  ├── copy 2, same operation ID ────────────────────▶ applies the write, and pins it
//	  │◀─ success ─────────────────────────────────────── W acks
//	  └── responds to the client, but not before T
//
// A read, or a write without a condition, fails over after one replica timeout. A write waits longer if its coordinator
// has sent a keep-alive. A conditional write usually waits longer even without one. Rules 2, 6, 7 and 9 below have the
// times and the exceptions.
//
// Claim: a failover undoes no later write. The sender reports success only after each copy has had a response or has
// expired (copy_tracker.go), and no coordinator applies an expired copy. The copy at the silent coordinator therefore
// cannot overwrite the client's next write.
//
// The silent coordinator may already have applied its copy in time, so that the write has two versions. The second copy
// therefore pins the operation, and reads hide the duplicate by that pin whenever it appears.
// docs/protocol-retries.md has the argument.
//
// Conditional and linearizable writes begin by collecting promises for a ballot (package ballot). A late copy of one
// finds the pin in that phase, or else replaces only the version that it names, so the sender need not wait for it to
// expire (write.Plan.ToleratesLateCopy). That does not hold with a sloppy quorum in a last-write-wins bucket.
//
// # The coordinator of a key
//
// Any primary can safely coordinate a key. But two at a time create siblings, and make each other's conditional writes
// fail. These rules keep a key with one coordinator while that node works, and move it quickly when it does not.
// Mutants cite them as "coordinator 1" and so on.
//
//  1. Order. The first live primary coordinates all writes to a key. Every node derives the same order from the layout
//     (ring/preference.go) and from the bucket's setting "coordinator". Apart from rules 8 and 10, observed latency
//     affects the order only for the unconditional writes of buckets that are set to "nearest".
//
//  2. Failover. If the coordinator is down, out of disk space, stalled on an fsync, quarantined, overloaded or
//     unresponsive, the request fails over to the next primary, and after all primaries to the fallbacks. Otherwise one
//     failed node would block its keys. A write with a ballot does not fail over on an overload reply, because that
//     coordinator is alive, and the write would race with those that it is still coordinating.
//
//     A node is unresponsive after its replica timeout, which is the smoothed round trip to it plus a margin for the
//     deviation, as in RFC 6298 (health.Health.Timeout). That is at most a third of the request's timeout, which
//     leaves time for the other nodes, and more if the coordinator must read first. Rule 6 lets a write wait beyond it.
//     Except in rule 7, a copy has expired when its sender or relay stops waiting for it.
//
//     The sender may reach nodes that the coordinator cannot. A coordinator therefore fails a forwarded request as soon
//     as it would have to wait for nodes that have long been down. A forwarded write also stops waiting for a
//     linearizable key if the coordinator reaches no majority. Any request that waits only for nodes that are down
//     starts over if another node has recovered, or if its partition's replicas have changed. The sender retries
//     not_ready until the timeout, because a replica can hand over or receive a partition before the sender learns of it.
//
//  3. Missed versions. A new coordinator may lack writes that its predecessor has acknowledged. Each ack therefore
//     reports whether the replica has a version that the coordinator had not seen, and a put or delete without a causal
//     context replaces that version before it responds. Otherwise the old value would survive the write
//     (write/missed_versions.go).
//
//  4. Stale objects. A coordinator evaluates a precondition on its own object only while read leases show that the
//     object is current. Otherwise it reads a quorum first, because a stale object could satisfy a condition that no
//     longer holds. With a majority for W, it also reads first for a write that its client may have completed through
//     another node. If the read fails, the write proceeds, unless it edits a document or could undo other writes
//     (write/plan.go).
//
//  5. Relays. A sender that cannot reach the coordinator, although gossip still lists it, has another replica relay the
//     write, and fails over only if that replica cannot reach it either. Otherwise one broken link would give the key
//     two coordinators (relay.go).
//
//  6. Keep-alives. A coordinator sends a keep-alive for a write that it has not completed within keepAliveDelay, so
//     that a slow write is not mistaken for a dead node. The sender then waits for up to three quarters of the timeout
//     while the coordinator responds to probes, and for the whole timeout while the coordinator completes other writes.
//
//     A conditional write waits for those three quarters even without a keep-alive, and then tries a relay before it
//     fails over, because under a second coordinator it could lose a race against the writes of the first. That does
//     not apply to a delete with If-Match: *, which cannot lose a race, or in a linearizable bucket, where a second
//     coordinator only causes a delay. Between regions the wait is shorter, so that the next coordinator has time to
//     finish (failover.go).
//
//  7. Network partitions. When a node is silent, the request probes all its other replicas and fallbacks in parallel,
//     and tries those that are down last. Otherwise it would use up its timeout on one unreachable node after another.
//     During a rebalance, a sloppy write first counts its live nodes in both replica sets.
//
//     If at least two of the nodes that it may use are down and a quorum is left, the silent coordinator is more likely
//     cut off than slow, and even a conditional write fails over at once. The sender then delays its response until
//     that coordinator has responded or its copy has expired.
//
//  8. Stepping aside. A node whose disk is slow or full announces that to all members, which then rank it behind the
//     other primaries and read from it last. It still stores replicas, and coordinates what reaches it as a last
//     resort. The attempts that it had begun fail over, and are pinned if they may be stored. An embedded call also
//     abandons a read that is blocked on the disk, whereas any other request has a sender that fails over by itself.
//     Safety does not depend on the announcement. peers/disk_state.go defines when a disk is slow and when its node
//     resumes, and peers/disk_monitor.go when an announcement expires.
//
//  9. Long timeouts. A timeout says when to give up, and not when to try another node. If the coordinator is down, has
//     stepped aside or is behind a relay, the fractions above therefore apply to the failover budget
//     (fanout.Dispatcher.FailoverBudget), which a long timeout does not extend. The copy's deadline follows the budget
//     too, so that the response need not wait longer for it to expire.
//
//     Any other coordinator keeps its share of the whole timeout, because a failover would add to an overload. If it
//     reports that a conditional write has expired, it receives the write once more, with that share. The last
//     candidate, which may be the only one, also gets only the budget at first, because no other success could be
//     acknowledged until its copy had expired. Only its own report of that expiry earns it the rest of the timeout,
//     unless the cluster time has just stepped back. It may then not have noticed that yet, so the sender retries.
//
//  10. Lossy links. A node whose links lose packets passes enough probes to stay up, and would delay every retry alike.
//     After an unanswered attempt, a write therefore tries its coordinator last if the round trip to that node varies
//     by maxJitter, and much more than those to a majority of the primaries. This is an ordinary failover, which pins
//     the write.
//
// # Limits
//
// Deadlines are in cluster time, so a step back of all clocks can revive a copy that is in transit. A node rejects the
// requests on connections that predate such a step, but only once it has detected it.
//
// # Files
//
//	router.go        chooses between coordinating locally and forwarding
//	round.go         tries one candidate after another
//	candidates.go    the order of the candidates (no I/O)
//	failover.go      what to do about a silent coordinator, and the times of each call (no I/O)
//	copy_tracker.go  when a write that has several copies may be acknowledged (no I/O)
//	copies.go        reports a round's calls to that tracker, and waits as long as it requires
//	relay.go         keep-alives, and the route through a third node
//	serve.go         the receiving side
//	unit.go          the puts of a unit, which share one message
//
// # Tests
//
// For a silent coordinator, start with TestFailover_Decision in failover_test.go, which is a table of the decisions,
// and TestForward_SilentCoordinator in relay_test.go, which runs them on whole nodes. copy_tracker_test.go and
// copies_test.go check the claim that no copy outlives the response, and schedule_test.go tries every combination of
// responses from three replicas.
//
// candidates_test.go has a table for the order of the candidates. round_test.go tests rule 2,
// coordinator_change_test.go rules 3 and 4, relay_test.go rules 5 and 6, and step_aside_test.go rule 8.
// deadline_test.go and clock_step_test.go test the deadlines, and stale_layout_test.go a sender whose layout is out of
// date.
package forward
