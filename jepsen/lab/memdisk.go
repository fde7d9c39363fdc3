package lab

import (
	"bytes"
	"errors"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// memDisk is Pebble's file system in memory, with cheap syncs of logs. A sync there copies the whole file, and each
// put syncs a log. So a log holds its writes back until they are synced. The file is copied only before a crash.
type memDisk struct {
	*vfs.MemFS
	mu   sync.Mutex // guards logs, and the fields of each
	logs map[*memLog]struct{}
}

func newDisk() *memDisk { return diskOf(vfs.NewCrashableMem()) }

func diskOf(fs *vfs.MemFS) *memDisk { return &memDisk{MemFS: fs, logs: make(map[*memLog]struct{})} }

// crash returns the disk that a crash would leave now.
func (d *memDisk) crash(cfg vfs.CrashCloneCfg) (crashed *memDisk, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for l := range d.logs {
		err = errors.Join(err, l.settle())
	}
	return diskOf(d.CrashClone(cfg)), err
}

// Create makes a file for writing.
func (d *memDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.MemFS.Create(name, category)
	return d.opened(name, f), err
}

// ReuseForWrite makes a new log of an old one.
func (d *memDisk) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.MemFS.ReuseForWrite(oldname, newname, category)
	return d.opened(newname, f), err
}

// opened returns a memLog for the file of a log, and other files as they are.
func (d *memDisk) opened(name string, f vfs.File) vfs.File {
	if f == nil || !strings.HasSuffix(name, ".log") {
		return f
	}
	l := &memLog{File: f, disk: d}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logs[l] = struct{}{}
	return l
}

// memLog is the open file of a log.
type memLog struct {
	vfs.File
	disk   *memDisk
	held   []func() (int, error) // the writes since the last sync
	synced bool                  // all bytes in the file count as synced, but the file does not know it yet
}

// Write holds p back.
func (l *memLog) Write(p []byte) (int, error) {
	p = bytes.Clone(p)
	l.hold(func() (int, error) { return l.File.Write(p) })
	return len(p), nil
}

// WriteAt holds p back.
func (l *memLog) WriteAt(p []byte, off int64) (int, error) {
	p = bytes.Clone(p)
	l.hold(func() (int, error) { return l.File.WriteAt(p, off) })
	return len(p), nil
}

func (l *memLog) hold(write func() (int, error)) {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	l.held = append(l.held, write)
}

// Sync makes all writes so far durable.
func (l *memLog) Sync() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	l.synced = true
	return l.release()
}

// SyncData is Sync.
func (l *memLog) SyncData() error { return l.Sync() }

// Close closes the file, and syncs nothing more.
func (l *memLog) Close() error {
	l.disk.mu.Lock()
	defer l.disk.mu.Unlock()
	delete(l.disk.logs, l)
	return errors.Join(l.settle(), l.File.Close())
}

// settle leaves the file as if no write had been held back.
func (l *memLog) settle() (err error) {
	if l.synced {
		l.synced, err = false, l.File.Sync()
	}
	return errors.Join(err, l.release())
}

// release makes the writes that were held back.
func (l *memLog) release() (err error) {
	for _, write := range l.held {
		_, failed := write()
		err = errors.Join(err, failed)
	}
	l.held = nil
	return err
}
