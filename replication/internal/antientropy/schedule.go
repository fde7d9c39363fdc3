package antientropy

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// replicaPair identifies a local partition and one of its other replicas.
type replicaPair struct {
	partition ring.Partition
	node      ring.NodeID
}

// compare orders replicaPairs by partition and then by peer. A total order keeps simulations deterministic.
func (p replicaPair) compare(q replicaPair) int {
	return cmp.Or(cmp.Compare(p.partition, q.partition), cmp.Compare(p.node, q.node))
}

// runOnce does one step of each kind of anti-entropy: it repairs writes that a peer is known to have missed
// (syncDirty), and advances the scheduled Merkle tree comparisons. It always does both, because a peer that is too slow
// for the write load keeps missing writes, which would otherwise starve the schedule.
func (s *Syncer) runOnce(background.Event) (time.Duration, error) {
	state := s.opts.Cluster.ClusterState()
	now := s.opts.Clock.Now()
	if state == nil {
		return background.UntilEvent, nil
	}
	s.updateSchedule(state, now)
	return min(s.syncDirty(now), s.syncScheduled(state, now)), nil
}

// scanInterval is the minimum time between two searches for Merkle tree comparisons that are due. A search visits every
// pair of partition and peer: with 4,096 partitions, searching after each comparison used a sixth of a core. A longer
// interval also batches more comparisons, but it must stay small relative to Options.Interval and nodeUpDelay.
func (s *Syncer) scanInterval() time.Duration {
	return min(max(s.opts.Interval/30, 250*time.Millisecond), 2*time.Second)
}

// syncScheduled synchronizes one partition whose Merkle trees were found to differ or, if there is none, runs the next
// batch of tree comparisons that are due. If nothing is due, it returns the time until the schedule is next checked.
func (s *Syncer) syncScheduled(state *ring.State, now time.Time) (delay time.Duration) {
	if s.opts.Interval < 0 {
		return background.UntilEvent
	}

	if len(s.pendingDiffs) > 0 {
		d := s.pendingDiffs[0]
		s.pendingDiffs = s.pendingDiffs[1:]
		if s.opts.Cluster.Up(d.node) { // the peer may have failed since the trees were compared
			s.reportFailure(d.replicaPair, s.syncPartition(d.replicaPair, d.segments))
		}
		return 0
	}

	if len(s.duePairs) == 0 {
		delay = s.nextScan.Sub(now)
		if delay > 0 {
			return delay
		}
		s.collectDuePairs(state, now)
		if len(s.duePairs) == 0 {
			return s.nextScan.Sub(now)
		}
	}

	pairs := s.duePairs[:min(len(s.duePairs), maxConcurrentTreeDiffs)]
	s.duePairs = s.duePairs[len(pairs):]
	s.compareTrees(state, pairs)
	return 0
}

// treeDiff lists the segments (leaves) in which a partition's Merkle tree differs between this node and a peer.
type treeDiff struct {
	replicaPair
	segments *streaming.Segments
}

// maxConcurrentTreeDiffs is the number of Merkle roots compared concurrently. Concurrent requests share packets and
// their responses share an fsync, which halves the CPU use of an idle node with 4,096 partitions.
const maxConcurrentTreeDiffs = 64

// compareTrees concurrently compares the Merkle trees of each given partition and peer, and queues the differences in
// pendingDiffs.
func (s *Syncer) compareTrees(state *ring.State, pairs []replicaPair) {
	pairs = slices.DeleteFunc(slices.Clone(pairs), func(p replicaPair) bool {
		return !s.opts.Cluster.Up(p.node) || !s.sharesPartition(state, p) // the peer may have failed or the partition moved since the comparison was queued
	})
	all := make([]*treeDiff, len(pairs))
	for i, p := range pairs {
		all[i] = &treeDiff{replicaPair: p}
	}
	errs := background.RunParallel(len(all), all, func(d *treeDiff) (err error) {
		d.segments, err = s.diffTrees(d.replicaPair)
		return err
	})
	for i, d := range all {
		s.reportFailure(d.replicaPair, errs[i])
		if d.segments != nil {
			s.pendingDiffs = append(s.pendingDiffs, d)
		}
	}
}

// collectDuePairs queues the Merkle tree comparisons that are due, oldest first, and schedules their next run. It skips
// peers that are down; NotifyUp has the schedule checked again when they return.
func (s *Syncer) collectDuePairs(state *ring.State, now time.Time) {
	next := s.opts.Interval
	for p, due := range s.nextSync {
		switch delay := due.Sub(now); {
		case !s.opts.Cluster.Up(p.node):
		case delay > 0:
			next = min(next, delay)
		default:
			s.duePairs = append(s.duePairs, p)
		}
	}
	slices.SortFunc(s.duePairs, func(p, q replicaPair) int { return cmp.Or(s.nextSync[p].Compare(s.nextSync[q]), p.compare(q)) })
	for _, p := range s.duePairs {
		s.nextSync[p] = now.Add(s.jitter.around(s.opts.Interval * time.Duration(s.countLivePeers(state, p.partition))))
	}
	s.nextScan = now.Add(max(next, s.scanInterval()))
}

// countLivePeers returns the number of the partition's other replicas that are up, and at least 1. The interval between
// Merkle tree comparisons with any one peer is multiplied by this number, so that the partition is compared once per
// Options.Interval in total.
func (s *Syncer) countLivePeers(state *ring.State, p ring.Partition) (n int) {
	for _, id := range state.Entry(p).Serving {
		if id != s.self && s.opts.Cluster.Up(id) {
			n++
		}
	}
	return max(n, 1)
}

// sharesPartition reports whether both this node and the peer serve the partition.
func (s *Syncer) sharesPartition(state *ring.State, p replicaPair) bool {
	if int(p.partition) >= len(state.Layout) || p.node == s.self {
		return false
	}
	e := state.Entry(p.partition)
	return slices.Contains(e.Serving, s.self) && slices.Contains(e.Serving, p.node)
}

// reportFailure counts and logs err, unless it is nil or the node is shutting down.
func (s *Syncer) reportFailure(p replicaPair, err error) {
	if err == nil || s.IsClosed() || errors.Is(err, storage.ErrClosed) {
		return
	}
	s.Update(func(stats *Stats) { stats.Failed++ })
	s.opts.Logger.Debug("anti-entropy failed; will retry",
		slog.Int("partition", int(p.partition)), slog.String("with", p.node.String()), slog.String("error", err.Error()))
}

// updateSchedule adapts the scheduled Merkle tree comparisons and the record of missed writes to the cluster state, and
// brings forward the comparisons with nodes that have just come back up.
func (s *Syncer) updateSchedule(state *ring.State, now time.Time) {
	s.mu.Lock()
	returned := s.returned
	s.returned = nil
	if s.state != state {
		maps.DeleteFunc(s.dirty, func(p replicaPair, _ *dirtyEntry) bool { return !s.sharesWrites(state, p) })
	}
	s.mu.Unlock()

	if s.state == state && len(returned) == 0 || s.opts.Interval < 0 {
		s.state = state
		return
	}

	old := s.nextSync
	s.state = state
	s.nextSync = map[replicaPair]time.Time{}
	s.nextScan = now
	// Iterate in a fixed order, so that the random delays of the comparisons are reproducible in simulations.
	for i, e := range state.Layout {
		for _, id := range e.Serving {
			p := replicaPair{ring.Partition(i), id}
			if !s.sharesPartition(state, p) {
				continue
			}
			due, known := old[p]
			switch {
			case old == nil && s.opts.Store.WAL.MayHaveLostWrites(): // no hint has those writes
				due = now
			case slices.Contains(returned, id):
				due = now.Add(nodeUpDelay + s.jitter.upTo(nodeUpDelay))
			case !known:
				due = now.Add(s.jitter.upTo(s.opts.Interval * time.Duration(len(e.Serving)-1)))
			}
			s.nextSync[p] = due
		}
	}
}
