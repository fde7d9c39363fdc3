// Package write coordinates puts, deletes, document updates and TTL renewals, once package forward has brought them to
// their key's coordinator.
//
//	Path.Begin        validate.go   the request, which no other file changes
//	Path.Retry        path.go       for each attempt:
//	  newPlan         plan.go         the protocol, quorum, preceding read and failover rule
//	  Path.Coordinate                 Prepare, Store and Replicate, by one of:
//	                  quorum.go         a plain write: W acks
//	                  voted.go          a condition with one winner: a ballot and votes
//	                  register.go       a linearizable key: CASPaxos; register_read.go has its reads
//	Outcome           outcome.go    whether a failed write may be stored
//
// "Kinds of write" in docs/protocol.md says which write takes which protocol. The plan and the computation of the next
// object (mutation.go, proposal.go) are pure. The protocols share their I/O: the first phase (prepare_round.go), the
// local commit (local.go) and the fan-out to the replicas (round.go). Three functions can decide that a put may be
// acknowledged, namely collectAcks, awaitSingleReplica and unit.run, so a new condition for that belongs in all of
// them.
//
// # Retried writes
//
// A write that gets no response is sent again, and each coordinator that receives a copy of it can apply that until its
// deadline. If two of them do, each of the two versions is a duplicate of the other. Package storage/causal decides when
// a read hides one, and has the invariant by which that loses no write.
//
// This package supplies the records and timestamps that the invariant relies on. mutation.go recognizes a write that has
// been applied, and pins the operation of a retry. retried.go dates that pin, checks deadlines, and keeps the items of a
// resent batch in order. missed_versions.go writes the second version by which a put replaces what its coordinator had
// missed. docs/protocol-retries.md has a schedule for each of these.
//
// # Taking over a linearizable key
//
// A linearizable key has no leader and no lease, so a takeover needs no election and no wait. When a request fails
// over, the next primary simply runs the two phases of Paxos (register.go), as every write does:
//
//	n1:  prepare(5) → propose x under ballot 5 → falls silent
//	n2:  prepare(9): a majority promises, and returns its objects → apply the request to the object
//	     with the highest ballot → propose the result under ballot 9 → respond once a majority has accepted it
//
// A proposal is chosen once a majority has durably accepted it. The rule is that the new coordinator never starts from
// its own object alone. It first gets a majority to promise a ballot above all their earlier promises, builds on the
// highest proposal that they return, and responds only when its own proposal is chosen.
//
// Claim: a takeover loses no chosen write, applies no write twice, and is not undone by the old coordinator.
//
//   - If x was chosen, its majority shares a replica with the one that has promised ballot 9, so n2 builds on x.
//   - If x was not chosen, n2 may find it and complete it. Otherwise x can never be chosen under ballot 5, because a
//     majority now rejects that ballot. The same holds for whatever else n1 still sends under it.
//   - The object has a history of its recent operations (proposal.go). If the request is itself a retry of x, and n2
//     finds x there, it proposes the value unchanged and reports the outcome of x. If the history may have evicted x,
//     the retry fails with write_conflict instead of being applied.
//
// A read takes over in the same way, unless a majority has already accepted the coordinator's object and nothing later
// (register_read.go). If the old coordinator is still alive, the two can only delay each other. Package ballot has the
// acceptor's side, the full proof, and the rules by which two coordinators take turns.
//
// The objects of other buckets have no such history. After a failover, the retry of a conditional write can succeed
// there only because its new coordinator remembers which writes it has built on (inherited_writes.go).
//
// # Old contexts
//
// A linearizable key keeps no siblings, so a put or delete with a causal context would overwrite a write that its client has
// never seen. proposal.go rejects it instead, like a failed condition, and keeps this invariant:
//
//	A write with a causal context changes a linearizable key only if no put or delete has taken effect since the read
//	that returned the context, unless the write also has a condition on a version.
//
// Proof: the chosen proposals form one chain, and a write is evaluated on its predecessor. Every put or delete replaces the
// key's only version by one with a new dot, which no earlier context covers, whereas a renewal or an expiry keeps the dot.
// So the context covers the current version only if nothing has replaced what was read. If GC has removed the key, a context
// that names a version is rejected, because a later delete may have been collected too. The context of a key that had no
// version is then accepted: the key is as the client has read it, and no record of the writes in between is left.
//
// # Contended keys
//
// These rules keep the writers of a hot key from starving each other. Rules 1 and 4 only delay requests, so safety does
// not depend on them. Rules 2 and 3 are safe because a group produces what its writes would have produced one after
// another.
//
//  1. While a batch of atomic updates is between its read and its write, other writes of the key wait, for at most
//     maxUpdateWait. Otherwise a stream of puts would fail the batch's condition every time (quorum.go).
//
//  2. The writes that wait for a linearizable key share the next proposal, in order, instead of taking two round trips
//     each. No write is decided before that proposal is chosen, because its result may depend on the others. Groups and
//     single writes are paced, so that the key's history remembers their outcomes for long enough (register_pacing.go).
//     A write that is in no group after half of its timeout fails, and has stored nothing. It reports overload only if a
//     proposal has been chosen meanwhile (register_group.go).
//
//  3. Unconditional puts and document updates that wait for an ordinary key share one commit if they have the same
//     quorum, so that the object is not stored and sent once per write. Each is applied in order, and checks its own
//     deadline (quorum_group.go). Writes that read first share their reads as gets do, but never a read that began
//     before they arrived.
//
//  4. After a condition has failed, the reads of optimistic updates (Read-Intent: update) take turns at the key's
//     coordinator. Otherwise all clients would read the same version, and all but one would fail again. Each read waits
//     for the write of the previous reader, and the oldest update (Update-Age) goes first (turns.go).
//
// # Units
//
// Small requests for different keys can form a unit, which sends one message to each peer instead of one per key, and
// gets a result for each key:
//
//	put a ┐                              ┌─▶ n2: a, b, c in one message and one commit
//	put b ├─▶ one commit on this node ───┤
//	put c ┘                              └─▶ n3: likewise
//
// The keys of a batch, of MSET or MGET, or of a Redis pipeline form units of up to [MaxUnitBytes], each of which is
// admitted as one request and has one timeout. A pipeline groups only the plain GET or SET commands that have already
// arrived, and never waits for more. Concurrent single puts form units on their coordinator, except in a bucket of
// documents, but each keeps its own admission, deadline, quorum and receipt (unit_queue.go).
//
// Claim: units weaken no guarantee, because each key passes the checks of a single request, and leaves the unit if it
// needs more than the common case.
//
//   - A put qualifies if it is synced, has at most request.MaxUnitValue bytes, needs no preceding read, and is its
//     key's only item in the batch. The key's replicas must be up, nearby and not changing ([Path.FitsUnit]). If an ack
//     is late, fails or reports a concurrent version, the put continues alone, as the same attempt (unit.go).
//   - On every replica, the puts share a Pebble batch, but each makes all the checks of a single write under its key
//     lock. storage/unit.go explains how a unit avoids waiting while it holds those locks.
//   - The coordinator adds a delta to each put, which saves a replica with the same previous object the lookup and the
//     merge (storage/unit_delta.go). A delta passes the same checks as a merge, including protocol rules R3 and R5 and
//     the bucket's generation. It adds the same change records, and waits for the same leases. Garbage collection can
//     return a Merkle leaf to the hash that a delayed delta expects, but that write is then rejected for its old GC
//     epoch.
//   - A create, which is a put with If-None-Match: *, qualifies like a put, except in a bucket of documents. That is
//     how a restore keeps existing values. Each create remains a conditional write with its own ballot and votes, so it
//     has the same result as if it had run alone (voted_unit.go).
//   - A Redis get of a small value is served if R nearby primaries report the same digest and GC epoch under the
//     sender's cluster state. Otherwise, or if a response is late, the key is read alone (read/unit.go).
//
// Linearizable buckets and throttled bulk requests use no units.
//
// # Files
//
//	path.go              Path, Operation, and the phases of an attempt
//	request.go           the request; validate.go builds it, and forward.go converts it to the header that is forwarded
//	plan.go              the protocol, quorum and preceding read of a write (no I/O)
//	preceding_read.go    that read
//	prepare_round.go     the first phase of a write with a ballot
//	mutation.go          the next object (no I/O); proposal.go has that of a linearizable key
//	backdate.go          the timestamp of a restored value (no I/O)
//	local.go             the local commit
//	clock.go             the waits for the durable bounds of timestamps and ballots
//	targets.go           the replicas and fallbacks that a write is sent to
//	round.go             the fan-out, until enough have acknowledged; late_acks.go handles the others
//	outcome.go           what the attempts may have stored
//	receipt.go           the response
//	step_aside.go        interrupts the attempts of a node that steps aside
//
//	quorum.go            a plain write; quorum_group.go has its group commit
//	voted.go             a condition with one winner; single_replica.go has the case without a rival
//	register.go          a linearizable key; register_group.go has its group commit, and register_read.go its reads
//	register_pacing.go   the delay of writers that would overflow its history
//	unit.go              a unit of puts; unit_queue.go forms one of single puts, and voted_unit.go has a unit of creates
//
//	retried.go           deadlines, the dates of pins, and the order of a resent batch
//	follow_up.go         runs the further writes that the acks of the first make necessary, which are:
//	missed_versions.go     a second version, over those that the coordinator had missed
//	renew_race.go          a renewal, after a race with a read-modify-write
//	inherited_writes.go  the conditional writes that this node has built on, for their retries after a failover
//	undecided.go         the conditional writes that are stored, but have not won their votes
//	key_lock.go          a fair lock for each contended key
//	turns.go             the order in which the optimistic updates of such a key read
//
// # Tests
//
//   - Retried writes: lost_write_test.go runs on whole nodes the schedules in which hiding a duplicate could lose a
//     write, and TestSearch_Retries in search_test.go checks every short schedule. duplicates_test.go, retried_test.go,
//     late_attempt_test.go, replay_records_test.go, batch_resend_test.go and missed_versions_cluster_test.go test the
//     single rules.
//   - Taking over a linearizable key: TestLinearizable_Takeover in linearizable_test.go runs the three cases of the claim
//     on whole nodes, and TestSearch_Registers in register_search_test.go checks it in every short schedule.
//     linearizable_ballot_test.go and linearizable_rivals_test.go have competing coordinators.
//   - Old contexts: linearizable_context_test.go, and the scopes "context" of TestSearch_RegisterLifetimes.
//   - Other writes: put_test.go, quorum_test.go and sloppy_quorum_test.go test plain writes, and conditional_test.go
//     those with votes. ack_conditions_test.go runs every condition for an acknowledgement against every way to commit.
//   - Updates that cannot merge: one_winner_test.go, and TestSearch_Winners in winner_search_test.go.
//   - Contended keys: contention_test.go, register_pacing_test.go and turns_test.go.
//   - Units: unit_test.go, unit_acks_test.go, unit_create_test.go and unit_queue_test.go.
//
// The searches and the other tests inside the package need the build tag long; those in write_test do not.
package write
