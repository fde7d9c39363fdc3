package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

const lastPosition = ^ring.Position(0)

// testPartitions is the number of partitions in the tests' cluster states.
const testPartitions = 8

// faultyFS is a file system with a replaceable error injector.
type faultyFS struct {
	vfs.FS
	injector atomic.Pointer[func(errorfs.Op) error]
}

// newFaultyFS wraps inner. No errors are injected until inject is called.
func newFaultyFS(inner vfs.FS) *faultyFS {
	d := &faultyFS{}
	d.FS = errorfs.Wrap(inner, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if injector := d.injector.Load(); injector != nil {
			return (*injector)(op)
		}
		return nil
	}))
	return d
}

// ReuseForWrite deletes the old file and creates a new one, which vfs.FS permits, because errorfs does not inject
// errors into a reused file.
func (d *faultyFS) ReuseForWrite(oldname, newname string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if injector := d.injector.Load(); injector != nil {
		if err := (*injector)(errorfs.Op{Kind: errorfs.OpReuseForWrite, Path: newname}); err != nil {
			return nil, err
		}
	}
	if err := d.Remove(oldname); err != nil {
		return nil, err
	}
	return d.Create(newname, category)
}

// inject makes every operation fail with the error that injector returns for it, if any.
func (d *faultyFS) inject(injector func(errorfs.Op) error) { d.injector.Store(&injector) }

func (d *faultyFS) stopInjecting() { d.injector.Store(nil) }

// openTestStore opens a store that serves all partitions, and closes it when the test ends.
func openTestStore(t testing.TB, fs vfs.FS, o Options) *Store {
	t.Helper()
	o.FS = fs
	if o.CacheBytes == 0 {
		o.CacheBytes = 1 << 20
	}
	s, err := Open("store", o)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	t.Cleanup(func() { _ = s.Close() }) // tests that care about the result call Close themselves
	installState(t, s, 1, s.NodeID())
	return s
}

// installState installs a cluster state in which the given nodes serve all partitions.
func installState(t testing.TB, s *Store, version uint64, nodes ...ring.NodeID) {
	t.Helper()
	if err := s.Install(clusterState(version, nodes...)); err != nil {
		t.Fatalf("install: %v", err)
	}
	for s.Trees.checkpointRequests.Load() > 0 && !s.Fault.Failed() { // so that its commits do not disturb the test
		runtime.Gosched()
	}
}

// clusterState returns a cluster state whose members are the given nodes, each serving all partitions.
func clusterState(version uint64, nodes ...ring.NodeID) *ring.State {
	d := &ring.State{Version: version, Partitions: testPartitions}
	for _, id := range nodes {
		d.Members = append(d.Members, ring.Member{ID: id})
	}
	for range testPartitions {
		d.Layout = append(d.Layout, ring.Entry{Serving: nodes, Changed: version})
	}
	return d
}

func testKey(n int) Key { return Key{Bucket: "fruit", Key: fmt.Sprintf("key-%d", n)} }

// putTx returns a Write callback that replaces all siblings with value.
func putTx(value []byte) func(*Tx) error {
	return func(tx *Tx) error {
		dot, ts, err := tx.NextDot(causal.Context{})
		if err != nil {
			return err
		}
		tx.SetObject(tx.Metadata().Put(causal.Write{
			Dot: dot, Stamp: ts, Value: value, Policy: causal.Siblings, Generation: 1, Epoch: tx.Partition().Epochs.Raised,
		}))
		return nil
	}
}

// syncPut writes value under k and waits for the WAL fsync.
func syncPut(ctx context.Context, s *Store, k Key, value []byte) error {
	c, err := s.Write(ctx, k, KindPut, putTx(value))
	if err != nil {
		return err
	}
	return c.Wait(ctx)
}

func mustPut(t testing.TB, s *Store, k Key, value []byte) {
	t.Helper()
	if err := syncPut(t.Context(), s, k, value); err != nil {
		t.Fatalf("put %v: %v", k, err)
	}
}

// readValue returns the value of k's only sibling, or nil if there is no object.
func readValue(t testing.TB, s *Store, k Key) []byte {
	t.Helper()
	o, err := s.Read(t.Context(), k)
	if err != nil {
		t.Fatalf("read %v: %v", k, err)
	}
	if o == nil {
		return nil
	}
	if len(o.Siblings) != 1 {
		t.Fatalf("key %v has %d siblings, want 1", k, len(o.Siblings))
	}
	return o.Siblings[0].Value
}

// encodeUint and decodeUint convert between numbers and values. A nil value decodes as 0.
func encodeUint(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func decodeUint(v []byte) uint64 {
	if v == nil {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}
