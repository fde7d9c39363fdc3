package rebalance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is the view of the cluster that a Rebalancer needs.
type Cluster interface {
	streaming.Cluster
	background.StorageNode
	// Deliver merges an object into another node's copy. It returns nil once that node has fsynced the result.
	Deliver(ctx context.Context, to ring.NodeID, bucket, key string, object *causal.Object) error
	// SortByProximity sorts nodes by distance from this one, nearest first.
	SortByProximity(ids []ring.NodeID)
	// Propose submits an edit of the cluster state to consensus. If the edit returns nil, nothing changes.
	Propose(ctx context.Context, edit func(*ring.State) (*ring.State, error)) error
}

// Acceptor holds the node's promises to conditional writes, which move with a partition's objects.
type Acceptor interface {
	// ExportPromises returns the promises for a partition.
	ExportPromises(p ring.Partition) ballot.Promises
	// ImportPromises adopts another node's promises durably.
	ImportPromises(ctx context.Context, promises ballot.Promises) error
}

// Options configure a Rebalancer. All fields are required.
type Options struct {
	Store    *storage.Store
	Cluster  Cluster
	Acceptor Acceptor
	Budget   background.Budget
	Clock    clock.Clock
	Logger   *slog.Logger
	// HasClients, if set, reports whether client requests would throttle this node's transfers.
	HasClients func() bool
	// AwaitLeases, if set, waits until the read leases that this node has granted under earlier layouts have expired.
	AwaitLeases func(context.Context, *ring.State) error
}

const (
	pollInterval      = 250 * time.Millisecond // how often transfers and progress reports are checked during a rebalance
	rpcTimeout        = 30 * time.Second       // long, because the peer may be throttling its background work
	maxConcurrentJobs = 4
	reportTimeout     = 2 * time.Second // for a member's progress report; short, because only nodes believed to be up are polled
)

// digestPageBytes limits the object bytes that are read to produce one page of key digests. The background I/O budget
// is charged per page, so this is also the granularity at which those reads are throttled.
const digestPageBytes = 512 << 10

// Stats holds the rebalancing counters since startup.
type Stats struct {
	BytesIn      int64 `metric:"transfer_in_bytes_total" help:"Bytes received in layout changes."`
	BytesOut     int64 `metric:"transfer_out_bytes_total" help:"Bytes sent in layout changes."`
	Pages        int64 `metric:"transfer_pieces_total" help:"Pages of objects received in layout changes."`
	Resumed      int64 `metric:"transfer_resumed_total" help:"Partition copies resumed after a restart."`
	BadChecksums int64 `metric:"transfer_bad_checksums_total" help:"Rebalancing messages requested again after a checksum mismatch."`
	Copied       int64 // partition copies completed
	Pushed       int64 `metric:"transfer_pushed_total" help:"Objects that a former replica sent to a new one that lacked them."`
	Dropped      int64 `metric:"transfer_dropped_total" help:"Partitions deleted from this node after they moved to other nodes."`
	Failed       int64 `metric:"transfer_failed_total" help:"Failed partition transfers, which are retried."`
}

// Rebalancer carries out layout changes on one node. The embedded Worker transfers partition data, and the Driver
// worker proposes each partition's next phase (copy, switch, drop) to consensus.
type Rebalancer struct {
	*background.Worker
	background.Counters[Stats]
	Driver   *background.Worker
	opts     Options
	self     ring.NodeID
	source   streaming.Source
	bytesIn  rateMeter
	bytesOut rateMeter

	pageScale     atomic.Int64 // see adaptPageScale
	hasHandedOver atomic.Bool

	mu      sync.Mutex // guards the fields below
	running map[ring.Partition]bool
	retryAt map[ring.Partition]time.Time // earliest time of each partition's next transfer attempt
	copies  map[ring.Partition]*streaming.FillProgress
	// drops holds the partitions that this node has handed over to their new replicas and durably deleted. The value is
	// the partition's ring.Entry.Changed at the time, which distinguishes this move of the partition from a later one.
	drops           map[ring.Partition]uint64
	lastFailure     jobFailure
	lastProposalErr string
	baseline        sentBaseline
	unresponsive    sinceByNode // since when each node has failed to respond to progress report requests
}

// New returns a Rebalancer. The caller must start both its Worker and its Driver, but not before the node can propose
// and install cluster states.
func New(opts Options) *Rebalancer {
	rb := &Rebalancer{
		opts: opts, self: opts.Store.NodeID(), running: map[ring.Partition]bool{}, retryAt: map[ring.Partition]time.Time{},
		copies: map[ring.Partition]*streaming.FillProgress{}, drops: map[ring.Partition]uint64{}, unresponsive: sinceByNode{},
		source: streaming.Source{Store: opts.Store, Node: opts.Cluster, Budget: opts.Budget, DigestBytes: digestPageBytes, DigestCost: streaming.CompareCost},
	}
	rb.Worker = background.NewWorker(background.WorkerOptions{
		Name: "transfer", Clock: opts.Clock, Logger: opts.Logger, Work: rb.scheduleJobs, WakeOn: background.StateChanged | background.DataRepaired,
	})
	driver := &phaseDriver{rb: rb, unresponsive: sinceByNode{}, responsive: sinceByNode{}}
	rb.Driver = background.NewWorker(background.WorkerOptions{
		Name: "layout-change", Clock: opts.Clock, Logger: opts.Logger, Work: driver.runOnce, WakeOn: background.StateChanged, ShareLifetimeWith: rb.Worker,
	})
	rb.bytesIn.clock = opts.Clock
	rb.bytesOut.clock = opts.Clock
	return rb
}

// Stats returns a snapshot of the counters.
func (rb *Rebalancer) Stats() Stats {
	s := rb.Counters.Stats()
	s.BytesIn = rb.bytesIn.Load()
	s.BytesOut = rb.bytesOut.Load()
	return s
}

// Copiers returns the nodes of a moving partition's new replica set, e.Next, that must copy the partition's data before
// the new set serves reads. Normally these are the joining replicas. If the replica set shrinks, all of e.Next must
// copy, because an acknowledged write or a promise may otherwise be on fewer than a majority of the remaining nodes.
func Copiers(e ring.Entry) []ring.NodeID {
	if len(e.Next) < len(e.Serving) {
		return e.Next
	}
	return slices.DeleteFunc(slices.Clone(e.Next), func(id ring.NodeID) bool { return slices.Contains(e.Serving, id) })
}

// scheduleJobs starts pending transfers, up to maxConcurrentJobs, preferring those that have not been attempted yet.
// Each job triggers another call when it finishes.
func (rb *Rebalancer) scheduleJobs(events background.Event) (time.Duration, error) {
	jobs, waiting := rb.pendingJobs()
	now := rb.opts.Clock.Now()
	rb.mu.Lock()
	defer rb.mu.Unlock()

	// A new cluster state or a repair of local data may have unblocked failed partition transfers, so cancel their
	// retry delays.
	if events&^background.Kick != 0 {
		for p, until := range rb.retryAt {
			if until.After(now) {
				rb.retryAt[p] = now
			}
		}
	}

	// Back off from all copies after one has failed for lack of space, because each retry fetches a page in vain.
	if errors.Is(rb.lastFailure.err, storage.ErrFull) && !rb.lastFailure.push && now.Sub(rb.lastFailure.at).Abs() < failureTTL {
		jobs = slices.DeleteFunc(jobs, func(j transferJob) bool { return !j.push })
	}

	slices.SortStableFunc(jobs, func(a, b transferJob) int { return rb.retryAt[a.partition].Compare(rb.retryAt[b.partition]) })
	for _, j := range jobs {
		if len(rb.running) < maxConcurrentJobs && !rb.running[j.partition] && !now.Before(rb.retryAt[j.partition]) {
			rb.running[j.partition] = true
			rb.Go(func() { rb.runJob(j) })
		}
	}

	pause := background.UntilEvent
	if len(jobs) > 0 || waiting {
		pause = pollInterval
	}
	if rb.hasRecentFailureLocked() {
		return pause, fmt.Errorf("partition %d: %w", rb.lastFailure.partition, rb.lastFailure.err)
	}
	return pause, nil
}

func (rb *Rebalancer) runJob(j transferJob) {
	run := rb.copyPartition
	if j.push {
		run = rb.pushPartition
	}
	if err := run(j); err != nil && !errors.Is(err, background.ErrPartitionMoved) && !rb.IsClosed() {
		rb.recordFailure(j, err)
	}
	rb.mu.Lock()
	delete(rb.running, j.partition)
	rb.retryAt[j.partition] = rb.opts.Clock.Now().Add(pollInterval)
	rb.mu.Unlock()
	rb.Kick()
}

// jobFailure records the most recent failure of a transfer.
type jobFailure struct {
	transferJob
	err error // nil if no transfer has failed
	at  time.Time
}

// hasRecentFailureLocked reports whether a partition transfer failed within failureTTL and still needs to be done. A
// failure is ignored if the partition's replicas or rebalance phase have changed since, because peers with a newer
// cluster state routinely reject outdated transfers.
func (rb *Rebalancer) hasRecentFailureLocked() bool {
	f := &rb.lastFailure
	moved := f.changed != 0 && rb.opts.Cluster.ClusterState().Entry(f.partition).Changed != f.changed
	return f.err != nil && !moved && rb.opts.Clock.Now().Sub(f.at) < failureTTL
}

func (rb *Rebalancer) recordFailure(j transferJob, err error) {
	rb.Update(func(s *Stats) { s.Failed++ })
	rb.mu.Lock()
	rb.lastFailure = jobFailure{j, err, rb.opts.Clock.Now()}
	rb.mu.Unlock()
}

// transferJob is either a copy of a partition to this node, or a push of a former replica's data to the current
// replicas.
type transferJob struct {
	partition ring.Partition
	changed   uint64
	push      bool
}

// pendingJobs returns the partition transfers that the current cluster state requires of this node. The second result
// is true if more transfers may become necessary without a new cluster state, so that the caller must check again
// periodically.
func (rb *Rebalancer) pendingJobs() (jobs []transferJob, waiting bool) {
	state := rb.opts.Cluster.ClusterState()
	if state == nil {
		return nil, false // no need to poll: the first cluster state wakes the rebalance worker
	}
	if state.Change != nil && state.Change.Paused {
		return nil, false
	}

	leftovers, _, err := rb.opts.Store.Partitions.Leftovers(rb.Context(), 0)
	if errors.Is(err, storage.ErrNoClusterState) {
		// The store has not installed a cluster state yet, so it cannot tell which partitions this node must hand over.
		// The rebalance worker need not poll for that, because the installation wakes it.
		return nil, false
	}
	if err != nil {
		if !rb.IsClosed() {
			rb.recordFailure(transferJob{}, err)
		}
		return nil, !errors.Is(err, storage.ErrClosed)
	}

	for i, entry := range state.Layout {
		p := ring.Partition(i)
		switch {
		case rb.opts.Store.Epochs.Of(p).Fenced:
			waiting = waiting || state.Change != nil || !entry.StoresWrites(rb.self)
		case entry.Phase == ring.PhaseCopy && slices.Contains(Copiers(entry), rb.self):
			// A rebalance is moving the partition to this node. Keep polling even after the data of all live old
			// replicas has been copied, because an old replica that was down may come back with more data to merge.
			waiting = true
			if !rb.isCopyComplete(state, p) {
				jobs = append(jobs, transferJob{p, entry.Changed, false})
			}
		case entry.StoresWrites(rb.self):
		case slices.Contains(leftovers, p), slices.Contains(entry.Former, rb.self) && !rb.hasDropped(p, entry.Changed):
			jobs = append(jobs, transferJob{p, entry.Changed, true})
		}
	}
	return jobs, waiting
}

// currentEntry returns the current cluster state, and the replicas and rebalance phase of the partition being
// transferred. It returns background.ErrPartitionMoved if they have changed since the transfer was scheduled, or if the
// rebalance is paused.
func (rb *Rebalancer) currentEntry(j transferJob) (*ring.State, ring.Entry, error) {
	state := rb.opts.Cluster.ClusterState()
	e := state.Entry(j.partition)
	if e.Changed != j.changed || state.Change != nil && state.Change.Paused {
		return nil, ring.Entry{}, background.ErrPartitionMoved
	}
	return state, e, rb.Context().Err()
}
