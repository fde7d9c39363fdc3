package integration

import (
	"bytes"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Reads work on a full disk, even though the hybrid clock's upper bound cannot be persisted.
func TestDisk_ReadsWhenFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpReuseForWrite) {
				return syscall.ENOSPC
			}
			return nil
		}))
		node := openNode(t, "node", henge.Options{Partitions: 8, Seams: henge.Seams{FS: fs}})
		must.Do(t, node.Ready(t.Context()))
		b := node.Bucket("default")
		for key, ttl := range map[string]time.Duration{"no TTL": 0, "for a minute": time.Minute} {
			must.Get(b.Put(t.Context(), key, []byte("v"), henge.WriteOptions{TTL: ttl}))(t)
		}
		full.Store(true)
		for range 24 {
			began := time.Now()
			if _, err := b.Get(t.Context(), "no TTL", henge.ReadOptions{}); err != nil {
				t.Errorf("a read on a full disk: %v", err)
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Errorf("a read on a full disk took %v", took)
			}
			time.Sleep(5 * time.Second)
		}
		if _, err := b.Get(t.Context(), "for a minute", henge.ReadOptions{}); err == nil {
			t.Error("an expired value is still returned")
		}
		full.Store(false)
	})
}

func TestDisk_HealthCheckEnabled(t *testing.T) {
	must.Do(t, openNode(t, t.TempDir(), henge.Options{Partitions: 8}).Ready(t.Context()))
	stacks := make([]byte, 8<<20)
	if !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("diskHealthChecking")) {
		t.Error("disk health checking is not enabled by default")
	}
}
