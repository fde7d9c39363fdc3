package gc

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const (
	// A span of partitions is compacted once 1/compactRatio of it is garbage, which limits the cost to a few bytes
	// written per byte freed. eagerCompactRatio applies after a bucket or partition was dropped, and while disk space is short.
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
	hasDropped    bool  // some of the garbage is a partition that has moved to other nodes
}

// Expedite makes the next run compact even a small fraction of garbage. It is called after a bucket has been purged.
func (r *Reclaimer) Expedite() {
	r.expedited.Store(true)
	r.Compactor.Kick()
}

// compactGarbage compacts the partitions that have shrunk much or have moved away. Otherwise their disk space
// would not be freed until new writes triggered a compaction there.
func (r *Reclaimer) compactGarbage(state *ring.State) error {
	if state == nil {
		return nil
	}

	// A failure of one kind of work must not keep the others from freeing space.
	return errors.Join(r.countDropped(state), r.gc.opts.Store.Partitions.ReclaimDiscarded(r.Context()), r.compactSpans(state))
}

// compactSpans compacts the spans in which a large enough fraction is garbage, if a compaction is due.
func (r *Reclaimer) compactSpans(state *ring.State) error {
	partitions := r.gc.opts.Store.Partitions
	expedited := r.expedited.Swap(false)
	if !r.isCompactionDue(r.garbage(state), expedited) {
		return nil
	}
	r.lastCompaction = r.gc.opts.Clock.Now()

	maxLive := int64(maxSpanBytes)
	if space := r.gc.opts.Store.Space.State(); space.Known {
		maxLive = min(maxLive, int64(space.Free)/freeDivisor)
	}
	spans, err := r.splitIntoSpans(state, maxLive)
	if err != nil {
		return err
	}

	isEager := expedited || partitions.IsShortOfSpace()
	compacted := false
	for _, s := range spans {
		ratio := int64(compactRatio)
		if isEager || s.hasDropped {
			ratio = eagerCompactRatio
		}
		if s.garbage == 0 || s.garbage*ratio < s.garbage+s.live {
			continue
		}
		if err := r.compactSpan(s); err != nil {
			return err
		}
		compacted = true
	}

	if !compacted {
		return nil
	}
	return partitions.ReclaimUnreferenced(r.Context())
}

// countDropped finds the partitions that were dropped, but not yet compacted, before the node started.
func (r *Reclaimer) countDropped(state *ring.State) error {
	for p := 0; !r.countedDropped && p < len(state.Layout); p++ {
		err := r.gc.opts.Store.Partitions.CountDropped(ring.Partition(p))
		if errors.Is(err, storage.ErrNoClusterState) { // the store has yet to install the state
			return nil
		}
		if err != nil {
			return err
		}
	}

	r.countedDropped = true
	return nil
}

// isCompactionDue reports whether the given bytes of garbage in the whole store are worth a search for spans.
func (r *Reclaimer) isCompactionDue(garbage int64, expedited bool) bool {
	space := r.gc.opts.Store.Space.State()
	idle := r.gc.opts.Clock.Now().Sub(r.lastCompaction)
	switch {
	case garbage == 0:
		return false
	case expedited || idle >= idleCompactDelay:
		return true
	case garbage < minCompactBytes:
		return false
	case idle >= compactInterval || space.Level != storage.SpaceOK:
		return true
	}
	return r.gc.opts.Store.Partitions.IsShortOfSpace() && garbage >= int64(space.Free)/urgentDivisor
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
		isDropped := garbage > 0 && live == 0 && !state.Entry(p).StoresWrites(r.gc.opts.Self)

		if i > 0 && spans[len(spans)-1].live+live > maxLive {
			spans = append(spans, partitionSpan{first: p})
		}
		s := &spans[len(spans)-1]
		s.last = p
		s.garbage += garbage
		s.live += live
		s.hasDropped = s.hasDropped || isDropped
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
