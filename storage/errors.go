package storage

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/internal/disk"
)

// Errors returned by a Store. Match them with errors.Is.
var (
	// ErrClosed is returned by every method after Close.
	ErrClosed = errors.New("store is closed")
	// ErrFailed indicates a fatal disk error. The store rejects all reads and writes until it is reopened. A write that
	// returns ErrFailed may or may not be durable.
	ErrFailed = disk.ErrFailed
	// ErrFull indicates that a write was rejected because disk space is low, or because compactions are failing and L0
	// has too many sublevels. Nothing was written.
	ErrFull = errors.New("disk cannot accept more writes")
	// ErrCorrupt indicates that the disk returned something other than what was written. Corruption is never reported
	// as a missing key.
	ErrCorrupt = errors.New("corrupt block")
	// ErrNewer indicates that an object was written by a newer version of Henge. The object is intact, and that version
	// can read it.
	ErrNewer = causal.ErrNewer
	// ErrLocked is returned by Open if another store has the directory open.
	ErrLocked = disk.ErrLocked
	// ErrFormat is returned by Open if this version cannot read the directory's format.
	ErrFormat = disk.ErrFormat
	// ErrCluster indicates that the store is bound to a different cluster.
	ErrCluster = errors.New("store belongs to another cluster")
	// ErrNoClusterState indicates that the cluster state that an operation needs is not installed.
	ErrNoClusterState = errors.New("cluster state is not installed")
	// ErrNotHeld indicates that this node cannot create versions of the key, because it is not a serving replica of the
	// key's partition.
	ErrNotHeld = errors.New("this node does not serve the partition")
	// ErrEpoch rejects an object that was read before the partition's latest tombstone GC round began, because storing
	// it could resurrect data that the round deleted. The sender must read the object again.
	ErrEpoch = errors.New("object was read before the latest GC round and must be read again")
	// ErrExcluded rejects new data on a node that is not in the partition's preference list, because garbage collection
	// would not find it there.
	ErrExcluded = errors.New("this node cannot store the key: with limit_fallbacks=on, only its replicas and their first fallbacks can")
	// ErrNoEpochs rejects a write to a partition for which the store has not yet learned the latest tombstone GC round
	// from a cluster member. Until then it cannot tell whether the write would resurrect deleted data.
	ErrNoEpochs = errors.New("the partition's GC epochs are not known yet")
	// ErrQuarantined indicates that the partition is out of service until it is rebuilt from other replicas, because
	// the store was rolled back, for example to an old disk image.
	ErrQuarantined = errors.New("partition is quarantined: this node's copy was rolled back and is being rebuilt from other replicas")
	// ErrStalled indicates that the store cannot accept writes until a slow fsync completes, or that a read has been
	// abandoned (see WithReadInterrupt).
	ErrStalled = errors.New("disk is stalled")
	// ErrIndexing indicates that the key index is still being built.
	ErrIndexing = errors.New("key index is still being built")
	// ErrHeld is returned by Partitions.Drop if this node is still a replica of the partition.
	ErrHeld = errors.New("this node is still a replica of the partition")
	// ErrBadKey indicates that a bucket name or key is empty or too long.
	ErrBadKey = errors.New("bad key")
)

func isCorruption(err error) bool { return pebble.IsCorruptionError(err) }
