// Package changefeed implements change feeds, which notify consumers of the keys that change in a bucket.
//
// If a bucket has its change log enabled, every node logs the versions that it stores (see package storage). The node
// that serves a consumer merges the logs of all members:
//
//	n1's log  ──a──────b───────▶ │           read         ┌──────────┐
//	n2's log  ──a──c───────────▶ ├──▶ keys ──────────────▶│ consumer │ a, c, b and a cursor
//	n3's log  ─────────b───c───▶ │    with the bucket's R └──────────┘
//
// An acknowledged write is in the logs of at least W nodes, and the first of them to be read triggers its event. Logs
// contain no values: the event is built by reading the key, so it reflects that write or a later one. Records of
// versions that the consumer has already seen are skipped.
//
// # Change feed
//
// Claim: once writes and faults have ended, every consumer reaches the end of the feed, and one that applies the events in
// order has the bucket's current state. It may receive a reset on the way, after which the feed lists all keys again. While
// the members stay the same and their logs are complete, the feed finds every change, because it reads every member's log,
// and "The last event" shows that no stale event follows. The rules cover the cases in which a log is gone, lacks a record
// or misleads:
//
//  1. Removed members. A removed member's log is gone, but the writes that a consumer had not yet read there survive on
//     the nodes to which a rebalance has copied them. Those nodes log them under the original write time
//     (storage.Tx.Copied), so the feed reads the other logs again from the removed member's position, for such records
//     only. It also discards its buffered pages, which lack them. The time of such a record includes the maximum clock
//     skew, so that it follows every cursor from before the write, even one that does not list the member.
//
//  2. Collected deletes and late records. A rebalance does not copy a key whose tombstone has been collected, so new
//     replicas have no record of the delete. And a write that reached its replicas only after an outage has copies that
//     are dated before the feeds that started meanwhile. Each store therefore counts the removed members and added
//     replicas, and reports its log as truncated before a position if a majority of the replicas may be new since then.
//     A feed that is behind resets. That position follows from the watermark, whose proof is in
//     storage/changelog_watermark.go.
//
//  3. Reclaimed values. An expired value whose space was reclaimed keeps the identity of its last TTL renewal, in the
//     log and in the feed. Otherwise a consumer could miss that renewal.
//
//  4. Discarded values. When a linearizable bucket discards a proposal, or a pin hides a sibling, the key is sent
//     again, so that no consumer keeps a value that has lost.
//
//  5. Order. A key's events are ordered by the timestamps of their versions, which log records keep after garbage
//     collection. A GC epoch is later than the versions that it collects, and new versions are later than the epoch.
//     Otherwise a key that is written again could seem older than its delete.
//
//  6. Clocks. A position that is ahead of a member's clock would skip that member's next writes. A new feed therefore
//     starts no later than each member's own clock, and estimates the clock of a silent member only if a majority of
//     every partition has responded. A resumed feed resets if a position is ahead of its member's clock. A new member's
//     log is read from a time that is estimated from the other members' clocks, so a layout change that adds a member
//     whose clock is too far behind gives all logs new numbers, which resets every feed.
//
//  7. Unconfirmed writes. An event can have a write that no majority stores, for example on the smaller side of a
//     network partition. If that write is lost with its node, the key's remaining versions look older to the consumer,
//     which would keep the lost value. A backup's feed therefore waits until it can read a changed key from a majority.
//     Other feeds deliver the event and set a flag in their cursor, which makes the next removal of a member reset
//     them. A feed that stays open clears the flag once a majority of the primaries has each of those writes, or a
//     later one that supersedes it, because they are then as safe as any acknowledged write.
//
// # The last event
//
// An event can be stale, because it comes from a shared buffer or cache, or from a node that was cut off. Two rules ensure
// that it is not the last of its key:
//
//  1. Every source of an event logs the key again when it gets a later state. A fallback never gets one, so the replicas
//     log the key when they are handed a hint that is older than their own copy (storage.Tx.HandedOff).
//
//  2. A consumer gets an event only if its read began after every record of that key which the consumer has passed, or if
//     it includes the consumer's last event of that key and was read no earlier. Otherwise the key is read again
//     (Consumer.canUse).
//
// Suppose that a key's last event lacks a version. Then so did all its sources, which by the first rule have logged a record
// after its read began. By the second rule, the consumer has not passed that record. Its event therefore follows, and is no
// duplicate, because it has that version. If the source is removed first, rule 1 or rule 7 above applies.
//
// The replicas' records follow the reads of a near cache in the same way, so a feed without values repeats the event for a
// replica that has caught up late (endsStaleReads).
//
// # Positions and cursors
//
// A position is the timestamp up to which one member's log has been read, by that member's clock, so clocks need not
// agree. A cursor has the positions of all members, including those that are down, so any node can resume it. log is
// the log number, and delta is a position's offset from the lowest one; both are uvarints:
//
//	┌─────┬───────┬────────────┬───────────┬─────┬───────────┬───┬──────────────────────┬─────────────────┐
//	│ v=1 │ flags │ cluster 4B │ bucket 4B │ log │ lowest 8B │ n │ n x (node 8B, delta) │ scan cursor ... │
//	└─────┴───────┴────────────┴───────────┴─────┴───────────┴───┴──────────────────────┴─────────────────┘
//
// Records can share a timestamp, so a position between two of them includes a recordMark. It is encoded as an additional
// entry for the same node, before the real one and with the mark in place of delta.
//
// A cluster with more than maxExactMembers members issues compact cursors (v=2). They round each position down to one
// of at most eight timestamps, and identify the members by their rank in the order of node IDs. The list of nodes is
// replaced by:
//
//	┌───────────────────────┬───┬──────────────────────────────────┬──────────────────────────────┐
//	│ hash of member IDs 8B │ k │ k x delta to the previous stamp  │ n x timestamp index (3 bits) │
//	└───────────────────────┴───┴──────────────────────────────────┴──────────────────────────────┘
//
// A feed that starts now backdates its positions by the maximum clock skew, which may put them before the start of a
// recently enabled log. It therefore first moves each position up to the time from which that log is complete,
// or back to the member's own clock. If too few members respond, the feed resets when the others return.
//
// Delivery is at least once. The state for deduplication is not part of the cursor, so a resumed feed may repeat recent
// changes when it finds them in another replica's log.
//
// # Renewals
//
// The logs include TTL renewals, which a feed reads by default (includesRenewals). A renewal keeps the value's dot, so such
// feeds also deduplicate by causal.Revision, which covers the expiry. Rather than miss a renewal, they reset, that is, list
// all keys again: a flag marks their cursors, and each member rejects a position from before it began to log renewals.
//
// # Expiry events
//
// A bucket can have a second log on each node, whose records are dated shortly after the expiry of their keys
// (storage/expiry_log.go), so that each becomes readable when it is due. A feed of expiry events reads those logs in
// place of the change logs, with the same positions and resets, but never lists keys. It reports a key that has lost
// its last value by expiry, and no key that was renewed or removed in time. After a reset it continues with the records
// that the logs still have (expiry_gap.go).
//
//  1. Every expiry has a record. A replica that stores an object whose values all expire writes the record in the same
//     batch, dated no earlier than the write. That includes the objects that a rebalance copies, however old they are,
//     because a long TTL could otherwise outlive the replicas that had its records. The record of a copy that has already
//     expired is backdated like that of a change, and a late record resets feeds in the same way. Hints get no record.
//
//  2. A key has one future record. A write that changes the expiry deletes the previous record unless that is already
//     due, which bounds the log (law 7).
//
//  3. A majority decides, because the record's replica may have missed a renewal. The feed reads a majority of the
//     primaries for each record, never from a cache, and retries if that fails (readExpiry). It skips the record if a
//     value has outlived the record's expiry, because that value has a record of its own, or if the key was removed in
//     time. Without a removal record, only the timestamp of a delete can show the latter.
//
//  4. Early records. If a record's expiry has not passed by the cluster time, its member's clock is ahead, and the feed
//     waits. mustAwaitExpiry has the exception for a clock that is far ahead.
//
//  5. Removal records. A delete, or an edit that empties a document, records in its tombstone whether it has found the
//     key live or expired, and later removals carry that over (storage/causal/removal.go). Such a delete reads a
//     majority first even if it has a causal context, unless it holds leases or its W is below a majority.
//
//     If the key was live, the feed skips the records of that version and of earlier ones, and values that had already
//     expired get no new record. Otherwise a checkout would report the expired fields of its cart, and a stale replica
//     would report an expiry that was renewed. A value that the removal has not seen keeps its event if it is newer, or
//     if it survives as a sibling that expires later.
//
//     If the key had expired, the tombstone keeps that expiry, so that the event survives a rebalance and a slow clock.
//
// # Sharing between consumers
//
// A node keeps no state for disconnected consumers. For each bucket that has consumers, one goroutine per member tails
// that member's log, reads the changed keys, and buffers the resulting pages for all consumers. A consumer that is
// behind the buffer reads the logs itself until it has caught up. A write wakes only the tailers of its own bucket
// (storage/changelog_wakeup.go), and the others advance their positions once in each long poll.
//
// Shared pages omit large values. Each consumer reads those separately, within the node's memory budget, as a get does.
//
// # Limits
//
// With R = 1, a feed trusts one replica while a majority seems up, so it can deliver a state that is then lost with that
// replica, or that only its log would have corrected. Each join is checked against the maximum
// clock skew alone, so if all members are replaced repeatedly by nodes whose clocks are each a little further behind, a
// consumer that is away meanwhile can miss writes.
//
// The members inherit the watermark of a leaving member in the background. If none of them reaches it between its last late
// record and its removal, and the same happens to the other replicas that have such a record, a consumer that is behind can
// miss the change. So can a consumer that started while a network partition hid a write, if the replicas that missed the
// write are replaced, and all the new ones restart before its hint is delivered (storage.Tx.HandedOff).
//
// A key that was deleted in time can get an expiry event if its delete has no removal record or did not see the key's
// latest write, or if the tombstone was collected before the feed read a stale replica's record. A key can expire
// without an event if every replica loses its record to a corrupt block. docs/limits.md describes these cases for
// users.
//
// # Tests
//
// TestSearch_Feeds in jepsen/lab is the exhaustive search of this protocol. It enumerates faults, layout changes and
// histories of keys on whole nodes, and checks the claim for consumers, backups and near caches that start at every step.
//
// model_test.go checks the claim against a model, with resumed cursors and replaced nodes, and feed_test.go has the
// ordinary cases. network_partition_test.go, clock_skew_test.go, linearizable_test.go and renewal_test.go test the
// rules on whole nodes, and expiry_test.go the expiry events.
//
// The tests on whole nodes, in package changefeed_test, need the build tag long.
package changefeed
