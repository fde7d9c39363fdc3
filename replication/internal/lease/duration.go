package lease

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage"
)

const (
	// MaxDuration is the longest lease. It bounds how long writes wait when a distant holder fails, and it must not
	// grow, because nodes that run this release wait only this long after a restart.
	MaxDuration = 250 * time.Millisecond
	// longLeaseRecord names the record in the store that is set while this node may grant more than GrantDuration.
	longLeaseRecord = "long_leases"
	// longLeaseIdleTimeout is how long after the last long lease that record is cleared.
	longLeaseIdleTimeout = time.Minute
)

// DurationFor returns the duration of a lease across a link with the given round-trip time. A holder renews halfway
// through a lease and relies on 5/6 of it, so three round trips are the least that leaves no gap.
func DurationFor(roundTrip time.Duration) time.Duration {
	return min(max(3*roundTrip, GrantDuration), MaxDuration)
}

// longLeaseGate lets a node grant a long lease only while its store records that it may. Therefore only such a node has
// to wait out MaxDuration after a restart, and restarts in a local cluster do not get slower.
type longLeaseGate struct {
	meta  *storage.Meta
	spawn func(func()) // runs a function in the background

	recorded    atomic.Bool // the record is durable, and is not being cleared
	saving      atomic.Bool
	lastRequest time.Time // when a long lease was last requested; guarded by Grantor.grantMu
}

// load reads the record, and returns the longest lease that the node's previous process can have granted.
func (g *longLeaseGate) load(now time.Time) time.Duration {
	g.lastRequest = now
	record, err := g.meta.Read(longLeaseRecord)
	g.recorded.Store(len(record) > 0)
	if err != nil || len(record) > 0 {
		return MaxDuration
	}
	return GrantDuration
}

// allows reports whether a lease of the given duration may be granted now. It sets or clears the record in the
// background as needed.
func (g *longLeaseGate) allows(d time.Duration, now time.Time) bool {
	isLong := d > GrantDuration
	if isLong {
		g.lastRequest = now
	}
	recorded := g.recorded.Load()
	needsUpdate := isLong && !recorded || recorded && now.Sub(g.lastRequest) > longLeaseIdleTimeout
	if needsUpdate && g.saving.CompareAndSwap(false, true) {
		g.recorded.Store(false)
		g.spawn(func() {
			defer g.saving.Store(false)
			var record []byte
			if isLong {
				record = []byte{1}
			}
			// If the save fails, leases stay short, and the next request for a long one tries again.
			g.recorded.Store(g.meta.Save(context.Background(), longLeaseRecord, record) == nil && isLong)
		})
	}
	return !isLong || recorded && d <= MaxDuration
}
