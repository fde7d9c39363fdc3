// Package streaming reads a partition's objects or digests from a replica, one page at a time. It is
// the transfer layer shared by anti-entropy, rebalancing, table repair and quarantine refills.
//
//	Client ── range, cursor, digests only? ──▶ Source
//	       ◀─ rows, more ─────────────────────
//	       ── keys whose digests differ ─────▶
//	       ◀─ objects ────────────────────────
//
// A Source responds only if its node serves the partition and the layout entry has not changed
// since the requester's cluster state, which it checks both before and after reading (protocol rule R3). If the
// requester will rely on the Source having the data, the Source fsyncs first (protocol rule R2). A Client checks
// that each page advances past the previous one, so that a faulty replica cannot keep it looping.
//
// Compare merges the digest streams of several replicas. A Filler copies a whole partition from the
// other replicas, in batches that the store ingests as sstables, and resumes after a restart.
//
// # Wire formats
//
// Requests are on the left and responses on the right. n| denotes a uvarint length prefix, and a key
// is encoded as n|bucket n|key. The cursor is the last key received, or an empty key at first.
//
//	FormatRange
//	┌───────────┬───────────┬──────────┬────────┐   ┌────────────┬──────┬─ rows ─────────┐
//	│ partition │ first 8 B │ last 8 B │ cursor │   │ unreadable │ more │ key │ n|object │ …
//	└───────────┴───────────┴──────────┴────────┘   └────────────┴──────┴────────────────┘
//
//	FormatDigests
//	┌───┬───────────┬────────────────┬────────┐     ┌──────┬─ rows ────────────┐
//	│ 2 │ partition │ segments 128 B │ cursor │     │ more │ key │ digest 16 B │ …
//	└───┴───────────┴────────────────┴────────┘     └──────┴───────────────────┘
//
//	FormatObjects
//	┌───┬───────────┬─────┐                         ┌──────────┐
//	│ 3 │ partition │ key │ …                       │ n|object │ … for a prefix of the keys
//	└───┴───────────┴─────┘                         └──────────┘
//
// FormatFull encodes only rows, as key, digest and n|object, for the messages of package rebalance.
//
// The partition is a uvarint, and segments is a bitmap. The format number, unreadable and more are
// one byte each. A page has at most 512 rows, and at most 256 KiB of objects unless it consists of a
// single larger object. In package rebalance, a requester can ask for up to 16 times as much.
package streaming
