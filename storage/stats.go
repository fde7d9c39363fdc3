package storage

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage/internal/disk"
)

// Counters counts the store's activity since Open. They can be read at any time, even after the store has closed or
// failed.
type Counters struct {
	Reads            atomic.Int64 `metric:"store_reads_total" help:"Point lookups in the store, including those made by writes."`
	Heads            atomic.Int64 `metric:"store_heads_total" help:"Lookups served from the metadata cache without a disk read."`
	ReadsBypassed    atomic.Int64 `metric:"bypassed_reads_total" help:"Reads that other replicas served because this node's disk was slow."`
	Writes           atomic.Int64 `metric:"store_writes_total" help:"Batches of objects and hints written to the store."`
	Ingested         atomic.Int64 `metric:"store_ingested_total" help:"Objects from other replicas that were stored by sstable ingestion."`
	Commits          atomic.Int64 // all batches, including those of meta records
	Pages            atomic.Int64 // pages read by scans
	Barriers         atomic.Int64 `metric:"store_barriers_total" help:"Requests for a WAL fsync that had no write of their own."`
	Refused          atomic.Int64 `metric:"store_refused_total" help:"Writes rejected because disk space is low or a corrupt sstable blocks compactions."`
	ActorAlarms      atomic.Int64 `metric:"actor_alarms_total" help:"Writes whose next dot was already in use, which indicates a rolled-back or cloned node."`
	ActorsEnded      atomic.Int64 `metric:"actors_ended_total" help:"Times that all actor IDs were replaced after a clock jump, as when a VM is suspended or cloned."`
	KeysWritten      atomic.Int64 `metric:"store_keys_written_total" help:"Pebble keys set or deleted, including index entries and log records."`
	Corruptions      atomic.Int64 `metric:"store_corruptions_total" help:"Corrupt sstable blocks detected."`
	CorruptReads     atomic.Int64 `metric:"store_corrupt_reads_total" help:"Reads that hit corruption and must be served by other replicas."`
	BackgroundErrors atomic.Int64 `metric:"store_background_errors_total" help:"Errors in flushes and compactions."`
	SlowDisk         atomic.Int64 `metric:"store_slow_total" help:"Disk operations that took more than 5 s."`
	Stalls           atomic.Int64 `metric:"store_stalls_total" help:"Write stalls, in which writes waited for flushes or compactions."`
	MissingEntries   atomic.Int64 `metric:"index_entries_missing_total" help:"Entries of secondary indexes that the weekly check found missing, and restored."`
	WrongLeaves      atomic.Int64 `metric:"exchange_wrong_leaves_total" help:"Merkle leaves that did not match the objects on disk when the tree was verified."`
}

// Stats is a selection of Pebble's metrics, with the store's WAL fsync latency and the time that flushes and
// compactions were throttled.
type Stats struct {
	DiskBytes       uint64         `metric:"store_disk_bytes" help:"Size of all files of the store."`
	TableBytes      uint64         `metric:"store_table_bytes" help:"Size of the live sstables."`
	LogBytes        uint64         `metric:"store_log_bytes" help:"Size of the write-ahead log."`
	MemTableBytes   uint64         `metric:"store_memtable_bytes" help:"Size of the memtables."`
	L0Files         int64          `metric:"store_level0_files" help:"Sstables in L0; many of them slow down reads."`
	ReadAmp         int            `metric:"store_read_amplification" help:"Read amplification: the number of sstables that a read may have to consult."`
	CompactionDebt  uint64         `metric:"store_compaction_debt_bytes" help:"Estimated bytes that still have to be compacted."`
	Compactions     int64          `metric:"store_compactions_total" help:"Compactions finished."`
	Flushes         int64          `metric:"store_flushes_total" help:"Memtable flushes."`
	CacheBytes      int64          `metric:"store_cache_bytes" help:"Size of the block cache."`
	ValueCacheBytes int64          `metric:"store_value_cache_bytes" help:"Size of the cache of recently read values."`
	CacheHits       int64          `metric:"store_cache_hits_total" help:"Block cache hits."`
	CacheMisses     int64          `metric:"store_cache_misses_total" help:"Block cache misses."`
	LogSync         disk.Latencies // WAL fsync latency
	Rested          time.Duration  `metric:"store_rest_seconds_total" help:"Time that flushes and compactions were paused to give priority to requests."`
}

// Stats returns the current metrics. It takes Pebble's DB mutex, so it is meant for metrics scrapes and not for the
// request path. ctx bounds the wait.
func (s *Store) Stats(ctx context.Context) (Stats, error) {
	if err := s.engine.enter(); err != nil {
		return Stats{}, err
	}

	// Collect on another goroutine, because Pebble may hold its mutex forever after a disk failure.
	got := make(chan Stats, 1)
	go func() {
		defer s.engine.gate.leave()
		got <- s.collectStats()
	}()
	select {
	case stats := <-got:
		return stats, nil
	case <-s.engine.fault.Done():
		return Stats{}, s.engine.fault.Err()
	case <-ctx.Done():
		return Stats{}, context.Cause(ctx)
	}
}

func (s *Store) collectStats() Stats {
	m := s.db.pebble.Metrics()
	return Stats{
		DiskBytes:       m.DiskSpaceUsage(),
		TableBytes:      uint64(max(m.Total().TablesSize, 0)),
		LogBytes:        m.WAL.Size,
		MemTableBytes:   m.MemTable.Size,
		L0Files:         m.Levels[0].TablesCount,
		ReadAmp:         m.ReadAmp(),
		CompactionDebt:  m.Compact.EstimatedDebt,
		Compactions:     m.Compact.Count,
		Flushes:         m.Flush.Count,
		CacheBytes:      m.BlockCache.Size,
		ValueCacheBytes: s.valueCache.Bytes(),
		CacheHits:       m.BlockCache.Hits,
		CacheMisses:     m.BlockCache.Misses,
		LogSync:         s.engine.fs.WALSyncLatencies(),
		Rested:          s.engine.fs.PacingDelay(),
	}
}

// The levels of free disk space, as Store.Space reports them.
const (
	SpaceOK   = disk.SpaceOK
	SpaceLow  = disk.SpaceLow  // client puts and new hints are rejected
	SpaceFull = disk.SpaceFull // only metadata and writes that free space are accepted
)

// SyncLatencies is a histogram of WAL fsync durations.
type SyncLatencies = disk.Latencies

// Exists reports whether dir contains a store of any format. A directory without a store need not be empty: a new
// file system has a lost+found.
func Exists(dir string) (bool, error) { return disk.HasStore(dir) }
