package sim

import (
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// slowReadDisks is the set of disks whose delay also applies to sstable reads. Generated plans never slow reads down,
// because virtual time cannot advance while a read sleeps under one of Pebble's mutexes.
var slowReadDisks sync.Map

// SlowDiskAndReads is like SlowDisk, but also delays every sstable read.
func (n *Node) SlowDiskAndReads(delay time.Duration) {
	if n.SlowDisk(delay); delay > 0 {
		slowReadDisks.Store(n.disk, true)
	} else {
		slowReadDisks.Delete(n.disk)
	}
}

// Open implements vfs.FS.
func (d *memDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.MemFS.Open(name, opts...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return delayedTable{f, d}, nil
}

type delayedTable struct {
	vfs.File
	disk *memDisk
}

// ReadAt implements vfs.File.
func (f delayedTable) ReadAt(p []byte, off int64) (int, error) {
	if _, slow := slowReadDisks.Load(f.disk); slow {
		time.Sleep(f.disk.currentSyncDelay())
	}
	return f.File.ReadAt(p, off)
}
