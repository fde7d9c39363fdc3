package rpc

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
)

// roundTrips holds a round-trip estimate for each peer. The zero value is empty. Queries take no lock.
type roundTrips struct {
	byPeer atomic.Pointer[map[ring.NodeID]*roundTripEstimate] // copy-on-write
	mu     sync.Mutex                                         // serializes updates
}

// roundTripEstimate holds SRTT and RTTVAR of RFC 6298 and a windowed minimum, in nanoseconds.
type roundTripEstimate struct {
	smoothed, deviation, minimum atomic.Int64
	newest                       atomic.Int64 // the last of lowest, and so the highest

	// The fields below are guarded by roundTrips.mu.
	samples   int               // the number of samples so far
	lowest    []roundTripSample // the recent samples that no later one undercuts, oldest and therefore lowest first
	outlierAt time.Time         // when the current run of outliers began, or zero
}

type roundTripSample struct {
	roundTrip time.Duration
	at        time.Time
	number    int // the value of roundTripEstimate.samples when it was added
}

// minOutlierMargin is the least by which a sample must exceed the smoothed round trip to be an outlier. It equals the
// failure detector's minimum timeout.
const minOutlierMargin = 100 * time.Millisecond

// filterOutlier returns the value with which a sample enters the estimate, or false if it must be ignored. Messages that
// were held up by an outage measure its length, and would inflate timeouts for the next minute. In the spirit of Karn's
// algorithm, an outlier therefore counts in full only if it was sent after the previous one had arrived.
func (e *roundTripEstimate) filterOutlier(sample time.Duration, now time.Time) (time.Duration, bool) {
	limit := time.Duration(e.smoothed.Load()) + max(minOutlierMargin, 4*time.Duration(e.deviation.Load()))
	switch {
	case sample <= limit:
		e.outlierAt = time.Time{}
		return sample, true
	case e.outlierAt.IsZero():
		e.outlierAt = now
		return limit, true
	}
	return sample, !now.Add(-sample).Before(e.outlierAt)
}

// A sample counts towards the minimum until it is minimumWindow old and minLaterSamples have followed it. The second
// condition keeps the first message after an outage, which may have been held up, from becoming the minimum.
const (
	minimumWindow   = 10 * time.Second
	minLaterSamples = 3
)

// MinRoundTrip returns the lowest recent round-trip time to a peer, or zero if there is no sample yet. As in BBR, the
// minimum filters out queueing, so it does not rise when either node is busy. Idle links are pinged every five seconds,
// so it follows a route that has become longer within about 15 seconds.
func (e *Endpoint) MinRoundTrip(id ring.NodeID) time.Duration {
	if estimate := e.roundTrips.find(id); estimate != nil {
		return time.Duration(estimate.minimum.Load())
	}
	return 0
}

func (e *roundTripEstimate) updateMinimum(sample time.Duration, now time.Time) {
	// An older sample that is no lower than this one can never be the minimum again.
	for len(e.lowest) > 0 && e.lowest[len(e.lowest)-1].roundTrip >= sample {
		e.lowest = e.lowest[:len(e.lowest)-1]
	}
	e.lowest = append(e.lowest, roundTripSample{sample, now, e.samples})

	for now.Sub(e.lowest[0].at) >= minimumWindow && e.samples-e.lowest[0].number >= minLaterSamples {
		e.lowest = e.lowest[1:]
	}
	e.minimum.Store(int64(e.lowest[0].roundTrip))
	e.newest.Store(int64(sample))
}

// RoundTrip returns the smoothed round-trip time to a peer and its mean deviation, or zeros if there is no sample yet.
// It is TCP's estimator (RFC 6298). The samples are handshakes, keep-alives and calls that set Call.Immediate. None of them waits
// for a disk, so the estimate covers only the link and the scheduling of the two processes.
func (e *Endpoint) RoundTrip(id ring.NodeID) (smoothed, deviation time.Duration) {
	estimate := e.roundTrips.find(id)
	if estimate == nil {
		return 0, 0
	}
	return time.Duration(estimate.smoothed.Load()), time.Duration(estimate.deviation.Load())
}

func (r *roundTrips) find(id ring.NodeID) *roundTripEstimate {
	if all := r.byPeer.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// observeUpperBound adds the duration of a call that includes its handler's work, and so counts only towards the minimum.
// Pings alone are too few to filter out queueing: on a busy node three in a row can be slow, and the peer would then pass
// for a distant one. Only a new low since the last sample takes the lock.
func (r *roundTrips) observeUpperBound(id ring.NodeID, bound time.Duration, now time.Time) {
	estimate := r.find(id)
	if estimate == nil || bound < 0 || int64(bound) >= estimate.newest.Load() {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	estimate.updateMinimum(bound, now)
}

// observe adds a sample to a peer's estimate.
func (r *roundTrips) observe(id ring.NodeID, sample time.Duration, now time.Time) {
	sample = max(sample, 0)
	r.mu.Lock()
	defer r.mu.Unlock()

	if estimate := r.find(id); estimate != nil {
		if filtered, ok := estimate.filterOutlier(sample, now); ok {
			diff := filtered - time.Duration(estimate.smoothed.Load())
			estimate.deviation.Add((int64(diff.Abs()) - estimate.deviation.Load()) / 4)
			estimate.smoothed.Add(int64(diff) / 8)
		}
		estimate.samples++
		estimate.updateMinimum(sample, now)
		return
	}

	// The first sample initializes the estimate as in RFC 6298.
	first := &roundTripEstimate{}
	first.updateMinimum(sample, now)
	first.smoothed.Store(int64(sample))
	first.deviation.Store(int64(sample) / 2)

	next := map[ring.NodeID]*roundTripEstimate{id: first}
	if all := r.byPeer.Load(); all != nil {
		maps.Copy(next, *all)
	}
	r.byPeer.Store(&next)
}
