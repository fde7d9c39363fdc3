package storage

import (
	"context"

	"github.com/cockroachdb/pebble/v2"
)

// commitLocker is implemented by a simulated file system whose WAL can block in virtual time.
//
// Pebble holds its commit mutex while it rotates the WAL, and so while it waits for the disk. Under testing/synctest,
// time stands still while a goroutine waits for a mutex, so the disk would never respond. Such a file system therefore
// supplies a lock of its own, for which callers wait instead.
type commitLocker interface {
	LockCommits() (unlock func())
}

// pebbleDB is a pebble.DB that holds the lock of a commitLocker in the calls that take Pebble's commit mutex. It
// overrides only those that an open store uses.
type pebbleDB struct {
	*pebble.DB
	locker commitLocker // nil outside simulations
}

func (d *pebbleDB) lockCommits() (unlock func()) {
	if d.locker == nil {
		return func() {}
	}
	return d.locker.LockCommits()
}

// Apply is pebble.DB.Apply. Like Pebble, it holds no lock while it waits for the fsync.
func (d *pebbleDB) Apply(b *pebble.Batch, opts *pebble.WriteOptions) error {
	if d.locker == nil {
		return d.DB.Apply(b, opts)
	}
	if err := d.applyWithoutWaiting(b, opts); err != nil || !opts.Sync {
		return err
	}
	return b.SyncWait()
}

func (d *pebbleDB) applyWithoutWaiting(b *pebble.Batch, opts *pebble.WriteOptions) error {
	defer d.lockCommits()()
	if opts.Sync {
		return d.ApplyNoSyncWait(b, opts)
	}
	return d.DB.Apply(b, opts)
}

// AsyncFlush is pebble.DB.AsyncFlush.
func (d *pebbleDB) AsyncFlush() (<-chan struct{}, error) {
	defer d.lockCommits()()
	return d.DB.AsyncFlush()
}

// Compact is pebble.DB.Compact.
func (d *pebbleDB) Compact(ctx context.Context, start, end []byte, parallelize bool) error {
	defer d.lockCommits()()
	return d.DB.Compact(ctx, start, end, parallelize)
}

// Excise is pebble.DB.Excise.
func (d *pebbleDB) Excise(ctx context.Context, span pebble.KeyRange) error {
	defer d.lockCommits()()
	return d.DB.Excise(ctx, span)
}

// IngestWithStats is pebble.DB.IngestWithStats.
func (d *pebbleDB) IngestWithStats(ctx context.Context, paths []string) (pebble.IngestOperationStats, error) {
	defer d.lockCommits()()
	return d.DB.IngestWithStats(ctx, paths)
}

// IngestAndExcise is pebble.DB.IngestAndExcise.
func (d *pebbleDB) IngestAndExcise(
	ctx context.Context, paths []string, shared []pebble.SharedSSTMeta, external []pebble.ExternalFile, span pebble.KeyRange,
) (pebble.IngestOperationStats, error) {
	defer d.lockCommits()()
	return d.DB.IngestAndExcise(ctx, paths, shared, external, span)
}
