// Package ballot decides which of two conditional writes on the same version succeeds. It is a pure state machine,
// without I/O, clocks or locks: a [Proposer] on the write's coordinator, an [Acceptor] on each replica, and [Decide] to
// count the votes. Package write sends the messages.
//
// With one coordinator, the key lock orders such writes. Nodes can disagree about the coordinator, however, so a write
// takes the two phases of Paxos (as in Rystsov, CASPaxos, 2018), with its timestamp as the ballot:
//
//	coordinator                                      replica
//	Proposer.Begin           ── prepare(ballot) ──▶  Acceptor.Promise
//	Proposer.ObserveRival    ◀── copy, rival ──────  Acceptor.Rival
//	evaluate the condition on the merged copies
//	Proposer.Timestamp, ConfirmNew or ConfirmRetry
//	store the version        ── object, ballot ───▶  Acceptor.VotesAgainst; store the version either way
//	Decide                   ◀── vote ─────────────
//
// Both phases need a majority of the replicas, and during a rebalance of both the old and the new ones (protocol rule
// R4). The coordinator counts in the first phase without a promise, because it reads its own copy under the same lock
// that stores the write.
//
// # Proof
//
// Let X and Y be conditional writes on the same version. If either had seen the other, its condition would have been
// false, so they are concurrent and have different actors.
//
// At most one succeeds: their majorities share a replica, which stored one of them first and voted against the other.
// This does not depend on ballots.
//
// If X succeeds and Y is stored anywhere, X has the higher timestamp, so that Y never displaces X or its successors in
// a last-write-wins bucket: some replica both prepared Y and voted for X. It did not vote first, or Y would have seen X.
// So it knew Y's ballot when it voted, and X outranked that.
//
// A retry finds its own version and asks for the votes again, with that version's timestamp. By then the coordinator
// may have merged the winner, against which no replica would object. The winner has the higher timestamp, so a retry
// fails if the key has a later operation by another actor. An object that is re-read for a resend (protocol rule R5) can
// hide the winner in the same way; see [Proposer.ResendHidesRival].
//
// A retry of X needs no votes once a write Z has won that had seen X, and no later operation by an actor other than X's
// ([Inherited]). Suppose that Y succeeds. If Z had seen Y, Y would have been such an operation. Otherwise Y has seen Z,
// because their majorities share a replica, and so it has seen X and is not concurrent with it.
//
// # Keeping promises
//
// The second claim needs a replica to know every ballot that it has promised, but promises are kept in memory. Where
// one is forgotten, the acceptor's floor takes its place, which is a timestamp that competes with every ballot:
//
//   - A replica persists an upper bound on its promises, and starts with that as its floor.
//   - Evicting a promise raises the floor to it.
//   - A node that copies a partition imports the promises of every source. The sources are a majority of the old
//     replicas, so one of them has promised Y or has stored it, and the new replica learns of Y as it learns of any
//     acknowledged write. A ballot that is prepared during the copy reaches a majority of the new replicas anyway.
//
// # Linearizable buckets
//
// In a linearizable bucket, every request takes the same two phases, and three changes make them CASPaxos in full. The
// ballot is stored apart from the version (causal.RegisterState), so that a value can be proposed again. All ballots
// compete, and none is promised twice ([Acceptor.PromiseRegister]). And a stored copy records whether its replica
// voted for it ([Acceptor.Accept]).
//
// Call a proposal chosen once a majority has accepted it. Every proposal with a higher ballot derives from it: the
// majority that prepared the next higher one includes a replica that had accepted the chosen one before it promised, so
// the highest copy returned is the chosen proposal or, by induction, derives from it. The chosen proposals therefore
// form one chain, and a request takes effect when the first proposal that includes it is chosen.
//
// Repair keeps the highest ballot and ignores promises. That cannot break the induction, which holds for any proposal
// that a replica returns. It could make a proposal look chosen, however, so a repaired copy is no vote ([VoteIn]).
//
// The invariant is that a node's stored copy names that node only if [Acceptor.Accept] has stored it there, and the node
// has kept it ever since. Proof: a store writes objects in three places, and each removes the vote from a copy that comes
// from elsewhere (causal.Object.WithoutVote). They are storage.Tx.Join, for replication, repair, hints and refused
// proposals, storage.Store.Merge, for copied partitions, and storage.Repair.Rebuild, for corrupt ranges. A merge takes its
// Paxos state from one of its arguments, and garbage collection keeps that of the stored copy, so neither creates a vote.
// A vote that a power failure has undone therefore stays undone, and nobody has counted it, because votes count only
// after their fsync. Without the invariant, it could return after a promise that had not reported it.
//
// A read needs no ballot if a majority's latest durable votes are for the same proposal. That one is chosen, and
// nothing higher was chosen before the read began, or a member of the majority would have it. For the same reason, a
// read may return any chosen proposal whose votes were all cast after the read began.
//
// Promises are only ever raised, by a restart, a partition copy or a shared slot, and no horizon applies to them. A
// majority thus refuses every ballot below that of a collected tombstone. A proposal that was prepared earlier carries
// an old GC epoch, and is rejected for that (protocol rule R5), or has arrived in time to prevent the purge (see package
// gc).
package ballot
