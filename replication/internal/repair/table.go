package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// TableOptions configure a TableRepairer. All fields are required.
type TableOptions struct {
	Store      *storage.Store
	Cluster    streaming.Cluster
	Clock      clock.Clock
	Logger     *slog.Logger
	Budget     background.Budget
	OnRepaired func() // called after a repair, to trigger a Merkle tree rebuild; must not block
}

// tableRetryDelay is the delay after a failed repair. A node coming up triggers a retry immediately.
const tableRetryDelay = 10 * time.Second

// TableStats holds the table repair counters since startup.
type TableStats struct {
	Pending int   `metric:"heal_damages" help:"Corrupt tables and values awaiting repair."`
	Tables  int64 `metric:"heal_tables_total" help:"Corrupt tables and values repaired from other replicas."`
	Spans   int64 // unreadable key spans that were rebuilt
	Objects int64 `metric:"heal_objects_total" help:"Objects rewritten to repair corrupt tables."`
	Fetched int64 `metric:"heal_fetched_total" help:"Unreadable objects recovered from another replica."`
	Lost    int64 // corrupt objects that could not be restored, because no other replica had their keys
	Failed  int64 `metric:"heal_failed_total" help:"Failed table repairs, which are retried."`
}

// TableRepairer rebuilds corrupt SSTables and values from the other replicas.
type TableRepairer struct {
	*background.Worker
	background.Counters[TableStats]
	opts   TableOptions
	self   ring.NodeID
	client streaming.Client
	source streaming.Source

	mu         sync.Mutex        // guards failures and lastRepair
	failures   map[string]string // why a repair is blocked, keyed by describeCorruption
	lastRepair string            // alarm text for the most recent repair

	// located caches the unreadable key spans of each known corruption. Only the worker goroutine accesses it.
	located map[corruptionID][]storage.Span
}

// corruptionID identifies a corruption by its table and the time at which it was detected.
type corruptionID struct {
	table string
	found time.Time
}

// NewTableRepairer returns a TableRepairer. Call Start to run it.
func NewTableRepairer(opts TableOptions) *TableRepairer {
	tr := &TableRepairer{
		opts: opts, self: opts.Store.NodeID(), located: map[corruptionID][]storage.Span{},
		client: streaming.Client{Cluster: opts.Cluster, Clock: opts.Clock, Budget: opts.Budget},
		source: streaming.Source{Store: opts.Store, Node: opts.Cluster, Budget: opts.Budget},
	}
	tr.Worker = background.NewWorker(background.WorkerOptions{
		Name: "table-repair", Clock: opts.Clock, Logger: opts.Logger, Work: tr.repairAll,
		WakeOn: background.NodeUp | background.StateChanged, WakeChan: opts.Store.Repair.Found(),
	})
	return tr
}

// Handle serves a range of objects to another node that is repairing a table. stateVersion is the sender's cluster
// state version, and the caller must ensure that the local state is at least as new.
func (tr *TableRepairer) Handle(ctx context.Context, stateVersion uint64, body []byte) ([]byte, error) {
	return tr.source.Handle(ctx, streaming.FormatRange, stateVersion, body)
}

// Stats returns a snapshot of the counters.
func (tr *TableRepairer) Stats() TableStats {
	s := tr.Counters.Stats()
	s.Pending = len(tr.opts.Store.Repair.Corruptions())
	return s
}

// repairAll attempts to repair every known corruption.
func (tr *TableRepairer) repairAll(background.Event) (pause time.Duration, lastErr error) {
	pause = background.UntilEvent
	failures := map[string]string{}
	for _, d := range tr.opts.Store.Repair.Corruptions() {
		err := tr.repairOne(d)
		switch {
		case tr.IsClosed(), errors.Is(err, storage.ErrClosed), errors.Is(err, storage.ErrFailed):
			return pause, nil
		case err == nil:
			delete(tr.located, corruptionID{d.Table, d.Found})
		default:
			// If the repair ran into corruption outside the unreadable key spans that we have cached for this SSTable,
			// forget the spans, so that the next attempt locates them again.
			if errors.Is(err, storage.ErrCorrupt) {
				delete(tr.located, corruptionID{d.Table, d.Found})
			}
			pause = tableRetryDelay
			lastErr = fmt.Errorf("%s: %w", describeCorruption(d), err)
			tr.Update(func(s *TableStats) { s.Failed++ })
			failures[describeCorruption(d)] = describeFailure(err)
		}
	}

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.failures = failures
	return pause, lastErr
}

// repairOne repairs one corrupt table or value.
func (tr *TableRepairer) repairOne(d storage.Corruption) error {
	if tr.opts.Cluster.ClusterState() == nil {
		return errNoClusterState
	}
	spans, err := tr.locateSpans(d)
	if err != nil {
		return err
	}

	var sum storage.Rebuilt
	for _, sp := range spans {
		got, err := tr.rebuildSpan(sp)
		if err != nil {
			return err
		}
		tr.Update(func(s *TableStats) {
			s.Spans++
			s.Objects += int64(got.Objects)
			s.Fetched += int64(got.Fetched)
			s.Lost += int64(got.Unread)
		})
		sum.Objects += got.Objects
		sum.Fetched += got.Fetched
		sum.Unread += got.Unread
	}

	// Without an unreadable span nothing was rebuilt, so there is no repair to report.
	if len(spans) > 0 {
		tr.Update(func(s *TableStats) { s.Tables++ })
		tr.reportRepaired(d, sum)
		tr.opts.OnRepaired()
	}
	return tr.opts.Store.Repair.MarkRepaired(tr.Context(), d)
}

// locateSpans returns the key spans that cannot be read. The result is cached, so that retries do not scan the table
// again.
func (tr *TableRepairer) locateSpans(d storage.Corruption) ([]storage.Span, error) {
	id := corruptionID{d.Table, d.Found}
	if spans, ok := tr.located[id]; ok {
		return spans, nil
	}
	spans, err := tr.opts.Store.Repair.Locate(tr.Context(), d, background.Throttle(tr.opts.Budget))
	if err == nil {
		tr.located[id] = spans
	}
	return spans, err
}

// rebuildSpan rewrites one corrupt key span from its readable local objects and those of the other replicas.
func (tr *TableRepairer) rebuildSpan(sp storage.Span) (storage.Rebuilt, error) {
	state := tr.opts.Cluster.ClusterState()
	records, err := tr.fetchSpan(state, sp)
	if err != nil {
		return storage.Rebuilt{}, err
	}
	// Defer filtering out the objects of dropped buckets until the store writes the repaired key span, because a bucket
	// may be dropped and purged after we have fetched its objects from the other replicas.
	liveRecords := func() []storage.Record {
		current := tr.opts.Cluster.ClusterState()
		return slices.DeleteFunc(records, func(r storage.Record) bool { return current.Discarded(r.Key.Bucket, r.Object.Generation) })
	}
	return tr.opts.Store.Repair.Rebuild(tr.Context(), sp, liveRecords, state.Version)
}

// describeCorruption names the corrupt item in alarms and logs.
func describeCorruption(d storage.Corruption) string {
	if d.Table == "" {
		return "a stored value"
	}
	return "table " + d.Table
}

// describeFailure explains to an operator why a repair is blocked.
func describeFailure(err error) string {
	switch {
	case errors.Is(err, errSoleReplica), errors.Is(err, errNoReplicaReachable):
		return err.Error() + "; local data is unchanged"
	case errors.Is(err, storage.ErrTooLarge):
		return err.Error() + "; stop the node, remove its data directory and restart it to refill it from the other replicas"
	}
	return err.Error()
}

// reportRepaired logs a completed repair and records it for Alarms.
func (tr *TableRepairer) reportRepaired(d storage.Corruption, done storage.Rebuilt) {
	text := fmt.Sprintf("%s was corrupt and was rebuilt from the other replicas at %s: %d unreadable keys recovered",
		describeCorruption(d), tr.opts.Clock.Now().UTC().Format(time.RFC3339), done.Fetched)
	if done.Unread > 0 {
		text += fmt.Sprintf(", %d lost because no other replica had them", done.Unread)
	}
	tr.mu.Lock()
	tr.lastRepair = text + "; check this disk"
	tr.mu.Unlock()
	tr.opts.Logger.Warn("repaired corruption from other replicas", slog.String("of", describeCorruption(d)), slog.String("cause", d.Cause),
		slog.Int("fetched", done.Fetched), slog.Int("objects", done.Objects), slog.Int("lost", done.Unread))
}

// Alarms returns one message for each unrepaired corruption, including any reason why its repair is blocked. The most
// recent repair since startup stays in the list, because a disk that has corrupted one block is likely to corrupt more.
func (tr *TableRepairer) Alarms() (alarms []string) {
	corruptions := tr.opts.Store.Repair.Corruptions()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, d := range corruptions {
		text := describeCorruption(d) + " is corrupt and is being rebuilt from the other replicas"
		if reason := tr.failures[describeCorruption(d)]; reason != "" {
			text = fmt.Sprintf("%s is corrupt and cannot be rebuilt from the other replicas yet: %s", describeCorruption(d), reason)
		}
		if !slices.Contains(alarms, text) {
			alarms = append(alarms, text)
		}
	}
	if tr.lastRepair != "" {
		alarms = append(alarms, tr.lastRepair)
	}
	return alarms
}

var (
	errNoClusterState     = errors.New("cluster state not available yet")
	errSoleReplica        = errors.New("the partition has no other replica")
	errNoReplicaReachable = errors.New("no other replica is reachable")
)

// maxFetchBytes bounds the memory used for objects fetched from other replicas. A corrupt key span that needs more is
// not rebuilt.
const maxFetchBytes = 64 << 20

// fetchSpan fetches the objects in a span from every live replica of the partitions that it overlaps. It skips
// partitions that this node does not replicate.
func (tr *TableRepairer) fetchSpan(state *ring.State, sp storage.Span) (records []storage.Record, err error) {
	first, last, ok := sp.Objects()
	if !ok {
		return nil, nil
	}

	size := 0
	for p := first.Partition(state.Partitions); p <= last.Partition(state.Partitions); p++ {
		// Fetch nothing for a partition that we no longer replicate. Any local objects in it are only waiting to be
		// handed over to its current replicas.
		if !state.Entry(p).StoresWrites(tr.self) {
			continue
		}

		from, to := p.Range(state.Partitions)
		got, err := tr.fetchFromReplicas(state, streaming.Request{Partition: p, First: max(from, first), Last: min(to, last)}, &size)
		if err != nil {
			return nil, fmt.Errorf("partition %d: %w", p, err)
		}
		records = append(records, got...)
	}
	return records, nil
}

// fetchFromReplicas fetches a range of one partition from all other live replicas. At least one of them must be able to
// read it.
func (tr *TableRepairer) fetchFromReplicas(state *ring.State, req streaming.Request, size *int) (records []storage.Record, err error) {
	serving := slices.DeleteFunc(slices.Clone(state.Entry(req.Partition).Serving), func(id ring.NodeID) bool { return id == tr.self })
	if len(serving) == 0 {
		return nil, errSoleReplica
	}

	// Read from every live replica, because each may have writes that the others have missed.
	responded := 0
	for _, id := range serving {
		if !tr.opts.Cluster.Up(id) {
			continue
		}
		got, unreadable, err := tr.fetchFromNode(id, req, size)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", state.NameOf(id), err)
		}
		if unreadable {
			continue
		}
		responded++
		records = append(records, got...)
	}

	if responded == 0 {
		return nil, errNoReplicaReachable
	}
	return records, nil
}

// fetchFromNode fetches a range of objects from one replica, page by page, and adds the bytes to *size. The result
// unreadable is true if that replica's copy of the range is itself corrupt, or quarantined after a disk rollback.
func (tr *TableRepairer) fetchFromNode(id ring.NodeID, req streaming.Request, size *int) (rows []storage.Record, unreadable bool, err error) {
	for more := true; more; {
		page, err := tr.client.ReadPage(tr.Context(), id, &req)
		if err != nil || page.Unreadable {
			return nil, err == nil, err
		}
		for _, r := range page.Rows {
			rows = append(rows, storage.Record{Key: r.Key, Position: r.Key.Position(), Object: r.Object})
			req.After = r.Key
		}
		more = page.More
		*size += page.Size()
		if *size > maxFetchBytes {
			return nil, false, storage.ErrTooLarge
		}
	}
	return rows, false, nil
}
