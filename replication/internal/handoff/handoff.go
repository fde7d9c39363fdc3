package handoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Cluster is the view of the cluster that a Handoff needs.
type Cluster interface {
	background.Node
	// DeliverHint merges an object into a primary's copy. It returns nil once the primary has fsynced the result.
	DeliverHint(ctx context.Context, to ring.NodeID, key storage.Key, object *causal.Object) error
	// DeliverBatch is DeliverHint for several objects. It returns a bitmap of those that the primary has fsynced.
	DeliverBatch(ctx context.Context, to ring.NodeID, records []storage.Record) (stored []byte, err error)
}

// Options configure a Handoff. Store, Cluster, Budget, Clock, Rand and Logger must be set.
type Options struct {
	Store   *storage.Store
	Cluster Cluster
	Budget  background.Budget
	Clock   clock.Clock
	Rand    func() uint64 // the random number source; must be safe for concurrent use
	Logger  *slog.Logger

	// MaxInFlight limits concurrent deliveries. The default of 32 lets the receiver group its fsyncs without crowding
	// out its client requests.
	MaxInFlight int
	// PressureThreshold is the number of hints above which a hint may be deleted although its target is still down. The
	// default is 1,000,000, about 1 GiB of small objects.
	PressureThreshold int64
}

// Hints are delivered in passes, each of which scans all hints. A pass starts immediately when a node comes up, and
// periodically for hints that were stored later. Because a pass reads every hint, the interval backs off while nothing
// is delivered, but stays short enough that operators do not suspect a stall.
const (
	minPassInterval = 2 * time.Second
	maxPassInterval = 10 * time.Second
	// If a delivery pass finds no hint with a live recipient, the next pass waits at least this multiple of the time
	// that the pass took, up to maxIdlePassInterval.
	idlePassFactor      = 10
	maxIdlePassInterval = 5 * time.Minute // caps the sleep after a scan of all hints that found no live recipient
	baseDeliveryTimeout = 5 * time.Second // the timeout for delivering one hint; extended for large objects
)

// maxInFlightBytes bounds the memory used by objects in flight. For large objects it is a tighter limit than
// Options.MaxInFlight.
const maxInFlightBytes = 32 << 20

// Handoff delivers the hints in a node's store to their targets.
type Handoff struct {
	*background.Worker
	background.Counters[Stats]
	opts           Options
	interval       time.Duration                // delay before the next delivery pass over all hints
	oldest         atomic.Uint64                // timestamp of the oldest hint seen by the last delivery pass, or 0
	currentPass    atomic.Pointer[deliveryPass] // the scan over all hints that is in progress, or nil
	lastReplicated atomic.Pointer[deliveryPass] // the last pass that left no hint unreplicated, or nil
}

// deliveryPass is one scan over all hints.
type deliveryPass struct {
	start           time.Time
	deliveredBefore int64       // the value of Stats.Delivered when the delivery pass began
	writesBefore    uint64      // the result of Hints.TotalWrites then
	hasUnreplicated atomic.Bool // see Handoff.isReplicated
}

// Stats holds the hinted handoff counters since startup.
type Stats struct {
	Delivered int64 `metric:"hints_delivered_total" help:"Hints delivered to a replica that had missed the write."`
	Failed    int64 `metric:"hints_failed_total" help:"Failed hint deliveries, which are retried."`
	Deleted   int64 `metric:"hints_ended_total" help:"Hints deleted because they were delivered or no longer needed."`
}

// New returns a Handoff. Call Start to begin delivering hints.
func New(opts Options) *Handoff {
	opts.MaxInFlight = cmp.Or(opts.MaxInFlight, 32)
	opts.PressureThreshold = cmp.Or(opts.PressureThreshold, 1_000_000)
	h := &Handoff{opts: opts, interval: minPassInterval}
	h.Worker = background.NewWorker(background.WorkerOptions{
		Name: "handoff", Clock: opts.Clock, Logger: opts.Logger, Work: h.runPass, WakeOn: background.NodeUp | background.StateChanged | background.DataRepaired,
	})
	return h
}

// Oldest returns the creation time of the oldest hint seen by the last delivery pass. The second result is false if
// there are no hints or no pass has seen any.
func (h *Handoff) Oldest() (causal.Stamp, bool) {
	oldest := causal.Stamp(h.oldest.Load())
	return oldest, oldest != 0 && h.opts.Store.Hints.Count() > 0
}

// EstimateRemaining estimates how long it will take to deliver the given number of hints at the rate of the delivery
// pass in progress. It returns 0 if the rate is unknown.
func (h *Handoff) EstimateRemaining(hints int64) time.Duration {
	p := h.currentPass.Load()
	if p == nil {
		return 0
	}
	delivered := h.Stats().Delivered - p.deliveredBefore
	if delivered <= 0 {
		return 0
	}
	return time.Duration(float64(hints) / float64(delivered) * float64(h.opts.Clock.Now().Sub(p.start)))
}

// runPass makes one delivery pass over all hints and returns the delay before the next.
func (h *Handoff) runPass(events background.Event) (time.Duration, error) {
	if events != 0 {
		h.interval = minPassInterval
	}
	if h.opts.Store.Hints.Count() == 0 || h.opts.Cluster.ClusterState() == nil {
		return h.interval, nil
	}

	p := &deliveryPass{start: h.opts.Clock.Now(), deliveredBefore: h.Stats().Delivered, writesBefore: h.opts.Store.Hints.TotalWrites()}
	h.currentPass.Store(p)
	attempted, err := h.deliverAll(p)
	h.currentPass.Store(nil)
	if err == nil && !p.hasUnreplicated.Load() && !h.IsClosed() {
		h.lastReplicated.Store(p)
	}

	h.interval = min(2*h.interval, maxPassInterval)
	if h.Stats().Delivered > p.deliveredBefore {
		h.interval = minPassInterval
	}
	if !attempted {
		h.interval = max(h.interval, min(maxIdlePassInterval, idlePassFactor*h.opts.Clock.Now().Sub(p.start)))
	}
	return h.interval, err
}

// deliverAll tries once to deliver every hint that has a live recipient. It reports whether it found any hint to work
// on.
func (h *Handoff) deliverAll(p *deliveryPass) (attempted bool, err error) {
	sender := &batchSender{h: h, pass: p, memory: semaphore.NewWeighted(maxInFlightBytes)}
	defer sender.wg.Wait()
	defer sender.flush()

	var oldest causal.Stamp
	for record, err := range h.opts.Store.Hints.All(h.Context(), nil) {
		if err != nil {
			return attempted, fmt.Errorf("scan hints: %w", err)
		}
		if oldest == 0 || record.Hint.Since < oldest {
			oldest = record.Hint.Since
		}

		if o := record.Hint.Object; o != nil && h.opts.Cluster.ClusterState().Discarded(record.Key.Bucket, o.Generation) {
			continue // the bucket was dropped, and gc.BucketPurger will delete the hint
		}

		primaries := h.primariesOf(record.Key)
		if record.Hint.Object != nil && slices.Contains(primaries, h.opts.Store.NodeID()) {
			// This node became a replica of the key: merge the hint into its copy, which the next pass delivers.
			h.absorbHint(record.Key)
			p.hasUnreplicated.Store(true)
			attempted = true
			continue
		}

		recipients := h.pickRecipients(record.Hint, primaries)
		if len(recipients) == 0 {
			h.noteReplication(p, record, nil)

			// After a rebalance, all of the key's current replicas may already have acknowledged the hint.
			if h.canDelete(record.Hint, primaries) {
				if err := h.recordAcks(record, nil); err != nil {
					h.reportFailure("delete hint", err)
				}
			}
			continue
		}

		// A reference hint delivers whatever this node stores under the key now.
		object := record.Hint.Object
		if object == nil {
			object, err = h.opts.Store.Read(h.Context(), record.Key)
			if err != nil {
				h.reportFailure("read object of reference hint", err)
				h.noteReplication(p, record, nil)
				continue
			}
		}

		attempted = true
		sender.add(delivery{record: record, object: object, recipients: recipients})
	}

	h.oldest.Store(uint64(oldest))
	return attempted, nil
}

func (h *Handoff) reportFailure(what string, err error) {
	h.Update(func(s *Stats) { s.Failed++ })
	if errors.Is(err, storage.ErrClosed) || h.IsClosed() {
		return
	}
	h.opts.Logger.Warn("hint delivery failed", slog.String("what", what), slog.String("error", err.Error()))
}
