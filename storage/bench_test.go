package storage

import (
	"fmt"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// openOnDisk opens a store in a temporary directory on the real file system.
func openOnDisk(b *testing.B) *Store {
	b.Helper()
	s := must.Get(Open(b.TempDir(), Options{BallastBytes: -1}))(b)
	b.Cleanup(func() {
		if err := s.Close(); err != nil {
			b.Error(err)
		}
	})
	installState(b, s, 1, s.NodeID())
	return s
}

// BenchmarkWrite puts 1 KiB values under new keys and waits for the WAL fsync.
func BenchmarkWrite(b *testing.B) {
	for _, writers := range []int{1, 16, 64} {
		b.Run(fmt.Sprintf("writers=%d", writers), func(b *testing.B) {
			s := openOnDisk(b)
			value := incompressible(1 << 10)
			b.ReportAllocs()
			b.SetBytes(int64(len(value)))
			work := make(chan int)
			done := make(chan error, writers)
			for range writers {
				go func() {
					var failed error
					for n := range work {
						if err := syncPut(b.Context(), s, testKey(n), value); err != nil {
							failed = err
						}
					}
					done <- failed
				}()
			}
			n := 0
			for b.Loop() {
				work <- n
				n++
			}
			close(work)
			for range writers {
				if err := <-done; err != nil {
					b.Fatal(err)
				}
			}
			syncs := s.engine.fs.WALSyncLatencies()
			b.ReportMetric(float64(n)/float64(syncs.Count()), "writes/sync")
			b.ReportMetric(float64(syncs.Sum.Microseconds())/float64(syncs.Count()), "µs/sync")
		})
	}
}

// BenchmarkRead reads 1 KiB values from sstables that fit in the block cache.
func BenchmarkRead(b *testing.B) {
	const keys = 10_000
	s := openOnDisk(b)
	for n := range keys {
		must.Get(s.Write(b.Context(), testKey(n), KindPut, putTx(incompressible(1<<10))))(b)
	}
	must.Do(b, s.db.pebble.Flush())
	names := make([]Key, keys)
	for n := range names {
		names[n] = testKey(n)
	}
	b.ReportAllocs()
	b.SetBytes(1 << 10)
	n := 0
	for b.Loop() {
		if o, err := s.Read(b.Context(), names[n%keys]); err != nil || o == nil {
			b.Fatalf("read: %v, %v", o, err)
		}
		n++
	}
}
