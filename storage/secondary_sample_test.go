package storage

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// A sample has a bounded cost, reaches the middle of a large bucket, and is reused until it is old or many keys have changed.
func TestSample_LargeBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{CacheBytes: 64 << 20})
		index := installTagIndex(t, s)
		must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
		for p := range ring.Partition(testPartitions) {
			must.Do(t, s.Usage.Count(t.Context(), p, noThrottle))
		}

		put := func(prefix string, n int, value string) {
			for i := range n {
				mustPut(t, s, Key{index.Bucket, fmt.Sprint(prefix, i)}, []byte(value))
			}
		}
		expect := func(step string, wantReads int64, hasOmissions bool) {
			before := s.Counters.Reads.Load()
			sample := must.Get(s.Secondaries.Sample(t.Context(), index.Index, BucketID{Name: index.Bucket, Generation: 1}))(t)
			if reads := s.Counters.Reads.Load() - before; reads != wantReads || sample.Omitted() > 0 != hasOmissions {
				t.Errorf("%s: %d reads for %+v", step, reads, sample)
			}
		}

		put("a", maxSampleCandidates, "{}")
		put("z", maxSampleCandidates, "{}")
		expect("at first", maxSampleKeys, false)
		put("a", 10, "{}")
		expect("after a few writes", 0, false)
		put("m", 500, "not JSON")
		expect("after many writes", maxSampleKeys, true)
		time.Sleep(maxSampleAge)
		expect("later", maxSampleKeys, true)
	})
}

// A sample ends after maxSampleBytes, and shows nothing of a dropped bucket that had the same name.
func TestSample_LargeAndDroppedValues(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	index := installTagIndex(t, s)
	must.Do(t, s.Secondaries.Maintain(t.Context(), noThrottle))
	putSizedKeys(t, s, 10, maxSampleBytes/8)

	for generation, want := range map[uint64]int{1: 8, 2: 0} {
		sample := must.Get(s.Secondaries.Sample(t.Context(), index.Index, BucketID{Name: index.Bucket, Generation: generation}))(t)
		if sample.Values != want {
			t.Errorf("generation %d: %d values, want %d", generation, sample.Values, want)
		}
	}
}
