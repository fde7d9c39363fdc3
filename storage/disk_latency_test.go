package storage

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A disk can hang in an fsync or, like a frozen file system, in the write before it.
func TestDiskLatency_HungWAL(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpFileWrite, errorfs.OpFileSyncData} {
		synctest.Test(t, func(t *testing.T) {
			fs, resume := newFaultyFS(vfs.NewMem()), make(chan struct{})
			s := openTestStore(t, fs, Options{})
			fs.inject(func(op errorfs.Op) error {
				if op.Kind == kind && strings.HasSuffix(op.Path, ".log") {
					<-resume
				}
				return nil
			})
			runAsync(t, func() error {
				_, err := s.Write(t.Context(), testKey(1), KindPut, putTx(encodeUint(1)))
				return err
			})
			time.Sleep(10 * time.Second)
			if got := s.DiskLatency(); got < 5*time.Second {
				t.Errorf("operation %v has hung for 10 s, but the latency is %v", kind, got)
			}
			close(resume)
			synctest.Wait()
			must.Do(t, s.Close())
		})
	}
}
