package datapath

import (
	"log/slog"
	"sync/atomic"

	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// Node holds the parts of a node that all requests use. It is immutable.
type Node struct {
	Self        ring.NodeID
	Store       *storage.Store
	Replica     *replica.Replica
	RPC         *rpc.Endpoint
	Agent       *consensus.Agent // provides the current cluster state
	Peers       *peers.Peers
	Health      *health.Health
	AntiEntropy *antientropy.Syncer // is notified of replicas that have missed a write
	Clock       clock.Clock
	ClusterTime *ClusterClock
	Lifecycle   *background.Lifecycle
	Counters    *Counters
	Tracer      trace.Tracer
	Rand        func() uint64
	Log         *slog.Logger
}

// Counters are the coordinator's metrics. They start at zero with the process and only increase.
type Counters struct {
	Messages       atomic.Int64 `metric:"messages_total" help:"Reads and writes sent to other replicas."`
	Forwards       atomic.Int64 `metric:"forwards_total" help:"Client requests forwarded to a replica of their key."`
	Relays         atomic.Int64 `metric:"relays_total" help:"Requests relayed to their coordinator for a node that could not reach it."`
	WriteConflicts atomic.Int64 `metric:"write_conflicts_total" help:"Conditional writes that failed with write_conflict, because they may have been stored but may have lost a race."`
	Updates        atomic.Int64 `metric:"updates_total" help:"Atomic updates, such as INCR, that this node has completed as their key's coordinator."`
	UpdateBatches  atomic.Int64 `metric:"update_batches_total" help:"Batches in which those updates were completed, each with one ballot and at most one write."`
	EvictedPins    atomic.Int64 `metric:"retry_records_evicted_total" help:"Writes that made their key forget an earlier retry, whose first attempt could then reappear."`
	Overwrites     atomic.Int64 `metric:"overwrites_total" help:"Puts that were repeated to replace a version that their coordinator had missed."`
	Slow           atomic.Int64 `metric:"slow_requests_total" help:"Client requests that took more than 50 ms."`
	Silent         atomic.Int64 `metric:"silent_total" help:"Requests to replicas that exceeded the replica timeout, so that another node was tried."`
	Hedges         atomic.Int64 `metric:"hedged_reads_total" help:"Reads that contacted an additional replica because another one was slow."`
	ReadsShared    atomic.Int64 `metric:"shared_reads_total" help:"Reads that were coalesced with concurrent reads of the same key."`
	ReadsLeased    atomic.Int64 `metric:"leased_reads_total" help:"Reads that the key's coordinator served locally under a read lease."`
	ListingSkipped atomic.Int64 `metric:"listing_skipped_total" help:"Deleted and expired keys that scans had to skip."`
	Dirty          atomic.Int64 `metric:"dirty_total" help:"Writes left to anti-entropy because a live replica did not acknowledge them in time."`
	Repairs        atomic.Int64 `metric:"read_repairs_total" help:"Stale replicas updated by read repair."`
	RepairsFailed  atomic.Int64 `metric:"read_repairs_failed_total" help:"Stale replicas that read repair failed to update."`
	Overloads      atomic.Int64 `metric:"overloads_total" help:"Client requests rejected because too many were queued."`
	QuorumsLost    atomic.Int64 `metric:"quorums_lost_total" help:"Client requests that failed because too few replicas responded."`
	Fenced         atomic.Int64 `metric:"fenced_total" help:"Partitions that were quarantined."`
	HintsRefused   atomic.Int64 `metric:"hints_refused_total" help:"Hints that this node could not store, for example for lack of space."`
	Hurried        atomic.Int64 `metric:"hurried_total" help:"Requests that left a slow replica to anti-entropy because too many were already waiting for one."`
}
