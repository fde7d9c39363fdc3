package storage

import "testing"

// Memtables follow the cache size, and differ between stores so that replicas flush at different times.
func TestOptions_DefaultMemTable(t *testing.T) {
	for cache, largest := range map[int64]int64{1: 256 << 10, 16 << 20: 4 << 20, 96 << 20: 16 << 20, 512 << 20: 64 << 20, 64 << 30: 128 << 20} {
		sizes := map[int64]bool{}
		for seed := range uint64(20) {
			o := Options{CacheBytes: cache, Rand: func() uint64 { return splitMix64(seed) }}
			o.ensureDefaults()
			if sizes[o.MemTableBytes] = true; o.MemTableBytes > largest || o.MemTableBytes < largest*7/8 {
				t.Errorf("cache of %d bytes: memtable of %d, want up to an eighth below %d", cache, o.MemTableBytes, largest)
			}
		}
		if staggered := len(sizes) > 10; staggered != (largest >= DefaultMemTableBytes) {
			t.Errorf("cache of %d bytes: %d different memtable sizes in 20 stores", cache, len(sizes))
		}
	}
}
