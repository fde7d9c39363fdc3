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
// From format level 3, a cluster with more than maxExactMembers members issues compact cursors (v=2). They round each
// position down to one of at most eight timestamps, and identify the members by their rank in the order of node IDs.
// The list of nodes is replaced by:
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
// # Layout changes
//
// A new member's log is read from a time before the first write to it. That time is estimated from the other members'
// clocks, so a layout change that adds a member whose clock is too far behind gives all logs new numbers.
//
// When a member is removed, the unread writes in its log may survive as copies on other nodes, which log them under the
// original write time (storage.Tx.Copied). The other logs are therefore read again, for copies only, from the removed
// member's position.
//
// A key that was garbage collected has no copies. Once a majority of the replicas may be new, the stores therefore
// report their logs as truncated, and a feed that is behind resets.
//
// An event can have a write that no majority stores, for example on the smaller side of a network partition. If the
// write is lost with its node, the key's remaining versions look older to the consumer. A flag in the cursor records
// such an event, and makes the next removal of a member reset the feed.
//
// # Renewals
//
// From format level 3 the logs include TTL renewals, which only consumers that opt in read. A renewal keeps the value's
// dot, so these feeds also deduplicate by causal.Revision, which covers the expiry. Rather than miss a renewal, they
// reset, that is, list all keys again: a flag marks their cursors, and each member rejects a position from before it
// began to log renewals.
//
// # Expiry events
//
// From format level 7, a bucket can have a second log on each node, whose records are dated at the expiry of their
// keys. A feed of expiry events reads those logs in place of the change logs, with the same positions and resets, but
// never lists keys. It sends an event only if the expiry has passed by the cluster time, and a majority of the key's
// primaries has no value that outlived it (see readExpiry).
//
// # Sharing between consumers
//
// A node keeps no state for disconnected consumers. For each bucket that has consumers, one goroutine per member tails
// that member's log, reads the changed keys, and buffers the resulting pages for all consumers. A consumer that is
// behind the buffer reads the logs itself until it has caught up.
//
// Shared pages omit large values. Each consumer reads those separately, within the node's memory budget, as a get does.
package changefeed
