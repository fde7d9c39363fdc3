package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// QuarantineCluster is the view of the cluster that a Quarantiner needs.
type QuarantineCluster interface {
	background.StorageNode
	// FetchEpochs fetches another member's GC epochs for a partition. It returns storage.ErrQuarantined if that member is
	// recovering the partition from a disk rollback too.
	FetchEpochs(ctx context.Context, of ring.NodeID, p ring.Partition) (storage.Epochs, error)
	// ReadPage reads a page of a partition from a primary replica and charges it to the background I/O budget. It is a
	// streaming.PageReader.
	ReadPage(ctx context.Context, from ring.NodeID, req *streaming.Request) (streaming.Page, error)
	// OnEmptied is called after the local data of a partition on a rolled-back disk has been moved to quarantine.
	OnEmptied(ctx context.Context, p ring.Partition) error
	// OnReleased is called when a partition that was quarantined after a disk rollback has been refilled from the other
	// replicas and is back in service.
	OnReleased(p ring.Partition)
}

// QuarantineOptions configure a Quarantiner. All fields are required.
type QuarantineOptions struct {
	Store   *storage.Store
	Cluster QuarantineCluster
	Budget  background.Budget
	Clock   clock.Clock
	Logger  *slog.Logger
}

const (
	// refillRetryDelay is the delay before the recovery of a rolled-back partition is retried. It is short because the
	// usual obstacle, not knowing yet which nodes are up, clears within seconds.
	refillRetryDelay     = time.Second
	maxConcurrentRefills = 4
	fetchEpochsTimeout   = 10 * time.Second
)

// QuarantineStats holds the quarantine counters since startup.
type QuarantineStats struct {
	Moved    int64 `metric:"set_aside_total" help:"Objects and hints moved out of quarantined partitions and kept for salvage."`
	Refilled int64 `metric:"refilled_total" help:"Objects copied from other replicas into quarantined partitions."`
	Released int64 `metric:"unfenced_total" help:"Quarantined partitions that were refilled and returned to service."`
}

// Quarantiner recovers the partitions that are quarantined because this node's disk was rolled back, and whose data
// could therefore resurrect deleted values. It moves that data aside for salvage, and refills the partitions from the
// other replicas.
type Quarantiner struct {
	*background.Worker
	background.Counters[QuarantineStats]
	opts QuarantineOptions
	self ring.NodeID

	mu       sync.Mutex // guards the fields below
	progress map[ring.Partition]request.FencedPartition
	// forcedOpen holds the partitions, quarantined after a disk rollback, that an operator has allowed back into
	// service without a rebuild from another replica.
	forcedOpen map[ring.Partition]bool
}

// NewQuarantiner returns a Quarantiner. Call Start to run it.
func NewQuarantiner(opts QuarantineOptions) *Quarantiner {
	q := &Quarantiner{opts: opts, self: opts.Store.NodeID(), progress: map[ring.Partition]request.FencedPartition{}, forcedOpen: map[ring.Partition]bool{}}
	q.Worker = background.NewWorker(background.WorkerOptions{
		Name: "quarantine", Clock: opts.Clock, Logger: opts.Logger, Work: q.refillAll,
		WakeOn: background.NodeUp | background.StateChanged | background.DataLost,
	})
	return q
}

// refillAll attempts to recover every quarantined partition, several at a time.
func (q *Quarantiner) refillAll(background.Event) (time.Duration, error) {
	quarantined := q.opts.Store.Epochs.Quarantined()
	if len(quarantined) == 0 {
		return background.UntilEvent, nil
	}
	if q.opts.Cluster.ClusterState() == nil {
		return refillRetryDelay, nil
	}
	// The recovery scans and deletes local data, so it must not race with writes under an older cluster state.
	if err := q.opts.Cluster.WaitInstalled(q.Context()); err != nil {
		return refillRetryDelay, err
	}

	errs := background.RunParallel(maxConcurrentRefills, quarantined, func(p ring.Partition) error {
		err := q.recoverPartition(p)
		if err == nil || q.IsClosed() || errors.Is(err, storage.ErrClosed) {
			return nil
		}
		q.updateProgress(p, func(s *request.FencedPartition) {
			s.Waits = err.Error()
			s.Alone = errors.Is(err, errNoSource)
		})
		return fmt.Errorf("partition %d: %w", p, err)
	})
	return refillRetryDelay, cmp.Or(errs...)
}

// The steps in the recovery of a rolled-back partition, as reported by the salvage API.
const (
	stepMove   = "set aside" // moving the partition's stale local data aside
	stepRefill = "refill"    // copying the partition from its other primary replicas
)

// States returns the progress of each quarantined partition, in partition order.
func (q *Quarantiner) States() []request.FencedPartition {
	q.mu.Lock()
	defer q.mu.Unlock()
	var states []request.FencedPartition
	for _, p := range q.opts.Store.Epochs.Quarantined() {
		s := q.progress[p]
		s.Partition = p
		s.Step = cmp.Or(s.Step, stepMove)
		states = append(states, s)
	}
	return states
}

// updateProgress clears a partition's last error and applies change to its progress.
func (q *Quarantiner) updateProgress(p ring.Partition, change func(*request.FencedPartition)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.progress[p]
	s.Waits = ""
	s.Alone = false
	change(&s)
	q.progress[p] = s
}

func (q *Quarantiner) clearProgress(p ring.Partition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.progress, p)
	delete(q.forcedOpen, p)
}

// ForceRelease returns a partition that was quarantined after a disk rollback to service, without a complete refill
// from another replica. An operator uses it when no replica is left to refill from. It returns false, and does nothing,
// unless the partition is blocked for that reason.
func (q *Quarantiner) ForceRelease(p ring.Partition) bool {
	q.mu.Lock()
	noSource := q.progress[p].Alone
	if noSource {
		q.forcedOpen[p] = true
	}
	q.mu.Unlock()
	if noSource {
		q.Kick()
	}
	return noSource
}

func (q *Quarantiner) isForcedOpen(p ring.Partition) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.forcedOpen[p]
}

var (
	// errNoSource means that there is no replica to refill a partition from.
	errNoSource = errors.New("no healthy replica is reachable to refill the partition")
	// errStaleCopy means that the rebuild of a rolled-back partition must start over, because the replica that supplied
	// the data had itself been rolled back, and may have supplied deleted values.
	errStaleCopy = errors.New("refilled data predates the last committed GC epoch")
)

// quarantineReason is stored on disk with each set of quarantined data.
const quarantineReason = "this node had lost memory of the partition: its disk was older than what the others had agreed on"

// recoverPartition resumes the recovery of a quarantined partition, and returns when the partition is released or a
// step fails.
func (q *Quarantiner) recoverPartition(p ring.Partition) error {
	set, err := q.moveToQuarantine(p)
	if err != nil {
		return err
	}

	fill, _, err := streaming.LoadFillProgress(q.opts.Store, progressKey(p), uint64(set))
	if err != nil {
		return err
	}
	q.updateProgress(p, func(s *request.FencedPartition) { s.Step = stepRefill })
	err = q.refillFromPrimaries(p, fill)
	// errStaleCopy means that the partition was refilled from a replica whose disk was itself rolled back, so the
	// copied data may contain deleted values. Close the current quarantine set, so that the next attempt moves the
	// copied data into a new set and starts over.
	if errors.Is(err, errStaleCopy) {
		return errors.Join(err, q.opts.Store.Quarantine.End(q.Context(), set))
	}
	if err != nil {
		return err
	}

	// Delete the saved progress of the refill before the partition returns to service. The progress is tagged with the
	// quarantine set's number, which a later quarantine may reuse, so it could be mistaken for that of a later refill.
	if err := q.opts.Store.Meta.Save(q.Context(), progressKey(p), nil); err != nil {
		return err
	}
	if err := q.opts.Store.Quarantine.Lift(q.Context(), set); err != nil {
		return err
	}

	q.Update(func(s *QuarantineStats) { s.Released++ })
	q.clearProgress(p)
	q.opts.Cluster.OnReleased(p)
	q.opts.Logger.Info("quarantined partition refilled and back in service; see henge salvage list for its previous data",
		slog.Int("partition", int(p)), slog.Uint64("set", uint64(set)))
	return nil
}

// moveToQuarantine moves a rolled-back partition's objects and hints, in throttled batches, into a quarantine set,
// where they are kept for salvage but not served. It returns the set's number.
func (q *Quarantiner) moveToQuarantine(p ring.Partition) (set uint32, err error) {
	a, err := q.opts.Store.Quarantine.Open(q.Context(), p, quarantineReason)
	if err != nil {
		return a.Set, err
	}

	for !a.Moved {
		if err := q.opts.Budget.Wait(q.Context()); err != nil {
			return a.Set, err
		}
		before := a
		a, err = q.opts.Store.Quarantine.Move(q.Context(), a.Set)
		if err != nil {
			return a.Set, err
		}

		// The set's totals are cumulative, so account only for what this batch added.
		q.opts.Budget.Pay(int(a.Bytes - before.Bytes))
		q.Update(func(s *QuarantineStats) { s.Moved += a.Objects + a.Hints - before.Objects - before.Hints })
		q.updateProgress(p, func(s *request.FencedPartition) {
			s.Step = stepMove
			s.Aside = a.Objects + a.Hints
		})
	}
	return a.Set, q.opts.Cluster.OnEmptied(q.Context(), p)
}

// progressKey returns the metadata key under which a partition's refill progress is saved.
func progressKey(p ring.Partition) string { return fmt.Sprintf("fence/%d", p) }

// refillFromPrimaries rebuilds a partition after a disk rollback, by copying it from every other primary replica that
// is up and not itself recovering. At least one is required. Each primary's liveness is checked when its turn comes, so
// a primary that has come up in the meantime is included.
func (q *Quarantiner) refillFromPrimaries(p ring.Partition, fill *streaming.FillProgress) error {
	state := q.opts.Cluster.ClusterState()
	// A node that is not a replica of the partition has nothing to copy, and needs only current epochs.
	if !state.Entry(p).StoresWrites(q.self) {
		return q.adoptEpochsFromAny(state, p)
	}

	// Adopt the newest GC epochs of all live primaries before copying from any. Our requests carry these epochs, so a
	// primary whose disk was also rolled back detects its own rollback instead of supplying stale data.
	for _, id := range state.Primaries(p) {
		if id == q.self || !q.opts.Cluster.Up(id) {
			continue
		}
		if err := q.adoptEpochs(p, id); errors.Is(err, errStaleCopy) {
			return err
		}
	}

	filler := &streaming.Filler{
		FillProgress: fill, Partition: p, Changed: state.Entry(p).Changed, Kind: storage.KindRefill,
		Node: q.opts.Cluster, Budget: q.opts.Budget, Read: q.opts.Cluster.ReadPage,
		BeforeSource: func(id ring.NodeID) error { return q.adoptEpochs(p, id) },
		OnMerged: func(n int) {
			q.Update(func(s *QuarantineStats) { s.Refilled += int64(n) })
			q.updateProgress(p, func(s *request.FencedPartition) { s.Refilled += int64(n) })
		},
	}
	filled, err := filler.FillFromAll(q.Context(), state.Primaries(p))
	if err == nil && filled == 0 {
		return q.handleNoSource(state, p)
	}
	return err
}

// handleNoSource handles a rolled-back partition that has no replica to rebuild from. It returns errNoSource until an
// operator calls ForceRelease, and then adopts the GC epochs of any member. If no member responds, the node keeps its
// outdated epochs, so the first contact with a member reveals the rollback and quarantines the partition again.
func (q *Quarantiner) handleNoSource(state *ring.State, p ring.Partition) error {
	if !q.isForcedOpen(p) {
		return errNoSource
	}
	err := q.adoptEpochsFromAny(state, p)
	if errors.Is(err, errStaleCopy) {
		return err
	}
	if err != nil {
		q.opts.Logger.Warn("quarantined partition opened manually, but no member's GC epochs could be fetched",
			slog.Int("partition", int(p)), slog.String("error", err.Error()))
		return nil
	}
	q.opts.Logger.Warn("quarantined partition opened manually; data that only this node had is missing until it is salvaged", slog.Int("partition", int(p)))
	return nil
}

// adoptEpochsFromAny adopts a partition's GC epochs from the first member of its preference list that responds.
func (q *Quarantiner) adoptEpochsFromAny(state *ring.State, p ring.Partition) error {
	err := errors.New("no other member is reachable")
	for _, id := range state.PreferenceList(p) {
		if id == q.self || !q.opts.Cluster.Up(id) {
			continue
		}
		err = q.adoptEpochs(p, id)
		if err == nil {
			return nil
		}
	}
	return err
}

// adoptEpochs advances the GC epochs of a rolled-back partition to those of another member, so that objects can be
// copied from that member. If we have already copied part of the partition and the member has committed a later GC
// round than we knew of, the copied data may contain values whose tombstones are gone. In that case adoptEpochs returns
// errStaleCopy instead.
func (q *Quarantiner) adoptEpochs(p ring.Partition, from ring.NodeID) error {
	ctx, cancel := clock.WithTimeout(q.Context(), q.opts.Clock, fetchEpochsTimeout)
	defer cancel()
	remote, err := q.opts.Cluster.FetchEpochs(ctx, from, p)
	if err != nil {
		return err
	}
	hasData, err := q.opts.Store.Partitions.Holds(p)
	if err != nil {
		return err
	}

	stale := false
	err = q.opts.Store.Epochs.Change(q.Context(), []ring.Partition{p}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
		stale = hasData && e.Raised.Less(remote.Committed)
		if stale {
			return e, false
		}

		// Advance each epoch, unless the partition has left quarantine in the meantime.
		changed := e.Raised.Less(remote.Raised) || e.Committed.Less(remote.Committed)
		if e.Raised.Less(remote.Raised) {
			e.Raised = remote.Raised
		}
		if e.Committed.Less(remote.Committed) {
			e.Committed = remote.Committed
		}
		return e, changed && e.Fenced
	})
	if stale {
		return errStaleCopy
	}
	return err
}
