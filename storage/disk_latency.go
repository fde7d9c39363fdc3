package storage

import "time"

// DiskReadLatency returns a moving average of the duration of reads that miss the store's caches. If reads are stuck,
// it is the time since one last completed. It is zero if there was no read for 30 seconds.
func (s *Store) DiskReadLatency() time.Duration { return s.engine.fs.RecentReadLatency() }

// CurrentDiskReads returns the moving average of DiskReadLatency, or 0 if the disk was not read in the last period, and how
// long the oldest read in flight has taken.
func (s *Store) CurrentDiskReads(period time.Duration) (average, oldest time.Duration) {
	return s.engine.fs.CurrentReads(period)
}

// PastDiskReads returns the total, the mean and the longest duration of the reads that have missed the store's caches in about
// the last period, which can be one to ten seconds. All are zero if no read has ended in that time.
func (s *Store) PastDiskReads(period time.Duration) (total, mean, slowest time.Duration) {
	return s.engine.fs.PastReads(period)
}

// DiskLatency returns the greater of DiskReadLatency and the corresponding figure for WAL writes and fsyncs.
func (s *Store) DiskLatency() time.Duration {
	return max(s.DiskReadLatency(), s.engine.fs.RecentWALLatency())
}

// IsValueCached reports whether ReadCached would return k's object without reading the disk.
func (s *Store) IsValueCached(k Key) bool {
	m := s.CachedDigest(k)
	return m.Known && s.valueCache.Get(uint64(m.pos), m.Digest) != nil
}
