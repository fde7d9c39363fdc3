package sim

import (
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/storage"
)

// removedMarker is the file with which a removed node makes its next start set its store aside.
const removedMarker = dataDir + "/REMOVED"

// InterruptStartOver simulates a start that ends in a power failure, if the node is down and about to start over with an
// empty store. The power fails after the given number of writes to the file system, and kept is as for PowerOff.
func (n *Node) InterruptStartOver(writes, kept int) error {
	n.mu.Lock()
	disk := n.disk
	_, err := disk.Stat(removedMarker)
	isDue := err == nil && n.proc == nil && !n.isStarting
	n.isStarting = n.isStarting || isDue
	n.mu.Unlock()
	if !isDue {
		return nil
	}

	// The store goes on to use the old disk, which the node no longer has.
	var count atomic.Int64
	cutPower := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && count.Add(1) == int64(writes)+1 {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.disk = n.crashCloneLocked(kept)
			n.lab.Sometimes.Saw("a node lost power while it started over")
		}
		return nil
	})
	store, err := storage.Open(dataDir, storage.Options{FS: errorfs.Wrap(disk, cutPower), CacheBytes: 1 << 20})
	if err == nil {
		err = store.Close()
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.isStarting = false
	if err != nil {
		return fmt.Errorf("start %s over: %w", n.name, err)
	}
	return nil
}
