package health

import (
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
)

// This file tells a busy node from a silent one. A late response proves nothing while other responses keep arriving.

// Activity is a kind of evidence that a node is working. Pings are none, because a node with a stalled disk responds to
// them too.
type Activity int

// The kinds of Activity.
const (
	Responded        Activity = iota // it has responded to any part of a client's request
	CoordinatedWrite                 // it has completed a forwarded write
	activityKinds
)

// activityLog holds when each Activity was last seen, as a time since Health.created, or 0.
type activityLog [activityKinds]atomic.Int64

// RecordActivity records that a node has just shown the given activity.
func (h *Health) RecordActivity(id ring.NodeID, kind Activity) {
	if log := h.Node(id).activity; log != nil {
		log[kind].Store(int64(max(h.opts.Clock.Now().Sub(h.created), 1)))
	}
}

// IsActive reports whether a node has shown the given activity within the last period.
func (h *Health) IsActive(id ring.NodeID, kind Activity, period time.Duration) bool {
	log := h.Node(id).activity
	if log == nil {
		return false
	}
	last := time.Duration(log[kind].Load())
	return last != 0 && (h.opts.Clock.Now().Sub(h.created)-last).Abs() < period
}
