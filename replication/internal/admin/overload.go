package admin

import (
	"sync/atomic"

	"github.com/hengedb/henge/replication/request"
)

// A node is overloaded if minCongestedSamples of its last overloadWindow samples were congested. A burst can affect two
// samples, and clients that back off can leave one clear in the middle of an overload.
const (
	overloadWindow      = 4
	minCongestedSamples = 3
)

// overloadDetector distinguishes a lasting overload from a burst. It takes a sample every selfCheckInterval.
type overloadDetector struct {
	current  atomic.Pointer[request.Overload] // nil unless overloaded; the only field that is safe for concurrent use
	rejected int64                            // the total at the last sample
	samples  []request.Overload
}

// recordSample records the length of the admission queue and the total of rejected requests. A queue alone counts as
// congestion, because clients with a send window keep their excess calls to themselves, and cause few rejections.
func (d *overloadDetector) recordSample(queued int, rejected int64) {
	d.samples = latest(overloadWindow, d.samples, []request.Overload{{Queued: queued, Rejected: rejected - d.rejected}})
	d.rejected = rejected

	var total request.Overload
	congested := 0
	for _, s := range d.samples {
		total.Queued = max(total.Queued, s.Queued)
		total.Rejected += s.Rejected
		if s.Queued > 0 || s.Rejected > 0 {
			congested++
		}
	}

	if congested < minCongestedSamples {
		d.current.Store(nil)
		return
	}
	d.current.Store(&total)
}
