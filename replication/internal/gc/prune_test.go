package gc

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/storage/causal"
)

// walCounter counts the bytes that a store writes to its WAL. Flushes and compactions only multiply those.
type walCounter struct {
	vfs.FS
	bytes *atomic.Int64
}

type countedFile struct {
	vfs.File
	bytes *atomic.Int64
}

func (fs walCounter) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return countedFile{f, fs.bytes}, nil
}

func (fs walCounter) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.ReuseForWrite(old, name, category)
	return countedFile{f, fs.bytes}, err
}

func (f countedFile) Write(b []byte) (int, error) {
	f.bytes.Add(int64(len(b)))
	return f.File.Write(b)
}

// scanAll runs a pass over all partitions on every member. It returns the bytes that the scans have read, and that the
// rounds have added to the given counter.
func (c *testCluster) scanAll(t *testing.T, walBytes *atomic.Int64) (read, written int64) {
	t.Helper()
	walBytes.Store(0)
	for _, m := range c.members {
		m.BytesCharged.Store(0)
	}

	for _, m := range c.members {
		clear(m.nextScan)
		must.Do(t, m.runPass())
	}

	for _, m := range c.members {
		must.Do(t, m.Store.Commits.Barrier(t.Context()))
		read += m.BytesCharged.Load()
	}
	return read, walBytes.Load()
}

// After a restart and one overwrite of values of 10 KiB, collection writes and reads less than a tenth of their size, in its
// first scan and in a later one. It does rewrite them once they have many obsolete actors.
func TestPrune_LeavesLargeValuesAlone(t *testing.T) {
	const keys, valueBytes = 32, 10 << 10
	const totalBytes = keys * valueBytes
	var walBytes atomic.Int64
	c := newClusterWith(t, testcluster.Options{Nodes: 4, Disk: func(int) vfs.FS { return walCounter{vfs.NewMem(), &walBytes} }})

	// Each actor stands for one run of the coordinator.
	overwrite := func(key string, actors uint64, size int) {
		var o *causal.Object
		for actor := range actors {
			o = o.Put(testcluster.Write(actor+1, actor+1, strings.Repeat("v", size)))
		}
		c.placeKey(key).storeOnReplicas(t, o)
	}
	for i := range keys {
		overwrite(fmt.Sprint("large", i), 2, valueBytes)
	}

	// Small values are worth pruning, so the first scan visits their partitions, and must skip the large values there.
	for i := range 8 {
		overwrite(fmt.Sprint("small", i), 2, 1)
	}

	for _, scan := range []string{"first", "later"} {
		read, written := c.scanAll(t, &walBytes)
		t.Logf("the %s scan read %d bytes and wrote %d, for %d bytes of values", scan, read, written, totalBytes)
		if read > totalBytes/10 || written > totalBytes/10 {
			t.Errorf("the %s scan has cost more than a tenth of the values", scan)
		}
	}

	for i := range keys {
		overwrite(fmt.Sprint("large", i), causal.MinActorsToPrune+1, valueBytes)
	}
	if read, written := c.scanAll(t, &walBytes); read < totalBytes || written < totalBytes {
		t.Errorf("with many actors, the scan read %d bytes and wrote %d, want at least %d", read, written, totalBytes)
	}
	k := c.placeKey("large0")
	if o := k.replicas[1].Read(k.key); o.Context.Len() != 1 {
		t.Errorf("%d actors are left, want 1", o.Context.Len())
	}
}
