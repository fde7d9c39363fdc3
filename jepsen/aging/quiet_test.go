//go:build long

package aging

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

const (
	quietWriteInterval = 30 * time.Second
	quietKeys          = 10 // per bucket
	samplesPerDay      = 4
)

// The live heap and the work per minute of a cluster with change logs and few writes are level, once the logs are being
// truncated. That begins after a day, so the test compares the second day with the last. A single node sends no
// probes, and so covers more days in the same time.
func TestQuiet_Long(t *testing.T) {
	days := countFromEnv(t, "HENGE_QUIET_DAYS", 3)
	for _, tc := range []struct{ nodes, logs int }{{1, 1}, {1, 24}, {3, 24}} {
		t.Run(fmt.Sprintf("nodes=%d,logs=%d", tc.nodes, tc.logs), func(t *testing.T) {
			// The files of a real directory are not part of the heap.
			newDisk := func() (vfs.FS, string) { return vfs.Default, t.TempDir() }

			// The memtable has its default size, because a smaller one would be flushed, and hide what piles up in it.
			simulate(t, clusterOptions{podCount: tc.nodes, controller: statefulSet, newDisk: newDisk}, func(t *testing.T, c *cluster) {
				samples := runQuietly(c, tc.logs, days)
				checkLevel(t, samples[samplesPerDay:2*samplesPerDay], samples[len(samples)-samplesPerDay:])
			})
		})
	}
}

// runQuietly writes to the buckets in turn, and returns samplesPerDay samples for each day.
func runQuietly(c *cluster, logs, days int) (samples []sample) {
	for i := range logs {
		c.createBucket(fmt.Sprint("log", i), henge.BucketSettings{Changes: true})
	}

	const sampleInterval = 24 * time.Hour / samplesPerDay
	value, writes := make([]byte, 200), 0
	for range days * samplesPerDay {
		work := measureAllocations(func() {
			for range sampleInterval / quietWriteInterval {
				bucket, key := fmt.Sprint("log", writes%logs), fmt.Sprint("key", writes/logs%quietKeys)
				must.Get(c.bucket(bucket).Put(c.t.Context(), key, value, henge.WriteOptions{}))(c.t)
				writes++
				time.Sleep(quietWriteInterval)
			}
		})

		const minutes = int(sampleInterval / time.Minute)
		samples = append(samples, sample{
			"live heap without memtables, in KiB": c.liveHeap() >> 10, "goroutines": runtime.NumGoroutine(),
			"allocations per minute": work.objects / minutes, "allocated bytes per minute": work.bytes / minutes,
		})
	}
	return samples
}

// liveHeap returns the size of the process's live objects, apart from the memtables.
func (c *cluster) liveHeap() int {
	// The second collection empties the pools.
	runtime.GC()
	runtime.GC()

	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return int(memory.HeapAlloc) - int(c.metric("henge_store_memtable_bytes"))
}
