package rebalance

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// Progress summarizes a node's work in the current or most recent layout change (rebalance), for display. A restart
// resets the counts, except for partition transfers that are resumed. Byte counts are estimates.
type Progress struct {
	Received   int   `json:"taken,omitempty"`    // partitions received and now served
	Copying    int   `json:"begun,omitempty"`    // partitions that are being copied to this node
	HandedOver int   `json:"handed,omitempty"`   // partitions that this node has handed over to their new replicas and deleted
	Fetched    int64 `json:"fetched,omitempty"`  // bytes received
	Remaining  int64 `json:"expected,omitempty"` // bytes that the partition transfers in progress have yet to receive
	Sent       int64 `json:"sent,omitempty"`     // bytes sent
	RateIn     int64 `json:"rate_in,omitempty"`  // recent rate of incoming partition data, in bytes per second
	RateOut    int64 `json:"rate_out,omitempty"`
}

// EstimateTransfer estimates how long a node takes to receive the given number of objects, whose size on disk is bytes,
// with a budget of rate bytes per second. Small objects are limited by CPU rather than by the budget.
func EstimateTransfer(objects, bytes, rate int64) time.Duration {
	const (
		objectOverhead = 192                   // bytes that the budget is charged for an object beyond its size on disk
		objectDuration = 10 * time.Microsecond // to read, send, hash, index and ingest a small object
	)
	throttled := time.Duration(float64(bytes+objects*objectOverhead) / float64(rate) * float64(time.Second))
	return max(throttled, time.Duration(objects)*objectDuration)
}

// Space describes the free space on a node's disk.
type Space struct {
	Known     bool  `json:"known,omitempty"` // false if free space cannot be read
	Free      int64 `json:"free"`            // in bytes
	Watermark int64 `json:"mark"`            // free bytes below which the node rejects client puts
	Low       bool  `json:"low,omitempty"`   // free space is below the watermark
}

// failureTTL is how long a failed partition transfer stays in this node's status. It spans several retries, so a
// persistent failure stays visible.
const failureTTL = 5 * time.Second

// QuickReport returns this node's rebalance progress for display. Unlike Report, it neither blocks nor fsyncs, so it
// must not be used to advance a partition to its next phase.
func (rb *Rebalancer) QuickReport(ctx context.Context) (*Report, error) {
	if state := rb.opts.Cluster.ClusterState(); state != nil {
		r, err := rb.baseReport(ctx, state, request.MaxLeftovers)
		// ErrNoClusterState means that the store is still starting up, in which case we return an empty progress report
		// instead of the error.
		if !errors.Is(err, storage.ErrNoClusterState) {
			return r, err
		}
	}
	return &Report{Node: rb.self, Space: rb.diskSpace()}, nil
}

// sentBaseline is the value of this node's counter of bytes sent when it first saw a layout change (rebalance).
// Subtracting it from the counter gives the bytes sent in that change.
type sentBaseline struct {
	applied uint64
	sent    int64
}

// progressLocked returns the work done since the current or most recent layout change was applied.
func (rb *Rebalancer) progressLocked(state *ring.State) Progress {
	progress := Progress{RateIn: rb.bytesIn.Rate(), RateOut: rb.bytesOut.Rate()}
	sent := rb.bytesOut.Load()
	if state.Change != nil && rb.baseline.applied != state.Change.Applied {
		rb.baseline = sentBaseline{state.Change.Applied, sent}
	}

	// Report on the last layout change even if it has completed, because the requester may not know that yet. The
	// change is identified by the cluster state version that began it.
	since := rb.baseline.applied
	if since == 0 {
		return progress
	}

	progress.Sent = sent - rb.baseline.sent
	for i, e := range state.Layout {
		p := ring.Partition(i)
		if rb.drops[p] >= since && !e.StoresWrites(rb.self) && !slices.Contains(e.Former, rb.self) {
			progress.HandedOver++
		}

		c := rb.copies[p]
		if c == nil || c.Version < since {
			continue
		}
		received, remaining := c.Estimate()
		progress.Fetched += received
		switch {
		case c.Version == e.Changed:
			progress.Copying++
			if !slices.Contains(e.Serving, rb.self) { // a remaining replica fetches only what it lacks
				progress.Remaining += remaining
			}
		case slices.Contains(e.Serving, rb.self):
			progress.Received++
		}
	}
	return progress
}

func (rb *Rebalancer) diskSpace() Space {
	s := rb.opts.Store.Space.State()
	return Space{Known: s.Known, Free: int64(s.Free), Watermark: int64(s.Low), Low: s.Level != storage.SpaceOK}
}

// rateWindowSeconds is the window for transfer rates. It is long enough to smooth out throttling, and short enough to
// reveal a stall within a few status refreshes.
const rateWindowSeconds = 5

// rateMeter counts bytes and measures their rate over a sliding window.
type rateMeter struct {
	clock clock.Clock
	total atomic.Int64

	mu    sync.Mutex // guards slots
	slots [rateWindowSeconds]meterSlot
}

// meterSlot holds the bytes counted in one second.
type meterSlot struct{ second, bytes int64 }

// Add records n bytes.
func (m *rateMeter) Add(n int64) {
	m.total.Add(n)
	second := m.clock.Now().Unix()
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.slots[uint64(second)%rateWindowSeconds]
	if s.second != second {
		*s = meterSlot{second: second}
	}
	s.bytes += n
}

// Load returns the total number of bytes.
func (m *rateMeter) Load() int64 { return m.total.Load() }

// Rate returns the bytes per second since the first active second in the window, or 0 if the window is empty.
func (m *rateMeter) Rate() int64 {
	now := m.clock.Now()
	first := now.Unix()
	sum := int64(0)
	m.mu.Lock()
	for _, s := range m.slots {
		if s.bytes > 0 && now.Unix()-s.second < rateWindowSeconds {
			first = min(first, s.second)
			sum += s.bytes
		}
	}
	m.mu.Unlock()
	took := now.Sub(time.Unix(first, 0)).Seconds()
	return int64(float64(sum) / max(took, 1))
}
