package storage

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/feature/indexterm"
)

const (
	// A sample reads up to maxSampleKeys objects, or maxSampleBytes.
	maxSampleKeys  = 1000
	maxSampleBytes = 4 << 20
	// maxSampleCandidates bounds each of the three lists of keys from which a sample is drawn.
	maxSampleCandidates = 5000

	// A sample is reused, because the console polls it. Like the statistics of a query planner, it is taken again once a
	// fraction of the keys may have changed, so that it reflects an import at once.
	maxSampleAge     = time.Minute
	resampleFraction = 0.01
)

type cachedSample struct {
	indexterm.Sample
	takenAt time.Time
	writes  int64 // secondaryIndex.writes at that time
}

// Sample examines some of this store's values in the bucket of an index. If ctx ends while it reads them, it describes
// those that it has read.
func (ss *Secondaries) Sample(ctx context.Context, def *indexterm.Index, bucket BucketID) (indexterm.Sample, error) {
	if err := ss.engine.enter(); err != nil {
		return indexterm.Sample{}, err
	}
	defer ss.engine.gate.leave()

	index := ss.partitions.indexes.Load().find(def.Bucket, def.ID)
	if index == nil {
		return indexterm.Sample{}, ErrIndexing
	}

	next := &cachedSample{takenAt: ss.engine.opts.Clock.Now(), writes: index.writes.Load()}
	if cached := index.sample.Load(); cached != nil && next.takenAt.Sub(cached.takenAt).Abs() < maxSampleAge {
		sizes, _ := ss.usage.Sizes()
		if next.writes-cached.writes < int64(resampleFraction*float64(sizes[bucket].Keys)) {
			return cached.Sample, nil
		}
	}

	keys, err := ss.drawKeys(ctx, bucket.Name)
	if err != nil {
		return indexterm.Sample{}, err
	}
	next.Sample = def.Examine(ss.readSample(ctx, bucket, keys))
	if next.Values > 0 {
		index.sample.Store(next)
	}
	return next.Sample, nil
}

// drawKeys returns the keys of a sample in random order. The key index cannot seek to a random key, so it draws them from
// the lowest and the highest keys, which are often the oldest and the newest, and from the first ones in hash order.
func (ss *Secondaries) drawKeys(ctx context.Context, bucket string) ([]string, error) {
	keys, more, err := ss.keys.Range(ctx, bucket, KeyRange{}, maxSampleCandidates)
	if more {
		var highest []string
		highest, more, err = ss.keys.Range(ctx, bucket, KeyRange{From: keys[len(keys)-1], Reverse: true}, maxSampleCandidates)
		keys = append(keys, highest...)
	}
	if more {
		var records []rawRecord
		_, upper := sectionObject.bounds()
		records, _, err = ss.keys.reader.readPage(ctx, sectionObject, appendPosition(nil, sectionObject, 0), upper, pageLimits{maxSampleCandidates, maxSampleBytes})
		for _, r := range records {
			if r.key.Bucket == bucket {
				keys = append(keys, r.key.Key)
			}
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)

	// The seed is fixed, so that a warning changes only with the data.
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys[:min(len(keys), maxSampleKeys)], err
}

// readSample yields the live values of keys, until it has read maxSampleBytes or ctx ends.
func (ss *Secondaries) readSample(ctx context.Context, bucket BucketID, keys []string) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		size := 0
		for _, key := range keys {
			if size >= maxSampleBytes || ctx.Err() != nil {
				return
			}
			o, _ := ss.keys.storedObject(Key{bucket.Name, key}) // it reports corruption itself, and any other key will do
			if o == nil {
				continue
			}
			size += o.Size()
			if o.Generation != bucket.Generation { // a dropped bucket may have had another owner
				continue
			}

			for _, value := range indexterm.LiveValues(o, ss.engine.opts.Clock.Now().UnixMilli()) {
				if !yield(key, value) {
					return
				}
			}
		}
	}
}
