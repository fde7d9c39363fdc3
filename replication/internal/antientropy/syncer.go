package antientropy

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is the view of the cluster that a Syncer needs.
type Cluster interface {
	streaming.Cluster
	// Deliver merges an object into another node's copy. It returns nil once that node has fsynced the result.
	Deliver(ctx context.Context, to ring.NodeID, bucket, key string, object *causal.Object) error
}

// Options configure a Syncer. All fields but Interval are required.
type Options struct {
	Store      *storage.Store
	Cluster    Cluster
	Clock      clock.Clock
	Logger     *slog.Logger
	SyncBudget background.Budget // throttles comparisons and the objects that they transfer
	TreeBudget background.Budget // throttles Merkle tree builds

	// Interval is the average time between two Merkle tree comparisons of a partition. Zero means DefaultInterval. A
	// negative value disables scheduled comparisons and tree builds, so that only the missed writes reported by
	// MarkDirty are repaired.
	Interval time.Duration
}

// DefaultInterval is the default time between Merkle tree comparisons of a partition. It is short enough to repair
// within minutes the writes that hinted handoff and read repair missed. For replicas in sync, each interval costs one
// small message per partition.
const DefaultInterval = time.Minute

// treeRebuildInterval is the average interval between rebuilds of a Merkle tree. A rebuild reads the whole partition,
// so it also scrubs the disk. With N = 3, a weekly scrub is likely to find silent corruption before a second replica is
// affected.
const treeRebuildInterval = 7 * 24 * time.Hour

const (
	nodeUpDelay       = 3 * time.Second  // delays comparisons with a node that is back up, so that hinted handoff goes first
	pushTimeout       = 10 * time.Second // bounds sending one object to a peer, which may be throttled
	maxInFlightPushes = 8                // objects sent concurrently to one peer
	treeRetryDelay    = 10 * time.Second // the delay before a failed Merkle tree build is retried
)

// digestPageBytes limits the object bytes that are read to produce one page of digests.
const digestPageBytes = 2 << 20

// Stats holds the anti-entropy counters since startup, and the backlog of key ranges in which a peer is known to have
// missed writes.
type Stats struct {
	Comparisons int64 `metric:"exchange_total" help:"Anti-entropy comparisons of a partition with another replica."`
	Equal       int64 `metric:"exchange_equal_total" help:"Comparisons that found both replicas equal."`
	Unknown     int64 `metric:"exchange_unknown_total" help:"Comparisons postponed because a Merkle tree was still being built."`
	Failed      int64 `metric:"exchange_failed_total" help:"Failed comparisons, which are retried."`
	Messages    int64 `metric:"exchange_messages_total" help:"Messages sent to compare and repair replicas."`
	BytesOut    int64 `metric:"exchange_out_bytes_total" help:"Bytes sent in comparisons that this node started."`
	BytesIn     int64 `metric:"exchange_in_bytes_total" help:"Bytes received in comparisons that this node started."`
	Segments    int64 `metric:"exchange_segments_total" help:"Segments, each 1/1024 of a partition, that were compared key by key."`
	Keys        int64 `metric:"exchange_keys_total" help:"Keys compared by their digests."`
	Pulled      int64 `metric:"exchange_pulled_total" help:"Objects fetched from another replica because this node lacked them."`
	Pushed      int64 `metric:"exchange_pushed_total" help:"Objects sent to another replica that lacked them."`
	Trees       int64 `metric:"exchange_trees_built_total" help:"Merkle trees built."`

	Dirty       int       `metric:"exchange_dirty_segments" help:"Segments in which a replica is known to have missed writes."`
	DirtyOldest time.Time // when the oldest unrepaired missed write was recorded; zero if there is none
	DirtySynced int64     // segments (Merkle leaves) that were synchronized because a peer had missed a write
}

// Syncer runs anti-entropy for one node. The embedded Worker compares partitions with other replicas, and Builder
// builds the Merkle trees.
type Syncer struct {
	*background.Worker
	background.Counters[Stats]
	Builder *background.Worker
	opts    Options
	self    ring.NodeID
	client  streaming.Client
	source  streaming.Source

	// Accessed only by the worker goroutine.
	jitter       jitterSource
	state        *ring.State               // the cluster state from which the schedule of Merkle tree comparisons was built
	nextSync     map[replicaPair]time.Time // when each partition is next compared with each peer
	duePairs     []replicaPair             // Merkle tree comparisons that are due, but have not run yet
	nextScan     time.Time                 // when the schedule is next checked for Merkle tree comparisons that are due
	pendingDiffs []*treeDiff               // Merkle tree differences that are not synchronized yet

	mu       sync.Mutex                  // guards the fields below
	dirty    map[replicaPair]*dirtyEntry // key ranges in which a peer is known to have missed writes
	syncing  dirtyEntry                  // a copy of the entry that syncDirty has removed from dirty, but not yet synchronized
	returned []ring.NodeID               // nodes that came back up since the comparison schedule was last updated
}

// New returns a Syncer. The caller must start both its Worker and its Builder.
func New(opts Options) *Syncer {
	opts.Interval = cmp.Or(opts.Interval, DefaultInterval)
	s := &Syncer{opts: opts, self: opts.Store.NodeID(), dirty: map[replicaPair]*dirtyEntry{}}
	s.source = streaming.Source{Store: opts.Store, Node: opts.Cluster, Budget: opts.SyncBudget, DigestBytes: digestPageBytes, DigestCost: 1}
	s.client = streaming.Client{Cluster: opts.Cluster, Clock: opts.Clock, Budget: opts.SyncBudget, OnCall: func(out, in int) {
		s.Update(func(stats *Stats) {
			stats.Messages++
			stats.BytesOut += int64(out)
			stats.BytesIn += int64(in)
		})
	}}
	s.jitter = s.newJitter(1)
	s.Worker = background.NewWorker(background.WorkerOptions{
		Name: "anti-entropy", Clock: opts.Clock, Logger: opts.Logger, Work: s.runOnce, WakeOn: background.StateChanged | background.DataRepaired,
	})
	builder := &treeBuilder{syncer: s, jitter: s.newJitter(2), nextBuild: map[ring.Partition]time.Time{}}
	s.Builder = background.NewWorker(background.WorkerOptions{
		Name: "hash-trees", Clock: opts.Clock, Logger: opts.Logger, Work: builder.buildNext, WakeOn: background.StateChanged | background.DataRepaired, ShareLifetimeWith: s.Worker,
	})
	return s
}

// NotifyUp reports that a node is up again, so that the partitions shared with it are compared within seconds.
func (s *Syncer) NotifyUp(id ring.NodeID) {
	s.mu.Lock()
	if !slices.Contains(s.returned, id) {
		s.returned = append(s.returned, id)
	}
	s.mu.Unlock()
	s.Kick()
}

// Stats returns a snapshot of the counters.
func (s *Syncer) Stats() Stats {
	stats := s.Counters.Stats()
	s.mu.Lock()
	defer s.mu.Unlock()
	stats.Dirty = s.syncing.segments.Len()
	stats.DirtyOldest = s.syncing.since
	for _, entry := range s.dirty {
		stats.Dirty += entry.segments.Len()
		if stats.DirtyOldest.IsZero() || entry.since.Before(stats.DirtyOldest) {
			stats.DirtyOldest = entry.since
		}
	}
	return stats
}

// jitterSource randomizes delays so that periodic work does not run in lockstep. Each goroutine has its own, seeded
// from the node ID, so that in a simulation its random numbers do not depend on other goroutines.
type jitterSource struct{ source *rand.Rand }

func (s *Syncer) newJitter(stream uint64) jitterSource {
	return jitterSource{rand.New(rand.NewPCG(uint64(s.self), stream))}
}

// around returns a random duration within 25% of d.
func (j jitterSource) around(d time.Duration) time.Duration { return d*3/4 + j.upTo(d/2) }

// upTo returns a random duration in [0, d).
func (j jitterSource) upTo(d time.Duration) time.Duration {
	return time.Duration(j.source.Int64N(int64(max(d, 1))))
}
