package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Memtables follow the cache size, and differ between stores so that replicas flush at different times.
func TestOptions_DefaultMemTable(t *testing.T) {
	for cache, largest := range map[int64]int64{1: 256 << 10, 16 << 20: 4 << 20, 32 << 20: 8 << 20, 96 << 20: 16 << 20, 512 << 20: 64 << 20, 2 << 30: 128 << 20} {
		sizes := map[int64]bool{}
		for seed := range uint64(20) {
			s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: cache, Rand: func() uint64 { return splitMix64(seed) }})
			size := s.engine.opts.MemTableBytes
			mustClose(t, s)

			sizes[size] = true
			if size > largest || size < largest*7/8 {
				t.Errorf("cache of %d bytes: memtable of %d, want up to an eighth below %d", cache, size, largest)
			}
		}
		if staggered := len(sizes) > 10; staggered != (largest >= 8<<20) {
			t.Errorf("cache of %d bytes: %d different memtable sizes in 20 stores", cache, len(sizes))
		}
	}
}

// Memtables, sstables, spare WAL files and the manifest shrink with a small disk.
func TestOptions_ScaleWithDisk(t *testing.T) {
	type sizes struct{ memTable, queued, sstable, manifest int64 }
	for total, want := range map[uint64]sizes{
		1 << 20:   {256 << 10, 5, 64 << 10, 256 << 10},
		512 << 20: {4 << 20, 5, 1 << 20, 4 << 20},
		1 << 40:   {6 << 20, 6, 4 << 20, 128 << 20},
	} {
		s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: 24 << 20, Space: func(string) (uint64, uint64, error) { return total, total, nil }})
		o := s.engine.pebbleOptions()
		if got := (sizes{s.engine.opts.MemTableBytes, int64(o.MemTableStopWritesThreshold), o.TargetFileSizes[0], o.MaxManifestFileSize}); got != want {
			t.Errorf("disk of %d bytes: got %+v, want %+v", total, got, want)
		}
	}
}

// Compactions follow the processors, but only as far as the node's memory allows.
func TestOptions_MaxCompactions(t *testing.T) {
	for name, tc := range map[string]struct {
		processors int
		cacheBytes int64
		want       int
	}{
		"few processors": {2, 1 << 30, 2},
		"least memory":   {64, 16 << 20, 2},
		"default memory": {64, 96 << 20, 6},
		"large node":     {64, 1 << 30, 8},
	} {
		if got := maxCompactions(tc.processors, tc.cacheBytes); got != tc.want {
			t.Errorf("%s: %d compactions, want %d", name, got, tc.want)
		}
	}
}
