package antientropy

import (
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// dirtyEntry lists the dirty segments of a partition: the key ranges, one per Merkle leaf, in which a peer may have
// missed a write. Entries are kept only in memory, because after a restart the scheduled Merkle tree comparisons find
// the same differences.
type dirtyEntry struct {
	segments streaming.Segments
	since    time.Time // when the peer's first missed write in this partition was recorded
	due      time.Time // when to next try to synchronize the key ranges that the peer missed
	failures int
}

// Key ranges in which a peer may have missed a write (dirty segments) are synchronized after a delay, with exponential
// backoff on failure. The peer probably missed the write because it was overloaded, and sending it again immediately
// would not help.
const (
	dirtySyncDelay  = time.Second
	maxDirtyBackoff = time.Minute
)

// MarkDirty records that the given peer may have missed a write to a key, because the peer was too slow, or was down
// and no hint was stored. The key's range is then synchronized soon or, during a rebalance, once both nodes serve the
// partition. If either is no replica, MarkDirty does nothing, and scheduled Merkle tree comparisons find the difference.
func (s *Syncer) MarkDirty(key storage.Key, node ring.NodeID) {
	state := s.opts.Cluster.ClusterState()
	if state == nil {
		return
	}
	pos := key.Position()
	p := replicaPair{pos.Partition(state.Partitions), node}
	if s.sharesWrites(state, p) && s.addSegment(p, pos.Segment(state.Partitions)) {
		s.Kick()
	}
}

// sharesWrites is like sharesPartition, but includes both replica sets of a moving partition, because a new replica can
// miss a write after it has copied that key.
func (s *Syncer) sharesWrites(state *ring.State, p replicaPair) bool {
	e := state.Entry(p.partition)
	return p.node != s.self && e.StoresWrites(s.self) && e.StoresWrites(p.node)
}

// addSegment records that a peer may have missed a write in a segment (one Merkle leaf) of a partition. It reports
// whether this is the first such segment for that peer and partition.
func (s *Syncer) addSegment(p replicaPair, segment ring.Segment) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entry := s.dirty[p]
	first = entry == nil
	if first {
		now := s.opts.Clock.Now()
		entry = &dirtyEntry{since: now, due: now.Add(dirtySyncDelay)}
		s.dirty[p] = entry
	}
	entry.segments.Add(segment)
	return first
}

// syncDirty picks the peer and partition whose repair is due first, and synchronizes the key ranges in which that peer
// may have missed writes. If no repair is due, it returns the time until the next one.
func (s *Syncer) syncDirty(now time.Time) (delay time.Duration) {
	s.mu.Lock()
	p, delay := s.nextDirtyLocked(now)
	if delay > 0 {
		s.mu.Unlock()
		return delay
	}

	// Remove the entry before synchronizing, so that a write that is missed meanwhile starts a new one.
	entry := s.dirty[p]
	delete(s.dirty, p)
	s.syncing = *entry
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.syncing = dirtyEntry{}
	}()

	s.Update(func(stats *Stats) { stats.Comparisons++ })
	err := s.syncPartition(p, &entry.segments)
	s.reportFailure(p, err)
	if err != nil {
		s.requeueDirty(p, entry)
		return 0
	}
	s.Update(func(stats *Stats) { stats.DirtySynced += int64(entry.segments.Len()) })
	return 0
}

// nextDirtyLocked returns the partition and live peer whose missed writes are due to be synchronized first, and the
// time until they are due.
func (s *Syncer) nextDirtyLocked(now time.Time) (first replicaPair, delay time.Duration) {
	delay = background.UntilEvent
	for p, entry := range s.dirty {
		if !s.opts.Cluster.Up(p.node) || !s.sharesPartition(s.state, p) {
			continue // NotifyUp or the next cluster state wakes the worker
		}
		if until := entry.due.Sub(now); until < delay || until == delay && p.compare(first) < 0 {
			first = p
			delay = until
		}
	}
	return first, delay
}

// requeueDirty schedules a retry, with a longer backoff, after a failure to synchronize the key ranges in which a peer
// may have missed writes.
func (s *Syncer) requeueDirty(p replicaPair, entry *dirtyEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.sharesWrites(s.state, p) {
		return
	}
	entry.failures++
	entry.due = s.opts.Clock.Now().Add(min(dirtySyncDelay<<min(entry.failures, 10), maxDirtyBackoff))
	if added := s.dirty[p]; added != nil {
		entry.segments.Union(&added.segments)
	}
	s.dirty[p] = entry
}
