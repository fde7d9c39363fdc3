package rebalance

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
)

// Report is one node's progress in a layout change (rebalance). If the report may be used to advance a partition to its
// next phase, the node fsyncs between collecting and sending it, so that a crash cannot undo what it reports (rule R2
// in docs/protocol.md).
type Report struct {
	Node         ring.NodeID      `json:"node"`
	StateVersion uint64           `json:"document"` // the node's durable cluster state version; 0 in a display-only QuickReport
	Copied       []CopyReport     `json:"copied,omitempty"`
	Dropped      []DropReport     `json:"dropped,omitempty"`
	Waiting      []ring.Partition `json:"waiting,omitempty"` // partitions whose copy to this node has not started
	Hints        int64            `json:"hints,omitempty"`
	// Leftovers counts the objects that the node still stores in partitions that it no longer replicates. Counting
	// stops at 1, because completing a rebalance depends only on whether there are any. In a display-only QuickReport
	// it stops at request.MaxLeftovers.
	Leftovers   int `json:"leftovers,omitempty"`
	RunningJobs int `json:"working,omitempty"` // partition transfers in progress on the node
	// Quarantined is true if the node is recovering a partition from a disk rollback, and therefore abstains from Paxos
	// votes.
	Quarantined bool `json:"fenced,omitempty"`
	// HasClients is true if client requests would throttle the node's transfers.
	HasClients bool `json:"clients,omitempty"`
	Progress
	Space Space  `json:"space,omitzero"`
	Error string `json:"error,omitempty"` // the error of a recently failed transfer
	// ProposalError is the error of the node's last consensus proposal to advance the rebalance, if that proposal
	// failed.
	ProposalError string `json:"undecided,omitempty"`
}

// CopyReport lists the old replicas of a moving partition whose data a receiving node has merged completely.
type CopyReport struct {
	Partition ring.Partition `json:"partition"`
	Changed   uint64         `json:"changed"`
	Sources   []ring.NodeID  `json:"sources"`
}

// DropReport states that a former replica has deleted its copy of a partition.
type DropReport struct {
	Partition ring.Partition `json:"partition"`
	Changed   uint64         `json:"changed"`
}

// leftoverCountLimit caps how many objects a Report counts in partitions that the node no longer replicates. Completing
// a rebalance depends only on whether there are any, and a full count could exceed reportTimeout.
const leftoverCountLimit = 1

// Report returns this node's rebalance progress after an fsync, so that it is safe to advance a partition to its next
// phase on that basis.
func (rb *Rebalancer) Report(ctx context.Context) (*Report, error) {
	state := rb.opts.Cluster.ClusterState()
	if state == nil {
		return &Report{Node: rb.self}, nil
	}

	// Wait until the store has applied all writes that began under an older cluster state. Otherwise the report could
	// miss hints and objects that those writes are about to store.
	if err := rb.opts.Cluster.WaitInstalled(ctx); err != nil {
		return nil, err
	}

	// The report says that no read under an older layout counts this node any more, and a read under its lease does.
	if rb.opts.AwaitLeases != nil {
		if err := rb.opts.AwaitLeases(ctx, state); err != nil {
			return nil, err
		}
	}

	r, err := rb.baseReport(ctx, state, leftoverCountLimit)
	if err != nil {
		return nil, err
	}

	// A leaving node may be shut down once it reports no hints, so confirm a zero count against the store itself.
	if me, _ := state.Member(rb.self); me.Going != "" && r.Hints == 0 {
		rb.hasHandedOver.Store(true)
		if none, err := rb.opts.Store.Hints.Empty(); err != nil {
			return nil, err
		} else if !none {
			r.Hints = 1
		}
	}

	r.StateVersion = state.Version
	r.Quarantined = len(rb.opts.Store.Epochs.Quarantined()) > 0
	rb.mu.Lock()
	for i, e := range state.Layout {
		rb.reportPartitionLocked(r, ring.Partition(i), e)
	}
	rb.mu.Unlock()

	// The fsync must follow the collection, so that all that we report is durable.
	return r, rb.opts.Store.Commits.Barrier(ctx)
}

// HasHandedOver reports whether this process has sent a Report on which the completion of its node's leave may rest.
// If the node has left without one, it did so before this process started.
func (rb *Rebalancer) HasHandedOver() bool { return rb.hasHandedOver.Load() }

// baseReport collects the fields that Report and QuickReport have in common.
func (rb *Rebalancer) baseReport(ctx context.Context, state *ring.State, leftovers int) (*Report, error) {
	r := &Report{Node: rb.self, Hints: rb.opts.Store.Hints.Count(), Space: rb.diskSpace()}
	r.HasClients = rb.opts.HasClients != nil && rb.opts.HasClients()
	var err error
	_, r.Leftovers, err = rb.opts.Store.Partitions.Leftovers(ctx, leftovers)
	if err != nil {
		return nil, err
	}
	rb.mu.Lock()
	defer rb.mu.Unlock()
	r.RunningJobs = len(rb.running)
	r.ProposalError = rb.lastProposalErr
	if rb.hasRecentFailureLocked() {
		r.Error = rb.lastFailure.err.Error()
	}
	r.Progress = rb.progressLocked(state)
	return r, nil
}

func (rb *Rebalancer) reportPartitionLocked(r *Report, p ring.Partition, e ring.Entry) {
	if slices.Contains(e.Former, rb.self) && rb.drops[p] == e.Changed && e.Phase == ring.PhaseDrop {
		r.Dropped = append(r.Dropped, DropReport{p, e.Changed})
	}
	if e.Phase != ring.PhaseCopy || !slices.Contains(Copiers(e), rb.self) {
		return
	}
	sources, known := rb.completedSourcesLocked(p, e)
	if epochs := rb.opts.Store.Epochs.Of(p); !known || epochs.Fenced || epochs.Awaited {
		r.Waiting = append(r.Waiting, p)
		return
	}
	r.Copied = append(r.Copied, CopyReport{Partition: p, Changed: e.Changed, Sources: sources})
}

const (
	maxConcurrentReports = 32
	quickReportTimeout   = 1 * time.Second // for display-only progress reports; short, because an operator is waiting
)

// QuickReports collects the members' rebalance progress for display, without making them fsync. It omits members that
// are expelled, down, or do not respond within a second.
func (rb *Rebalancer) QuickReports(ctx context.Context, members []ring.Member) map[ring.NodeID]*Report {
	return rb.collectReports(ctx, activeMemberIDs(members), requestHeader{Kind: kindReport, Quick: true})
}

// activeMemberIDs returns the members that have not been expelled.
func activeMemberIDs(members []ring.Member) (ids []ring.NodeID) {
	for _, m := range members {
		if m.Going != ring.Expelled {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// collectReports requests rebalance progress reports from the live nodes among ids concurrently.
func (rb *Rebalancer) collectReports(ctx context.Context, ids []ring.NodeID, header requestHeader) map[ring.NodeID]*Report {
	reports := map[ring.NodeID]*Report{}
	var mu sync.Mutex // guards reports
	// Errors are ignored: a node whose progress report cannot be fetched is absent from the result.
	_ = background.RunParallel(maxConcurrentReports, ids, func(id ring.NodeID) error {
		if !rb.opts.Cluster.Up(id) {
			return nil
		}
		r, err := rb.fetchReport(ctx, id, header)
		rb.recordResponse(id, err == nil)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			reports[id] = r
		}
		return err
	})
	return reports
}

func (rb *Rebalancer) recordResponse(id ring.NodeID, responded bool) {
	now := rb.opts.Clock.Now()
	rb.mu.Lock()
	defer rb.mu.Unlock()
	rb.unresponsive.observe(id, !responded, now)
}

// UnresponsiveSince returns the time since which a node has failed to respond to report requests. It returns zero if
// the last request succeeded or none was sent.
func (rb *Rebalancer) UnresponsiveSince(id ring.NodeID) time.Time {
	rb.mu.Lock()
	defer rb.mu.Unlock()
	return rb.unresponsive[id]
}

// fetchReport requests a rebalance progress report from a node, which may be this one.
func (rb *Rebalancer) fetchReport(ctx context.Context, id ring.NodeID, header requestHeader) (*Report, error) {
	if id == rb.self {
		return rb.localReport(ctx, header)
	}
	timeout := reportTimeout
	if header.Quick {
		timeout = quickReportTimeout
	}
	resp, _, err := rb.call(ctx, id, timeout, header, nil)
	if err != nil {
		return nil, err
	}
	if resp.Report == nil || resp.Report.Node != id || !resp.Report.isValid() {
		return nil, streaming.ErrMalformed
	}
	return resp.Report, nil
}

// localReport returns this node's rebalance progress: best effort if the request is only for display, and otherwise
// after an fsync, because a partition may be advanced to its next phase on that basis.
func (rb *Rebalancer) localReport(ctx context.Context, header requestHeader) (*Report, error) {
	if header.Quick {
		return rb.QuickReport(ctx)
	}
	return rb.Report(ctx)
}

// isValid reports whether all counts in a received report are non-negative.
func (r *Report) isValid() bool {
	p := r.Progress
	return min(r.Hints, int64(r.Leftovers), int64(r.RunningJobs), int64(p.Received), int64(p.Copying), int64(p.HandedOver)) >= 0 &&
		min(p.Fetched, p.Remaining, p.Sent, p.RateIn, p.RateOut, r.Space.Free, r.Space.Watermark) >= 0
}
