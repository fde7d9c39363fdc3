package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"unique"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file subtracts expired values from Usage, so that they do not hold a quota until they are removed. That can take
// days for small values, documents and lone replicas. It changes only counts, so unlike the reclaiming of disk space, it
// needs no agreement among the replicas and is undone if the clock was wrong.
//
// Each segment is counted as of a time of its own. Writes add and subtract an object's size as of that time, so the counts
// stay exact while the clock runs on. Only Expire changes the time, and it scans the segment to correct the counts.

// segmentExpiry holds times in Unix milliseconds.
type segmentExpiry struct {
	asOf int64 // the values that had expired by then do not count
	due  int64 // when the first counted value of a watched bucket expires, or earlier
	// hasMixed is set if an object may have both expiring and permanent values, which the Merkle leaf does not show.
	hasMixed bool
}

func (part *partitionUsage) segmentAt(segment ring.Segment) *segmentExpiry {
	if part.segments == nil {
		part.segments = make([]segmentExpiry, ring.SegmentsPerPartition)
		for i := range part.segments {
			part.segments[i].due = math.MaxInt64
		}
	}
	return &part.segments[segment]
}

// noteExpiriesLocked records when the counted values of an object expire.
func (u *Usage) noteExpiriesLocked(part *partitionUsage, segment ring.Segment, bucket unique.Handle[BucketID], o *causal.Object) {
	isWatched := u.watched[bucket.Value()]
	isMixed := !o.IsDeletedOrExpiring()
	siblings := o.EffectiveSiblings()
	for i := range siblings {
		s := &siblings[i]
		if s.Tombstone || s.Expiry == 0 {
			continue
		}
		if isMixed {
			part.segmentAt(segment).hasMixed = true
		}
		if isWatched && s.Expiry > part.segmentAt(segment).asOf {
			part.segments[segment].due = min(part.segments[segment].due, s.Expiry)
		}
	}
}

// appendMixedSegments appends the numbers of the segments that have hasMixed set, for the checkpoint.
func (part *partitionUsage) appendMixedSegments(dst []byte) []byte {
	for i, state := range part.segments {
		if state.hasMixed {
			dst = binary.AppendUvarint(dst, uint64(i))
		}
	}
	return dst
}

// readMixedBlock restores hasMixed from a checkpoint, for a partition whose counts have been restored.
func (u *Usage) readMixedBlock(raw []byte) {
	r := newCompactDecoder(raw)
	for part := u.byTree[r.Uint()]; part != nil && r.More(); {
		part.segmentAt(ring.Segment(r.Uint() % ring.SegmentsPerPartition)).hasMixed = true
	}
}

// addExpiredLocked moves sign times size from a bucket's count to its expired values.
func (u *Usage) addExpiredLocked(part *partitionUsage, bucket unique.Handle[BucketID], size BucketSize, sign int64) {
	if size != (BucketSize{}) {
		u.addLocked(part, bucket, size, -sign)
		addSize(part.expired, bucket, size, sign)
	}
}

// Watch selects the buckets for whose expired values Expire scans, and retains the map.
func (u *Usage) Watch(buckets map[BucketID]bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	previous := u.watched
	u.watched = buckets
	for bucket := range buckets {
		if !previous[bucket] {
			u.markExpiringLocked(unique.Make(bucket))
		}
	}
}

// markExpiringLocked makes the segments due in which a bucket may have expiring values.
func (u *Usage) markExpiringLocked(bucket unique.Handle[BucketID]) {
	l := u.trees.partitions.layout.Load()
	for p := 0; l != nil && p < len(l.states); p++ {
		t := l.states[p].Load().tree
		if t == nil {
			continue
		}
		part := u.byTree[t.id.Load()]
		if part == nil || part.buckets[bucket].Keys == 0 {
			continue
		}
		for segment := range ring.Segment(ring.SegmentsPerPartition) {
			hasMixed := part.segments != nil && part.segments[segment].hasMixed
			if hasMixed || !t.built.Load() || t.leafAt(segment).expiring != 0 {
				part.segmentAt(segment).due = 0
			}
		}
	}
}

// Expire subtracts the values in partition p that have expired by now, in Unix milliseconds, and counts those again
// that have not. It reads only the segments in which that concerns a watched bucket. It calls pace like Trees.Build.
// Calls must not overlap with each other or with Count.
func (u *Usage) Expire(ctx context.Context, p ring.Partition, now int64, pace func(ctx context.Context, read int) error) error {
	t := u.trees.partitions.treeOf(p)
	if t == nil {
		return nil
	}

	part, due := u.dueSegments(t.id.Load(), now)
	for _, segment := range due {
		read, err := u.expireSegment(ctx, part, segmentRange{p, segment, segment}, now)
		if err == nil {
			err = pace(ctx, read)
		}
		if err != nil {
			return fmt.Errorf("subtract expired values from bucket sizes in partition %d: %w", p, err)
		}
	}
	return nil
}

// dueSegments returns the counts of a tree, and its segments whose counts are wrong as of now.
func (u *Usage) dueSegments(treeID uint64, now int64) (part *partitionUsage, due []ring.Segment) {
	u.mu.Lock()
	defer u.mu.Unlock()
	part = u.byTree[treeID]
	if part == nil || !part.complete {
		return nil, nil
	}

	for i, state := range part.segments {
		if state.due <= now || state.asOf > now {
			due = append(due, ring.Segment(i))
		}
	}
	return part, due
}

// expireSegment counts the single segment of r as of now, and returns the bytes read.
func (u *Usage) expireSegment(ctx context.Context, part *partitionUsage, r segmentRange, now int64) (read int, err error) {
	// Writes use the new time from the instant of the snapshot, so exactly the objects in it need a correction.
	var previous int64
	began := false
	begin := func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		previous = part.segments[r.first].asOf
		part.segments[r.first] = segmentExpiry{asOf: now, due: math.MaxInt64}
		began = true
	}

	read, err = u.scanSegments(ctx, r, begin, func(segment ring.Segment, record Record, _ int) {
		bucket := unique.Make(BucketID{record.Key.Bucket, record.Object.Generation})
		expired := LiveSize(record.Key, record.Object, previous).minus(LiveSize(record.Key, record.Object, now))
		u.mu.Lock()
		defer u.mu.Unlock()
		u.addExpiredLocked(part, bucket, expired, 1)
		u.noteExpiriesLocked(part, segment, bucket, record.Object)
	})

	if err != nil && began {
		// The counts are partly corrected. Take them out of the totals, and let Count start over.
		u.mu.Lock()
		part.complete = false
		u.mu.Unlock()
		u.Sizes()
	}
	return read, err
}
