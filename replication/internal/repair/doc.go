// Package repair restores a node's local data after a disk fault. Read repair and anti-entropy, which update replicas
// that have merely missed writes, are elsewhere: in package read and in package replication/internal/antientropy.
//
// TableRepairer rebuilds corrupt SSTables from the other replicas, Quarantiner recovers partitions
// after the disk was rolled back to an older image, and IndexBuilder rebuilds the key index.
//
// # Corrupt tables
//
// The store records every table in which a read, a compaction or a Merkle tree build has found a
// corrupt block. Until the table is repaired, local reads of the affected keys fail and the other
// replicas serve them. Tables are repaired one at a time:
//
//  1. Locate the key spans that cannot be read.
//  2. Fetch all objects in those spans from every other live replica, using package streaming.
//  3. Atomically replace each span with the merge of the fetched objects and those that are still
//     readable locally. The store verifies under its locks that the partition's layout entry has
//     not changed since the fetch began (protocol rule R3).
//
// If no other replica is up, nothing is changed; the node raises an alarm and retries. A replica
// that is quarantined, or corrupt in the same range, counts as down, because waiting for it could
// deadlock. As a result, if a write was stored only on two replicas that are both corrupt there,
// reads may miss it until anti-entropy restores it.
//
// # Rolled-back disks
//
// This is the last part of R5, safe garbage collection. A node that is restored from an old disk image may hold values
// whose tombstones the other replicas have since collected, so serving its data would resurrect them. The data cannot
// be discarded either, because it may include a write that no other node has. The node detects the rollback when its GC
// epoch for a partition is behind another member's committed epoch (see package gc). It then quarantines the partition
// (storage.Epochs.Fenced) and recovers it in four steps:
//
//  1. Move the partition's objects and hints into a quarantine set, where henge salvage can inspect
//     and restore them.
//  2. Adopt the epochs of the other primaries. This must follow step 1, because a node sends its
//     objects under its own epoch, which would make the stale ones look current.
//  3. Refill the partition from every other primary that is up and not quarantined.
//  4. Release the partition.
//
// Until then, the node counts as down for the partition: it serves no requests for it, and accepts
// no writes other than the refill. If no other primary is up, it waits and raises an alarm, because
// only an operator can decide to continue without writes that may have been acknowledged.
//
// Another primary may have been rolled back too. The node therefore adopts the epochs of all live
// primaries before it reads from any, so that a stale source detects its own rollback on the first
// request. If a primary with newer epochs comes up later, the node quarantines what it has copied
// and starts over.
//
// Each step is durable before the next begins, and the refill position is persisted along with the
// objects, so recovery resumes after a restart. The data moved is charged to the transfer budget. A
// node that is not a replica of the partition only quarantines whatever hints and objects it still
// has for it, and adopts the epochs of any member.
//
// # Key index
//
// The key index speeds up bucket listings. It must be rebuilt after the store was used by a release
// without one, and after its own tables were found corrupt. IndexBuilder checks it at startup and
// once a minute. While the index is incomplete, listings scan all objects.
//
// The tests on whole nodes, in package repair_test, need the build tag long.
package repair
