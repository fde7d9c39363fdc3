// Package rebalance moves partitions between nodes during a layout change, while the cluster keeps
// serving requests. Every node transfers its own data, and one member, the driver, advances the
// partitions through their phases by proposing edits to the cluster state.
//
// # Phases
//
// Rule R4 moves a partition in phases, each decided by consensus:
//
//	phase    reads use   puts need W in   ends when
//	wait     old set     old set          the new replicas respond and have capacity for a copy
//	copy     old set     both sets        they have merged the data of the old replicas
//	switch   new set     both sets        the old replicas have installed this phase
//	drop     new set     new set          the former replicas have deleted their objects
//
// "The old replicas" means every old replica that is up, and at least a majority of the old set.
// That majority is what makes the copy complete. A source installs the copy phase before it reads,
// and from then on rejects writes from coordinators with an older cluster state (protocol rule R3). So a write
// that was acknowledged by a majority either reached one of the sources before it was read, or
// needed W acks from the new set as well.
//
// # Copying a partition
//
// In the copy phase, a joining replica fetches all objects from the nearest source, and ingests them as sstables (see
// storage.Store.Merge). It then sends its Merkle leaves to each further source, receives the digests in the leaves that
// differ, and fetches the objects that differ. From each source it finally imports the promises to conditional writes
// (package ballot). Its progress survives a restart. If the replica set shrinks, the remaining replicas do the same,
// but compare leaves with every source.
//
// Before it copies a partition, a node withdraws its votes for the linearizable keys in it (votes.go; package ballot has
// the reason). A joining replica has hardly any. After a replica set has shrunk, however, each remaining replica has
// read the partition once and rewritten those keys, and the next get of each key makes a proposal.
//
// Claim: the joining replica ends with everything that its sources had, and with every write that it has received
// meanwhile. Each of the two shortcuts has a rule for that:
//
//  1. An ingested sstable hides the earlier writes of its keys instead of merging with them. Only keys that are absent
//     locally are therefore ingested, and the others are merged by ordinary writes. storage/ingest.go keeps writers
//     away from the ingested keys meanwhile, and checks the cluster state and the GC epoch under a key lock (protocol
//     rules R3 and R5).
//
//  2. When two nodes compare their data, in the copy phase or in the drop phase, a segment is skipped only if both have
//     the same Merkle leaf for it. If a node has no leaves to offer, every key is compared. Otherwise a write that the
//     first source had missed could be lost.
//
// A node that still has objects of a partition that it no longer replicates, called leftovers, compares them with all
// current replicas, by leaves and then by digests, and pushes the objects that they lack. The replicas fsync before
// they respond (protocol rule R2), and only then is the range deleted. No write can arrive in the range in the
// meantime, because the node no longer accepts writes for it.
//
//	joining ── page(cursor, leaves?) ──▶ old       former  ── lack(digests) ──▶ current
//	replica ◀─ rows, more ────────────── replica   replica ◀─ missing rows ──── replica
//	        ── fetch(keys) ────────────▶                   ── object ─────────▶
//	        ◀─ objects ─────────────────                   ◀─ ack ─────────────
//
// The driver bases each phase change on the members' Reports, which they send after an fsync, and after the read leases
// that they have granted under earlier phases have expired (see package lease). Status displays use quick reports
// instead, which do not block and guarantee nothing.
//
// Package streaming reads, validates and bounds the pages, and persists the progress of a copy. All
// reads and transfers are charged to the background budget.
//
// # Wire format
//
// A message consists of a CRC-32C of the remainder, a JSON header, and rows. n| denotes a uvarint
// length prefix:
//
//	┌─────────┬────────┬─ rows ────────────────────────────────────┐
//	│ CRC 4 B │ n|JSON │ n|bucket │ n|key │ digest 16 B │ n|object │ …
//	└─────────┴────────┴───────────────────────────────────────────┘
//
// # Tests
//
// driver_test.go tests the changes of phase, and transfer_test.go the copying and dropping of partitions.
// layout_change_test.go of package write tests the requests that run meanwhile, and ingest_test.go of package storage
// tests ingestion. search_test.go checks rule R4 in every short schedule of puts, ballots, hints and leases.
package rebalance
