package gc

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const (
	// A span of partitions is compacted once 1/compactRatio of it is garbage, which limits the cost to a few bytes
	// written per byte freed. eagerCompactRatio applies after a bucket was dropped, and while disk space is short.
	compactRatio      = 4
	eagerCompactRatio = 32
	// compactInterval is the time between two compactions while disk space is plentiful. Each flushes the memtable.
	compactInterval = 30 * time.Second
	// minCompactBytes is the garbage that is worth a flush. After idleCompactDelay without a compaction, any is.
	minCompactBytes  = 1 << 20
	idleCompactDelay = 10 * time.Minute
	// A span has at most maxSpanBytes of live data, and at most 1/freeDivisor of the free space, because its compaction
	// needs that much temporary space.
	maxSpanBytes = 256 << 20
	freeDivisor  = 8
	// While space is short, garbage does not wait for compactInterval once it exceeds 1/urgentDivisor of the free space.
	// With a lower threshold, a cache would rewrite its live data every second.
	urgentDivisor = 2
)

// partitionSpan is a range of adjacent partitions.
type partitionSpan struct {
	first, last   ring.Partition
	garbage, live int64 // estimated bytes
}

// Expedite makes the next run compact even a small fraction of garbage. It is called after a bucket has been purged.
func (r *Reclaimer) Expedite() {
	r.expedited.Store(true)
	r.Compactor.Kick()
}

// compactGarbage compacts the partitions in which much data has been deleted or has expired. Otherwise their disk space
// would not be freed until new writes triggered a compaction there.
func (r *Reclaimer) compactGarbage(state *ring.State) error {
	if state == nil {
		return nil
	}
	opts := &r.gc.opts
	space, garbage, idle := opts.Store.Space.State(), r.garbage(state), opts.Clock.Now().Sub(r.lastCompaction)
	maxLive, free := int64(maxSpanBytes), int64(space.Free)
	if space.Known {
		maxLive = min(maxLive, free/freeDivisor)
	}
	expedited := r.expedited.Swap(false)
	isUrgent := space.Level != storage.SpaceOK || opts.Store.Partitions.IsShortOfSpace() && garbage >= free/urgentDivisor
	isDue := garbage >= minCompactBytes && (isUrgent || idle >= compactInterval) || garbage > 0 && (expedited || idle >= idleCompactDelay)
	if !isDue {
		return nil
	}
	r.lastCompaction = opts.Clock.Now()
	ratio := int64(compactRatio)
	if expedited || opts.Store.Partitions.IsShortOfSpace() {
		ratio = eagerCompactRatio
	}
	spans, err := r.splitIntoSpans(state, maxLive)
	for _, s := range spans {
		if err == nil && s.garbage > 0 && s.garbage*ratio >= s.garbage+s.live {
			err = r.compactSpan(s)
		}
	}
	return err
}

func (r *Reclaimer) compactSpan(s partitionSpan) error {
	if err := r.throttle(0); err != nil {
		return err
	}
	remaining, err := r.gc.opts.Store.Partitions.Reclaim(r.Context(), s.first, s.last)
	if err != nil {
		return fmt.Errorf("reclaim disk space: %w", err)
	}
	r.gc.Update(func(s *Report) { s.Compactions++ })
	r.gc.opts.Logger.Debug("compacted partitions to reclaim disk space", slog.Int("first", int(s.first)), slog.Int("last", int(s.last)),
		slog.Int64("bytes_left", remaining))
	return r.throttle(int(remaining))
}

// splitIntoSpans divides the ring into spans with at most maxLive bytes of live data, or a single partition.
func (r *Reclaimer) splitIntoSpans(state *ring.State, maxLive int64) ([]partitionSpan, error) {
	spans := []partitionSpan{{}}
	for i := range state.Layout {
		p := ring.Partition(i)
		size, err := r.gc.opts.Store.Partitions.Bytes(p)
		if err != nil {
			return nil, err
		}
		garbage := r.gc.opts.Store.Partitions.Garbage(p)
		live := max(int64(size)-garbage, 0)
		if s := &spans[len(spans)-1]; i == 0 || s.live+live <= maxLive {
			s.last, s.garbage, s.live = p, s.garbage+garbage, s.live+live
		} else {
			spans = append(spans, partitionSpan{first: p, last: p, garbage: garbage, live: live})
		}
	}
	return spans, nil
}

// garbage estimates the bytes that compactions would free in the whole store.
func (r *Reclaimer) garbage(state *ring.State) (bytes int64) {
	for p := range state.Layout {
		bytes += r.gc.opts.Store.Partitions.Garbage(ring.Partition(p))
	}
	return bytes
}
