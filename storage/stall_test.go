package storage

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/internal/disk"
)

// An unrepaired corrupt sstable makes compactions fail, so every flush adds an L0 sublevel. Puts are then rejected
// instead of stalled, meta records are still written, and a later repair succeeds.
func TestWriteStall_RejectsWhenCompactionsFail(t *testing.T) {
	const keys = 200
	synctest.Test(t, func(t *testing.T) {
		fs, whole := compactedFS(t, keys)
		s, bad, near, far := openWithCorruptBlock(t, fs, keys)

		soon := func(do func(context.Context) error) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return do(ctx)
		}

		rejected := 0
		for flushes := 0; rejected < 5; flushes++ {
			if flushes > 20*l0StallThreshold { // compactions of other key ranges sometimes reduce the count
				t.Fatalf("%d sublevels, and %d puts were rejected", s.writeCtl.sublevels.Load(), rejected)
			}
			for _, k := range []Key{near, far} {
				err := soon(func(ctx context.Context) error { return syncPut(ctx, s, k, encodeUint(1)) })
				if errors.Is(err, ErrFull) {
					rejected++
				} else if err != nil {
					t.Fatalf("put: %v, want ErrFull", err)
				}
			}
			if err := soon(func(ctx context.Context) error { return s.Meta.Save(ctx, "x", nil) }); err != nil {
				t.Fatalf("record: %v", err)
			}
			if err := s.db.pebble.Flush(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}

		if _, err := s.Read(t.Context(), bad); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("read: %v, want ErrCorrupt", err)
		}

		if done, _ := repairAll(t, s, whole); done.Fetched == 0 {
			t.Errorf("rebuilt %+v", done)
		}
		time.Sleep(time.Minute) // let compactions catch up
		mustPut(t, s, near, encodeUint(2))

		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// While compactions succeed, too many L0 sublevels stall writes instead of rejecting them.
func TestWriteStall_BlocksOnL0Sublevels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		synctest.Wait()
		s.writeCtl.sublevels.Store(l0StallThreshold)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := syncPut(ctx, s, testKey(1), encodeUint(1)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("put at the stall threshold: %v, want DeadlineExceeded", err)
		}
		held := runAsync(t, func() error { return syncPut(t.Context(), s, testKey(1), encodeUint(2)) })
		time.Sleep(time.Second)
		s.writeCtl.sublevels.Store(l0StallThreshold - 1)
		time.Sleep(time.Second)
		if !held.Load() || decodeUint(readValue(t, s, testKey(1))) != 2 || s.Counters.Stalls.Load() != 2 {
			t.Errorf("write resumed: %v; %d stalls counted", held.Load(), s.Counters.Stalls.Load())
		}
		s.writeCtl.sublevels.Store(l0StallThreshold)
		go func() {
			if err := syncPut(t.Context(), s, testKey(1), encodeUint(3)); !errors.Is(err, ErrClosed) {
				t.Errorf("stalled put during Close: %v, want ErrClosed", err)
			}
		}()
		synctest.Wait()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// A flush that follows requests is limited to the pacer's byte rate. Close does not wait for its pauses.
func TestPacing_ThrottlesFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 512 << 10
		s := openTestStore(t, vfs.NewMem(), Options{MemTableBytes: DefaultMemTableBytes})
		store := func(n, size int) {
			must.Do(t, syncPut(t.Context(), s, testKey(n), incompressible(size)))
		}
		store(0, size)
		time.Sleep(10 * time.Second) // makes the write rate negligible
		must.Do(t, s.db.pebble.Flush())
		if rested := s.collectStats().Rested; rested < 40*time.Millisecond || rested > 80*time.Millisecond {
			t.Errorf("a flush of %d bytes paused for %v, want about 60 ms", size, rested)
		}

		store(1, 4*size)
		flushed := must.Get(s.db.pebble.AsyncFlush())(t)
		synctest.Wait() // until the flush pauses
		begin := time.Now()
		must.Do(t, s.Close())
		<-flushed
		if took := time.Since(begin); took > 10*time.Millisecond {
			t.Errorf("closing took %v", took)
		}
	})
}

// On a low disk puts are rejected, so no backlog builds up, but compactions must still run unthrottled because they
// free space.
func TestPacing_OffWhenSpaceIsLow(t *testing.T) {
	r := &fakeSpace{}
	r.free.Store(1000)
	s := openWithSpace(t, r, vfs.NewMem(), 0)
	if got := s.compactionUrgency(); got > 0 {
		t.Errorf("urgency with enough space is %v, want at most 0", got)
	}
	s.Commits.flushes.largeBatchSem <- struct{}{}
	if got := s.compactionUrgency(); got != 1 {
		t.Errorf("urgency while a large write waits for a flush is %v, want 1", got)
	}
	s.Commits.flushes.largeBatchSem.release()
	r.free.Store(99)
	refreshSpace(t, s, disk.SpaceLow)
	if got := s.compactionUrgency(); got != 1 {
		t.Errorf("urgency on a low disk is %v, want 1", got)
	}
}

// Sstables that each overlap only the previous one take a sublevel each, but Pebble sees no reason to compact them. Neither
// a write nor an ingestion may wait for that compaction.
func TestStall_IgnoresShallowSublevels(t *testing.T) {
	for _, sublevels := range []int32{l0IngestThreshold, l0StallThreshold} {
		synctest.Test(t, func(t *testing.T) {
			s := openTestStore(t, vfs.NewMem(), Options{manualCompactions: true})
			must.Do(t, s.db.pebble.Flush())
			for i := range byte(sublevels + 1) {
				must.Do(t, s.db.pebble.Set([]byte{'z', i}, nil, nil))
				must.Do(t, s.db.pebble.Set([]byte{'z', i + 1}, nil, nil))
				must.Do(t, s.db.pebble.Flush())
			}
			synctest.Wait()
			if n := s.db.pebble.Metrics().Levels[0].Sublevels; n < sublevels {
				t.Fatalf("%d sublevels, want at least %d", n, sublevels)
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must.Do(t, syncPut(ctx, s, testKey(1), nil))
			if _, err := s.Merge(ctx, remoteRecords(3, 1000, 5), mergeAll); err != nil || s.Counters.Ingested.Load() == 0 {
				t.Errorf("with %d sublevels, %d objects were ingested: %v", sublevels, s.Counters.Ingested.Load(), err)
			}
		})
	}
}

// An ingestion waits for compactions only once they run unthrottled. Otherwise a transfer would proceed at the pace that is
// meant for background work.
func TestStall_IngestionWaitsOnlyWithoutPacing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		for sublevels := range int32(l0StallThreshold) {
			synctest.Wait()
			s.writeCtl.sublevels.Store(sublevels)
			metrics := &pebble.Metrics{}
			metrics.Levels[0].Sublevels = sublevels

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := s.Merge(ctx, remoteRecords(ring.Partition(sublevels%testPartitions), 1000, 5), mergeAll)
			cancel()

			waited, paced := errors.Is(err, context.DeadlineExceeded), disk.Urgency(metrics, 1<<20) < 1
			if waited == paced || err != nil && !waited {
				t.Errorf("with %d sublevels, the ingestion returned %v; compactions are paced: %v", sublevels, err, paced)
			}
		}
	})
}
