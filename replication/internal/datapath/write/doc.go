// Package write coordinates puts, deletes, document updates and TTL renewals.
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
// The plan and the computation of the next object (mutation.go, proposal.go) are pure. The protocols share their I/O:
// the first phase (prepare_round.go), the local commit (local.go) and the fan-out to the replicas (round.go).
// missed_versions.go makes a put replace what its coordinator had missed.
// retried.go has the rules for a write of which several copies may exist, which search_test.go checks in every
// schedule. unit.go lets plain puts share
// their messages, as voted_unit.go does for creates. quorum_group.go and register_group.go let the writes of a contended
// key share a commit, and turns.go makes its optimistic updates read one after another.
//
// collectAcks, awaitSingleReplica and unit.run each decide that a put may be acknowledged. ack_conditions_test.go runs
// every condition for that against every way to commit.
//
// Tests that need a cluster are in package replication, because each test binary that links Pebble costs seconds.
package write
