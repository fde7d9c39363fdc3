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

// roundTripEstimate holds SRTT and RTTVAR of RFC 6298, in nanoseconds.
type roundTripEstimate struct{ smoothed, deviation atomic.Int64 }

// RoundTrip returns the smoothed round-trip time to a peer and its mean deviation, or zeros if there is no sample yet.
// It is TCP's estimator (RFC 6298). The samples are handshakes and calls that set Call.Immediate. None of them waits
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

// observe adds a sample to a peer's estimate.
func (r *roundTrips) observe(id ring.NodeID, sample time.Duration) {
	sample = max(sample, 0)
	r.mu.Lock()
	defer r.mu.Unlock()
	if estimate := r.find(id); estimate != nil {
		diff := sample - time.Duration(estimate.smoothed.Load())
		estimate.deviation.Add((int64(diff.Abs()) - estimate.deviation.Load()) / 4)
		estimate.smoothed.Add(int64(diff) / 8)
		return
	}
	first := &roundTripEstimate{}
	first.smoothed.Store(int64(sample))
	first.deviation.Store(int64(sample) / 2)
	next := map[ring.NodeID]*roundTripEstimate{id: first}
	if all := r.byPeer.Load(); all != nil {
		maps.Copy(next, *all)
	}
	r.byPeer.Store(&next)
}
