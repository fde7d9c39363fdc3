package sim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/replication"
)

// wipeDisk replaces the disk of a stopped node with an empty one, so that the node restarts with a new store.
func (n *Node) wipeDisk() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil {
		return fmt.Errorf("cannot wipe the disk of %s while it is running", n.name)
	}
	n.disk, n.wiped = newMemDisk(), true
	return nil
}

// copyDisk saves a snapshot of the node's disk for restoreDisk. The snapshot includes unsynced data, as if the process
// had been killed.
func (n *Node) copyDisk() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.diskCopy = n.crashCloneLocked(100)
	return nil
}

// crashCloneLocked returns a copy of the disk in which each unsynced block survives with a probability of keptPercent.
func (n *Node) crashCloneLocked(keptPercent int) *memDisk {
	copied, err := n.disk.crashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keptPercent, RNG: rand.New(rand.NewPCG(n.id, n.starts))})
	if err != nil {
		n.lab.recordAsyncError(fmt.Errorf("copy disk of %s: %w", n.name, err))
	}
	return copied
}

// restoreDisk rolls the disk of a stopped node back to the snapshot saved by copyDisk.
func (n *Node) restoreDisk() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.proc != nil:
		return fmt.Errorf("cannot restore the disk of %s while it is running", n.name)
	case n.diskCopy == nil:
		return fmt.Errorf("cannot restore the disk of %s: no copy was saved", n.name)
	}
	n.disk, n.diskCopy, n.rolledBack = n.diskCopy, nil, true
	return nil
}

// fillDisk sets the usage that the disk reports. At 100 percent, the WAL writes of the running process fail with ENOSPC.
func (n *Node) fillDisk(percent int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.usedPercent.Store(int64(percent))
	n.disk.setFull(percent >= 100 && n.proc != nil)
}

// GetDiskUsage implements vfs.FS. It reports the usage that FaultFull has set, whatever the files hold.
func (f *ingestionFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	total := f.node.lab.opts.DiskBytes
	if total == 0 {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}

	used := total * uint64(f.node.usedPercent.Load()) / 100
	return vfs.DiskUsage{TotalBytes: total, UsedBytes: used, AvailBytes: total - used}, nil
}

// isImpaired reports whether the node is exempt from the availability guarantee. That is the case if its disk was
// rolled back, which makes it unavailable until its partitions are rebuilt, if it was expelled, or if its clock is
// skewed so far that it rejects writes.
func (n *Node) isImpaired() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rolledBack || n.lost || n.clockOffset.Abs() > replication.DefaultMaxSkew
}

// memDisk wraps Pebble's crashable in-memory file system to make WAL syncs cheap. MemFS copies the whole file on every
// sync, and every put syncs the WAL. memDisk therefore buffers unsynced WAL writes, and defers the real sync until the
// file is closed or a crash is simulated.
type memDisk struct {
	*vfs.MemFS
	*walFaults
	mu   sync.Mutex // guards wals and the fields of each memWAL
	wals map[*memWAL]struct{}

	cpu atomic.Pointer[resource] // is charged for WAL writes; nil if work is free
}

func newMemDisk() *memDisk { return wrapMemFS(vfs.NewCrashableMem()) }

func wrapMemFS(fs *vfs.MemFS) *memDisk {
	return &memDisk{MemFS: fs, walFaults: newWALFaults(), wals: make(map[*memWAL]struct{})}
}

// Link implements vfs.FS. It excludes crashClone, with which MemFS.Link can deadlock because it takes a read lock twice.
func (d *memDisk) Link(oldname, newname string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.MemFS.Link(oldname, newname)
}

// Lock implements vfs.FS. It excludes crashClone for the same reason as Link.
func (d *memDisk) Lock(name string) (io.Closer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.MemFS.Lock(name)
}

// crashClone returns the disk as it would be after a crash at this moment.
func (d *memDisk) crashClone(cfg vfs.CrashCloneCfg) (crashed *memDisk, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for wal := range d.wals {
		err = errors.Join(err, wal.materializeLocked())
	}
	return wrapMemFS(d.CrashClone(cfg)), err
}

// Create implements vfs.FS.
func (d *memDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.MemFS.Create(name, category)
	return d.wrapIfWAL(name, f), err
}

// ReuseForWrite implements vfs.FS. Pebble uses it to recycle WAL files. It excludes crashClone for the same reason as Link.
func (d *memDisk) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	d.mu.Lock()
	f, err := d.MemFS.ReuseForWrite(oldname, newname, category)
	d.mu.Unlock()
	return d.wrapIfWAL(newname, f), err
}

// wrapIfWAL returns a memWAL for a WAL file, and any other file unchanged.
func (d *memDisk) wrapIfWAL(name string, f vfs.File) vfs.File {
	if f == nil || !strings.HasSuffix(name, ".log") {
		return f
	}
	wal := &memWAL{File: f, disk: d}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wals[wal] = struct{}{}
	return wal
}

// memWAL is an open WAL file on a memDisk.
type memWAL struct {
	vfs.File
	disk         *memDisk
	buffered     []func() (int, error) // writes since the last Sync
	syncDeferred bool                  // all data in the underlying File counts as durable, but its expensive Sync has not been called yet
}

// Write buffers p until the next Sync.
func (wal *memWAL) Write(p []byte) (int, error) {
	if err := wal.disk.checkSpace(); err != nil {
		return 0, err
	}

	wal.disk.cpu.Load().reserve(1, len(p))
	p = bytes.Clone(p)
	wal.bufferWrite(func() (int, error) { return wal.File.Write(p) })
	return len(p), nil
}

// WriteAt buffers p until the next Sync.
func (wal *memWAL) WriteAt(p []byte, off int64) (int, error) {
	p = bytes.Clone(p)
	wal.bufferWrite(func() (int, error) { return wal.File.WriteAt(p, off) })
	return len(p), nil
}

func (wal *memWAL) bufferWrite(write func() (int, error)) {
	wal.disk.mu.Lock()
	defer wal.disk.mu.Unlock()
	wal.buffered = append(wal.buffered, write)
}

// Sync makes all previous writes durable.
func (wal *memWAL) Sync() error {
	wal.disk.delaySync()

	wal.disk.mu.Lock()
	defer wal.disk.mu.Unlock()
	wal.syncDeferred = true
	return wal.flushLocked()
}

// SyncData is equivalent to Sync.
func (wal *memWAL) SyncData() error { return wal.Sync() }

// Close closes the file. Unsynced writes remain unsynced.
func (wal *memWAL) Close() error {
	wal.disk.mu.Lock()
	defer wal.disk.mu.Unlock()
	delete(wal.disk.wals, wal)
	return errors.Join(wal.materializeLocked(), wal.File.Close())
}

// materializeLocked brings the MemFS file under this WAL to the state that it would have without memDisk's buffering:
// it performs the deferred sync, and then applies the buffered unsynced writes.
func (wal *memWAL) materializeLocked() (err error) {
	if wal.syncDeferred {
		wal.syncDeferred, err = false, wal.File.Sync()
	}
	return errors.Join(err, wal.flushLocked())
}

// flushLocked applies the buffered writes to the underlying file.
func (wal *memWAL) flushLocked() (err error) {
	for _, write := range wal.buffered {
		_, writeErr := write()
		err = errors.Join(err, writeErr)
	}
	wal.buffered = nil
	return err
}
