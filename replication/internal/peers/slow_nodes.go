package peers

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
)

// A node with a slow disk or CPU still responds to pings, so the failure detector considers it up. A node that responds
// later than one that was contacted after it is therefore ranked last among the replicas for minPenalty. If it is slow
// again right afterwards, the penalty doubles, up to maxPenalty.
const (
	minPenalty = 100 * time.Millisecond
	maxPenalty = 10 * time.Second
)

// SlowNodes is a set of recently slow nodes, which requests contact last. The zero value is empty. It is safe for
// concurrent use.
type SlowNodes struct {
	penalties atomic.Pointer[map[ring.NodeID]slowPenalty] // copy-on-write; nil until the first entry
	mu        sync.Mutex                                  // serializes updates of penalties
}

type slowPenalty struct {
	until    time.Time
	duration time.Duration
}

// Penalize makes requests contact a node last for a while, because it timed out or was slower than another.
func (s *SlowNodes) Penalize(id ring.NodeID, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	next := make(map[ring.NodeID]slowPenalty)
	if all := s.penalties.Load(); all != nil {
		maps.Copy(next, *all)
	}
	maps.DeleteFunc(next, func(_ ring.NodeID, old slowPenalty) bool { return !now.Before(old.until.Add(maxPenalty)) })

	previous, known := next[id]
	if known && now.Before(previous.until) {
		// The node already has a penalty for being slow. Do not extend it, because the call that was slow this time was
		// probably sent before the penalty began.
		return
	}

	duration := minPenalty
	if known && now.Before(previous.until.Add(previous.duration)) {
		duration = min(2*previous.duration, maxPenalty)
	}
	next[id] = slowPenalty{now.Add(duration), duration}
	s.penalties.Store(&next)
}

// Contains reports whether a node is currently ranked last because it was slow.
func (s *SlowNodes) Contains(id ring.NodeID, now time.Time) bool {
	all := s.penalties.Load()
	return all != nil && now.Before((*all)[id].until)
}

// Sort moves the recently slow nodes to the end of the slice, and otherwise preserves the order.
func (s *SlowNodes) Sort(ids []ring.NodeID, clock func() time.Time) {
	all := s.penalties.Load()
	if all == nil {
		return
	}
	now := clock()
	rank := func(id ring.NodeID) int {
		if now.Before((*all)[id].until) {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(ids, func(a, b ring.NodeID) int { return rank(a) - rank(b) })
}
