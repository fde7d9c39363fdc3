package ballot

import (
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// A Turn is the time between an acceptor's promise to a coordinator and the arrival of that coordinator's proposal.
type Turn struct {
	Key         ring.Position
	Coordinator ring.NodeID
	Ballot      causal.Stamp  // 0 for the acceptor's own node, which chooses its ballot once the turn has begun
	Timeout     time.Duration // after which the turn ends without a proposal

	expiresAt time.Time // zero until the turn has begun
}

func (t Turn) hasSameOwner(other Turn) bool {
	return t.Key == other.Key && t.Coordinator == other.Coordinator
}

// A Queue makes the coordinators of a linearizable key take turns at an acceptor, in the order of their arrival, so that
// they do not preempt each other's ballots. It only delays promises, so safety does not depend on it. Random backoff is
// not enough between regions, where a request's timeout has room for only a few proposals.
//
// Turns expire when the queue is next used, so they need no timers. Each operation takes linear time. The zero value is
// empty. A Queue is not safe for concurrent use.
type Queue struct {
	turns []Turn // of any keys, oldest first
}

// Add appends a turn. A coordinator has one ballot per key at a time, so its earlier turn ends.
func (q *Queue) Add(t Turn) {
	q.turns = append(slices.DeleteFunc(q.turns, t.hasSameOwner), t)
}

// End removes the turn of t's coordinator, unless that is for a higher ballot, whose prepare has overtaken the proposal.
func (q *Queue) End(t Turn) {
	q.turns = slices.DeleteFunc(q.turns, func(other Turn) bool { return t.hasSameOwner(other) && other.Ballot <= t.Ballot })
}

// Poll returns 0 if t's coordinator may be given its promise. Otherwise it returns the time until the current turn expires,
// and the caller must poll again then, or when the queue changes.
func (q *Queue) Poll(t Turn, now time.Time) time.Duration {
	q.turns = slices.DeleteFunc(q.turns, func(other Turn) bool { return !other.expiresAt.IsZero() && !now.Before(other.expiresAt) })
	if !slices.ContainsFunc(q.turns, t.hasSameOwner) {
		return 0
	}

	current := &q.turns[slices.IndexFunc(q.turns, func(other Turn) bool { return other.Key == t.Key })]
	if current.expiresAt.IsZero() {
		current.expiresAt = now.Add(current.Timeout)
	}
	if current.Coordinator == t.Coordinator {
		return 0
	}
	return current.expiresAt.Sub(now)
}
