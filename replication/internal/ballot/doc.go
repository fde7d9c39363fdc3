// Package ballot is the Paxos state machine behind conditional writes and linearizable buckets. It has no I/O, clocks
// or locks: a [Proposer] runs on the write's coordinator, an [Acceptor] on each replica, and [Decide] counts the votes.
// Package write sends the messages.
//
// # Conditional writes
//
// Of two conditional writes on the same version, at most one may succeed. With one coordinator, the key lock would
// ensure that. Nodes can disagree about the coordinator, however, so a write with If-Match and an ETag, or with
// If-None-Match: *, takes the two phases of Paxos (as in Rystsov, CASPaxos, 2018), with its timestamp as the ballot:
//
//	coordinator                                      replica
//	Proposer.Begin           ── prepare(ballot) ──▶  Acceptor.Promise
//	Proposer.ObserveRival    ◀── object, rival ────  Acceptor.Rival
//	evaluate the condition on the merged objects
//	Proposer.Timestamp, ConfirmNew or ConfirmRetry
//	store the version        ── object, ballot ───▶  Acceptor.VotesAgainst; store the version either way
//	Decide                   ◀── vote ─────────────
//
// Both phases count only primaries, unless the request has chosen a sloppy quorum. The table "Kinds of write" in
// docs/protocol.md says which requests have, and which take no ballot at all.
//
//  1. Prepare. A majority of the replicas promise the ballot and return their objects, even if the coordinator holds
//     read leases. If one of them knows a higher ballot of another coordinator, the write is prepared again. The
//     coordinator evaluates the condition on the merged objects, so that it cannot miss an earlier winner, and stores
//     the new version. It counts in this phase without a promise of its own, because it reads its object under the same
//     lock that stores the write.
//
//  2. Vote. Each replica stores the version, whatever its vote. It votes against it if it has seen a write that the
//     coordinator had not, or if it has promised another coordinator a ballot that is at least as high. Otherwise two
//     writes that had both passed the first phase would both succeed.
//
//  3. Decide. The write succeeds with the votes of a majority, and otherwise fails with write_conflict, although it is
//     stored. During a rebalance, both phases need a majority of the old replicas and a majority of the new ones
//     (protocol rule R4), because each set could otherwise choose its own winner.
//
//  4. Retry. Losers are stored too, so a retry that finds its own version has not yet succeeded, and requests the votes
//     again. It fails if another coordinator has written the key with a later timestamp, because that write may be the
//     winner. The exception is a coordinator that remembers having won with a write on top of that version.
//
// # Proof for conditional writes
//
// Let X and Y be conditional writes on the same version. If either had seen the other, its condition would have been
// false, so they are concurrent and have different actors.
//
// Claim 1: at most one of them succeeds. Their majorities share a replica, which stored one of them first and voted
// against the other. This does not depend on ballots.
//
// Claim 2: if X succeeds and Y is stored anywhere, X has the higher timestamp, so that Y never displaces X or its
// successors in a last-write-wins bucket. Some replica both prepared Y and voted for X. It did not vote first, or Y
// would have seen X. It therefore knew Y's ballot when it voted, and X outranked that.
//
// Both claims hold for retries. A retry requests the votes with the timestamp of its stored version. By then its
// coordinator may have merged the winner, so that no replica would object. But the winner has the higher timestamp,
// which is why rule 4 fails a retry if the key has a later operation by another actor. An object that is read again for
// a resend after a GC round (protocol rule R5) can hide the winner in the same way, and then earns no vote; see
// [Proposer.ResendHidesRival].
//
// The exception to rule 4 is safe too. A retry of X needs no votes once a write Z has won that had seen X, and no later
// operation by an actor other than X's ([Inherited]). Suppose that Y succeeds. If Z had seen Y, Y would have been such
// an operation. Otherwise Y has seen Z, because their majorities share a replica, and so it has seen X and is not
// concurrent with it.
//
// In a bucket that keeps siblings, claim 2 lets reads hide the loser of an exclusive write; see "Hiding a loser" in package
// storage/causal. The claim's proof does not need X and Y to name the same version. It does need the timestamp of Y to rank
// no higher than a ballot that a majority has promised before Y was stored, which [Proposer.CheckPrepared] ensures.
//
// # Keeping promises
//
// Claim 2 needs a replica to know every ballot that it has promised, but promises are kept in memory, and only for the
// recently prepared keys (keysPerGeneration). A replica that simply forgot one could vote for a write that it has
// promised to reject. Forgotten promises are therefore replaced by the acceptor's floor, a timestamp that competes with
// every ballot of every key:
//
//   - A replica persists an upper bound on its promises, and starts with that as its floor.
//   - Evicting a promise raises the floor to it.
//   - A node that copies a partition imports the promises of every source. The sources are a majority of the old
//     replicas, so one of them has promised Y or has stored it, and the new replica learns of Y as it learns of any
//     acknowledged write. A ballot that is prepared during the copy phase reaches a majority of the new replicas
//     anyway.
//
// # Linearizable buckets
//
// In a linearizable bucket, each key is a CASPaxos register. Its writes take the same two phases, but the ballot is
// stored apart from the value's timestamp (causal.RegisterState), so that a value can be proposed again under a higher
// ballot. Whenever two objects of such a key are merged, the one with the higher ballot wins. A proposal is called
// chosen once a majority has durably accepted it.
//
//  1. Prepare. A majority promise a ballot that is above all their earlier promises, whoever made those
//     ([Acceptor.PromiseRegister]), and return their objects. The coordinator applies the request to the object with
//     the highest ballot, so that no chosen write is lost. Its own ballot must exceed that of the object.
//
//  2. Accept. A replica votes for a proposal unless it has promised or stored a higher ballot ([Acceptor.Accept]), and
//     the vote counts only after its fsync. A failed condition and the expiry of a value are proposed and chosen like a
//     write, so that no later request can contradict them.
//
//  3. Read. If a majority have durably accepted the coordinator's object and nothing later, the coordinator returns
//     that object without a proposal. It can also use it to reject an If-Match on a version that has been replaced.
//     Otherwise it proposes the current value again, because a value that has not been chosen could disappear after it
//     was read. An object that a node has merely received, as by repair, does not count as its vote ([VoteIn]).
//
//  4. Promises are never lowered, whatever the clocks show, because a delayed proposal could otherwise be chosen after
//     a newer one. An upper bound on them survives restarts and moves with partitions. During a rebalance, every step
//     needs a majority of both replica sets, and whatever treats a proposal as chosen counts both ([IsChosen]).
//
//  5. Garbage collection. A proposal carries the GC epoch from before its first phase, and a GC round compares the
//     replicas again after it has raised the epoch, so that no earlier proposal outlives a purge and resurrects the
//     key. An expired value is purged only once all replicas have its tombstone.
//
//  6. Outcomes. The object has a history of its recent operations, including the rejections that a delayed attempt
//     could contradict, so that a retry finds the outcome of its first attempt. A request that may have been evicted
//     from that history is never applied, because it could take effect twice. So that a wrong clock does not empty the
//     history, the age of an entry excludes forward jumps of the cluster time, and a node evicts nothing by age until
//     it has run for causal.HistoryWindow. Only the bucket in which a write began can reject it finally, because a
//     recreated bucket of the same name does not know its outcome.
//
//  7. Backups. A scan with values returns an object only if a majority have durably accepted it, and otherwise reads
//     the key as a get does. A change feed that ends once it is current reads every changed key with a get, and does
//     not count a proposal as delivered unless that get has returned it. Otherwise a restore could make a value or a
//     delete permanent that never took effect. Package scan describes how it avoids most of those gets.
//
// # Proof for linearizable buckets
//
// Claim: every proposal with a higher ballot than a chosen one derives from it. The majority that prepared the next
// higher proposal includes a replica that had accepted the chosen one before it promised, so the highest object
// returned is the chosen proposal or, by induction, derives from it. The chosen proposals therefore form one chain, and
// a request takes effect when the first proposal that includes it is chosen.
//
// Repair keeps the highest ballot and ignores promises. That cannot break the induction, which holds for any proposal
// that a replica returns. It could make a proposal look chosen, however, which is why rule 3 does not count a repaired
// object as a vote.
//
// That rule rests on an invariant: a node's stored object names that node as its acceptor only if [Acceptor.Accept] has
// stored it there, and the node has kept it ever since. Proof: a store writes objects in three places, and each removes
// the vote from an object that comes from elsewhere (causal.Object.WithoutVote). They are storage.Tx.Join, for
// replication, repair, hints and refused proposals, storage.Store.Merge, for copied partitions, and
// storage.Repair.Rebuild, for corrupt ranges. A merge takes its Paxos state from one of its arguments, and garbage
// collection keeps that of the stored object, so neither creates a vote. A vote that a power failure has undone
// therefore stays undone, and nobody has counted it, because votes count only after their fsync. Without the invariant,
// it could return after a promise that had not reported it.
//
// A read needs no ballot if a majority's latest durable votes are for the same proposal. That one is chosen, and
// nothing higher was chosen before the read began, or a member of the majority would have it. For the same reason, a
// read may return any chosen proposal whose votes were all cast after the read began.
//
// The votes must also have been cast in the replica set in which they are counted. After a set has shrunk, a minority of
// the old replicas can be a majority of the new ones, although a higher ballot was prepared without them. Invariant: a
// node that copies a partition keeps no vote from before that copy (see package rebalance). If the set shrinks, all new
// replicas copy. Otherwise a majority of the new set either consists of old replicas, and is a majority of the old set
// too, or includes a node that has copied. That node has voted in the copy phase or later, so the proposal was prepared
// by a majority of the new set.
//
// A restart, the copying of a partition and a shared slot (see [Slots]) can only raise a promise. A majority thus
// refuses every ballot below that of a collected tombstone. A proposal that was prepared earlier carries an old GC
// epoch, and is rejected for that (protocol rule R5), or has arrived in time to prevent the purge (see package gc).
//
// # Two coordinators
//
// One cut link gives a linearizable key two coordinators, because the reads on its far side may propose too. Paxos then
// remains safe but guarantees no progress, since each coordinator can keep outranking the other between its phases. The
// usual remedy is random backoff, but between regions a request's timeout has room for only a few proposals. Four rules
// take its place:
//
//  1. Turns. After a promise, a replica delays the higher ballots of other coordinators for that key, including its
//     own, until the proposal arrives or the turn expires ([Queue]). It serves them in the order of their arrival. A
//     lower ballot is refused at once, so that two coordinators do not wait for each other. This is safe because Paxos
//     tolerates any delay of a message.
//
//  2. Shared reads. A waiting read returns any proposal that its node has made after the read began, under the same
//     cluster state, once that is chosen. The proof above covers this. A read that has seen a vote above its own object
//     does not read the votes again, because votes only rise.
//
//  3. Doubling step. A ballot exceeds its rival by a millisecond after one loss, and by a step that doubles with each
//     further loss ([Proposer.BeginRegister]). Otherwise it would never overtake promises that rise with a clock that
//     is ahead. Any higher ballot is safe, and the timestamp of the version does not rise with it.
//
//  4. No late proposals. Between regions, a request that has less than two round trips left fails before it prepares if
//     other writes are waiting for the key, because its abandoned proposal would use up their time too. It has then
//     changed nothing.
//
// # Limits
//
// Sloppy quorums need not intersect. A sloppy conditional write also succeeds if other nodes complete its quorum before
// any primary has voted against it, so each side of a network partition can have a winner.
//
// Outside linearizable buckets, a write that has failed with write_conflict is stored, and a read can return it until
// the winner arrives. An unconditional write takes no ballot, and can replace any winner. A backdated create gives up
// claim 2 for its own value; see backdate.go in package write.
//
// Paxos assumes that a disk keeps what it has synced. A replica whose disk was rolled back can break a promise until
// the rollback is detected (see package repair).
//
// # Tests
//
// script_test.go runs the scripts of messages in testdata, and search_test.go checks the claims for conditional writes
// in every short schedule. acceptor_test.go, register_test.go and queue_test.go test the single rules. The tests on
// whole nodes are beside the code that sends the messages, in package write: conditional_test.go, linearizable_test.go
// and the other files of that prefix, and the search in register_search_test.go.
package ballot
