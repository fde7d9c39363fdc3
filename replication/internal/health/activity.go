package health

import (
	"math"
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

// SinceActivity returns how long ago a node last showed the given activity, or the longest duration if it never has.
func (h *Health) SinceActivity(id ring.NodeID, kind Activity) time.Duration {
	log := h.Node(id).activity
	if log == nil {
		return math.MaxInt64
	}

	last := time.Duration(log[kind].Load())
	if last == 0 {
		return math.MaxInt64
	}
	return (h.opts.Clock.Now().Sub(h.created) - last).Abs()
}
