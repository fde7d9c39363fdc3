// Package gc implements garbage collection. Collector removes tombstones and expired values once it
// has proved that no older version survives anywhere in the cluster, and prunes causal contexts
// under the same proof. BucketPurger deletes the data of dropped buckets, and Reclaimer frees disk
// space.
//
// # Tombstones
//
// If replicas dropped tombstones after a fixed time, as with Cassandra's gc_grace_seconds, a deleted
// value could be resurrected by a replica that was down, by a hint, or by a delayed message. Rule R5
// prevents this without relying on time. The members in a partition's preference list, called
// participants, persist two GC epochs for it, raised and committed (storage.Epochs).
// An object outside the store carries the raised epoch under which
// it was read, and a store rejects objects from an epoch below its own.
//
// The first replica of a partition leads GC rounds, each for a bounded batch of candidate keys:
//
//  1. Prepare. Every replica confirms, after an fsync (protocol rule R2), that its object of each candidate has the
//     leader's digest. All participants exchange epochs with the leader.
//  2. Raise. Every participant persists a new, higher raised epoch. It confirms that from before the raise until after
//     it, it had no hints for the partition, and no objects of it unless it is a replica. It also confirms that it has
//     not accepted a later cluster state. A participant declines if it has already adopted the epoch from a write.
//  3. Commit. Every participant persists that epoch as committed, unless it has restarted or raised a
//     higher one since step 2.
//  4. Recheck. If a candidate's task needs it (Task.NeedsRecheck), the replicas are compared again, as in step 1.
//  5. Purge. Every replica applies the tasks to the candidates whose digests, checked under the key lock, are still the same.
//  6. Trim on the leader. The leader skips its trims in step 5, and applies them now; see "Keys that are in use".
//
// Step 1 shows that no replica holds an older version. Step 2 shows that no other node does, and invalidates any object
// that is still in flight. Step 3 covers disks that are later rolled back: such a node's raised epoch is below the
// others' committed epoch, so its partition is quarantined (see package repair). That happens in the next prepare step
// at the latest, before a raise could hide the difference.
//
// An epoch's number is also above the timestamps of the round's candidates, and new versions get timestamps above it
// (causal.Epoch.Floor). A key that is written again thus follows its collected versions, whatever the clocks show.
//
// A negative or missing response aborts the round for that partition, which is harmless except
// that objects in flight may have to be read again. Rounds for many partitions share one message per
// member and step. No round runs during a layout change, and a single unreachable participant stops
// collection in the partition; Report shows the reason.
//
// Before its first round, a cluster sets Reaping in the cluster state. From then on, a store that
// has no epochs for a partition fetches them from another member before it accepts writes there,
// because a new store could not otherwise recognize an object from an old epoch.
//
// # Limited fallbacks
//
// If ring.State.LimitsFallbacks is true, a preference list has only 3N members, and the others take
// no part in the partition's rounds. Four rules keep the proof valid:
//
//   - A store rejects new objects and hints of a partition whose preference list excludes it.
//   - Preference lists change only with the layout or the setting. Afterwards, all members are
//     listed in ring.State.Draining, and no round runs until each has confirmed that it has handed
//     off the data, and durably deleted the epochs, of the partitions that exclude it. A node that
//     was down during the change therefore stops collection until it returns or is expelled.
//   - A node that enters a preference list has no epochs, so it fetches them like a new store
//     instead of appearing rolled back. Its source first installs the node's cluster state, and
//     then declines any round under an older one. A joining replica does not finish its copy without
//     them, so a partition's replicas always know its epochs.
//   - An excluded node can have data only if its disk was rolled back. Participants report only
//     committed epochs to it (see package replica), so it cannot adopt the epoch of a running round
//     and pass that data off as current. It is quarantined as soon as it learns of a round.
//
// # Expired values
//
// The proof uses no clock, and the grace period (ring.Settings.Grace) only gives operators time to
// see what was deleted. Expiry does depend on clocks, all of which may be wrong, so an expired value
// is collected only under two further conditions. The leader's clock must have shown the value as
// expired throughout a full grace period of uptime (see expiryHorizon), and the value must also have
// expired by the clock of every other replica. A new store continues the count of another member, so
// that a cluster whose nodes are replaced every day collects too.
//
// # Two-step purges
//
// A replica can miss the purge step, and the key can be written again before repair has run. That is harmless if every part
// of a dead object is dead too, which does not hold for a document that has expired as a whole: the new write can supersede
// its expiry entry, but not the fields of another actor. A round therefore only reduces such a document to tombstones,
// after a second comparison, and the next round purges those.
//
// The same holds for a linearizable key, for another reason. A read takes an absent key as chosen, although the purged
// object may never have been. A proposal with a higher ballot that derives from an older value must therefore not
// outlive it. Step 2 invalidates those in flight, and the prepare step is repeated after step 3 to find any that has
// arrived before. Every later proposal has read the object. So that it reads no value whatever its coordinator's clock
// shows, only tombstones are purged: a round reclaims an expired value, and leaves its tombstone to the next.
//
// # Disk space
//
// A tombstone must wait for a round, but the bytes of a value need not. Each node's Reclaimer finds
// the expired values in its objects and hints, and asks the replicas whether they store the same
// versions with the same expiry, and whether that has passed by their own wall clocks. If a majority
// agrees, it replaces the values by tombstones with the same dots (causal.Object.Reclaimed). There
// is no leader and no epoch, because this is an ordinary join: it spreads by repair, and a TTL
// renewal that the majority has missed wins against it. Only a majority of wrong clocks can destroy
// a live value.
//
// The exception is a value that has inherited its expiry (causal.InheritedExpiry). A renewal of the version that it has
// replaced applies to it too, but does not carry its bytes, so all replicas must agree. One that has stored such a renewal
// does not, because it either lacks the value or has renewed it. A node that is short of disk space accepts a majority all
// the same, or one failed replica would fill the disks of a cache.
//
// The store counts the bytes by which each partition has shrunk, and the Reclaimer compacts the
// ranges in which they are a large enough fraction.
//
// # Causal contexts and counters
//
// A round also proves that a live object's version vector can be pruned to the dots of its siblings,
// which keeps contexts small although every restart introduces new actor IDs. Likewise, it lets the
// replicas fold the counter entries of retired actors in a JSON document (document.Shrink). Folding
// repeats the prepare step after step 3, because a newer entry from such an actor may have arrived
// just before step 2.
//
// Every replica rewrites the values of an object that it prunes, so a plain value keeps a few obsolete actors unless it is
// small (causal.Object.IsWorthPruning). The Merkle leaves count such objects apart, so that a scan does not read them.
//
// # Keys that are in use
//
// Those tasks need equal digests, and so a key at rest. A live key that is written all the time or has a TTL is trimmed
// instead, once it has enough obsolete actors or resets, an old pin, or enough old entries in one counter (task.go). A trim is
// an ordinary round with both comparisons, but it compares only the writes before a cutoff, which lies a minute back.
//
// An actor is writing if its last sibling or a recent operation is from the cutoff or later. A pin or counter entry is old if
// it precedes the cutoff by causal.PinHorizon. The obsolete records are the old pins, the resets from before the cutoff,
// and the actors that have no sibling, recent operation or other pin. A key that hides a duplicate has none.
//
//  1. Replicas compare causal.Object.DigestBefore, which hashes the obsolete records and the version vector, without the
//     counters of the writing actors. Equal digests mean that all replicas have seen the same writes before the cutoff: an
//     actor's counters are equal, or else each replica has one of its later writes, and thus all that precede it.
//
//  2. Each replica drops the obsolete records. No actor's versions return, because every replica covers its dots and stores
//     none of them, and step 2 of the round has excluded hints and objects in flight. No duplicate is revealed, because
//     every attempt of an old pin's write precedes the cutoff, so all replicas have seen it, and none of them hides one.
//
//  3. For ten seconds, a replica also removes those records from whatever it stores for the key, because messages in flight
//     and the contexts of clients would restore them at once (storage.Tx.KeepTrimmed). The leader trims last, because a
//     replica votes against a conditional write that lacks one of its actors. Safety depends on neither.
//
//  4. The leader alone folds the old entries that share a path and an expiry, unless their actor is live or writing. Each
//     increment then counts once. Those actors have no hint, and equal counters at the second comparison, so none has a later
//     entry. Every duplicate of their increments precedes the cutoff, so the leader sees it. And the fold changes the
//     digest, so no other fold begins until all replicas have this one. Only a later round drops the folded actors.
//
//  5. A fold undoes no removal or renewal. A replica that has removed or renewed the counters first meets their fold in a
//     causal.Join, which drops the fold or gives it the renewal. The result covers the fold's dot, or has that dot with a
//     later renewal, and so wins every further merge. A reset of only some of their increments cancels those in the fold.
//
//  6. A causal context does the same to a fold as to its counters, whichever of them its client has read. If the coordinator
//     has the fold, a context that covers the counters replaces it (document.Knows). If it has the counters, the context
//     covers them too, because their actors stay until all replicas have the fold. A write that removes them then drops the
//     fold, by its context or by rule 5. A put that keeps them leaves an object whose version vector covers the fold, but a
//     join does not take that for a removal: a fold supersedes its counters, so whoever stores one has not seen the fold.
//     A context that covers only a part of a fold cancels that part, or its write is rejected; see "Exact resets" in package
//     causal. A fold of counters from below format level 11 has only one sum, which cannot be cancelled in part.
//
//  7. If every replica coordinates the key, a quiet one's writes are overwritten and evicted from the recent operations, so
//     its counter would change the digest. A trim then drops only obsolete actors, except the replicas' own, and compares
//     only those (Task.Coordinators). That suffices for rule 2: every replica covers their dots and stores none of them, and
//     no duplicate depends on them, because no replica has an operation or a pin of theirs. The trim also compares the dots
//     of folds, because rules 5 and 6 need the folded actors until all replicas have the fold. The leader learns the replicas'
//     actors in a round, so the first trim after a restart can fail. A document with old counters needs a full trim.
//
// A grace period under twice causal.PinHorizon makes counter entries old after half of it, but never pins. Nothing is
// dropped by age or size alone, and Report shows a key that cannot be trimmed.
//
// # Dropped buckets
//
// Dropping a bucket is a single edit of the cluster state. A node that has installed that state no
// longer serves, sends or accepts the bucket's data, so no round is needed and each node frees the
// space on its own. BucketPurger scans all hints and then all objects at a limited rate, deletes
// those of dropped buckets under the key lock, and finally persists the version of the drop.
//
// A node that was down purges when it learns of a drop above that version, and an interrupted purge
// starts over. A scan skips quarantined partitions, so while there are any, the version is not
// persisted and the purge runs again after their release.
//
// No data can reappear in a range that has been scanned. Every write checks the cluster state under
// the key lock, and the purge starts only after the store has passed through all key locks with the
// new state.
//
// # Tests
//
// round_test.go, handoff_race_test.go and epoch_checks_test.go check the steps of a round. trim_test.go, contexts_test.go and
// lifetimes_test.go run trims, folds and expiry on whole nodes, and lifetime_search_test.go in package write checks the
// decisions of task.go in every short schedule. Package jepsen/aging checks that nothing grows over many rollouts.
//
// The tests on whole nodes, in package gc_test, need the build tag long.
package gc
