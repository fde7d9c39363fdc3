package admin

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// maxBatchedCreations bounds the calls that share a proposal, and so the change logs that a node starts at once.
const maxBatchedCreations = 256

// creationQueue lets a node's concurrent calls of CreateBucket share a proposal, like the group commit of a WAL. Each
// version of the cluster state costs every node time in proportion to all buckets, and calls that waited for one version
// each would exceed editTimeout. The call whose turn it is proposes the buckets of all that are waiting.
type creationQueue struct {
	agent *consensus.Agent
	turn  chan struct{} // holds a value while a call is proposing

	mu      sync.Mutex // guards waiting, and creation.wasShared
	waiting []*creation
}

// creation is a call of CreateBucket.
type creation struct {
	bucket    ring.Bucket
	decided   chan *ring.State // receives the state with which another call has created the bucket
	wasShared bool             // another call has proposed the bucket

	// This call's latest proposal, and the other calls whose buckets are in it. Only this call accesses them.
	proposed *ring.State
	sharers  []*creation
}

func newCreation(b ring.Bucket) *creation {
	return &creation{bucket: b, decided: make(chan *ring.State, 1)}
}

// propose is consensus.Agent.Propose for the edit of c, unless another call creates the bucket first.
func (q *creationQueue) propose(ctx context.Context, c *creation, edit consensus.Edit) (*ring.State, error) {
	q.add(c)
	select {
	case state := <-c.decided:
		q.remove(c)
		return state, nil
	case q.turn <- struct{}{}:
		defer func() { <-q.turn }()
	case <-ctx.Done(): // Propose fails at once, with an error that explains the wait
	}
	q.remove(c)

	state, err := q.agent.Propose(ctx, edit)
	if err != nil || c.proposed == nil || state.Name() != c.proposed.Name() {
		return state, err
	}
	for _, sharer := range c.sharers {
		select {
		case sharer.decided <- state:
		default: // its bucket was created and dropped before it has looked
		}
	}
	return state, nil
}

func (q *creationQueue) add(c *creation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, c)
}

func (q *creationQueue) remove(c *creation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = slices.DeleteFunc(q.waiting, func(other *creation) bool { return other == c })
}

// withBuckets returns the successor of state with the bucket of c, which must be new, and with those of the waiting calls if
// all of them are valid. A new linearizable bucket gets the given ring.Bucket.RecreatedMillis.
func (q *creationQueue) withBuckets(state *ring.State, c *creation, recreatedMillis int64) (next *ring.State, err error) {
	buckets, sharers := q.chooseBatch(state, c)
	for i := range buckets {
		if buckets[i].Linearizable {
			buckets[i].RecreatedMillis = recreatedMillis
		}
	}

	next, err = state.WithBuckets(buckets...)
	if err != nil && len(buckets) > 1 { // each call must get its own error
		sharers = nil
		next, err = state.WithBucket(buckets[0])
	}
	c.proposed = next
	c.sharers = sharers
	return next, err
}

// chooseBatch returns the buckets to propose, beginning with that of c, and the other calls that want one of them.
func (q *creationQueue) chooseBatch(state *ring.State, c *creation) (buckets []ring.Bucket, sharers []*creation) {
	q.mu.Lock()
	defer q.mu.Unlock()

	buckets = []ring.Bucket{c.bucket}
	for _, other := range q.waiting[:min(len(q.waiting), maxBatchedCreations-1)] {
		b := other.bucket
		_, exists := state.Bucket(b.Name)
		conflicts := slices.ContainsFunc(buckets, func(chosen ring.Bucket) bool { return chosen != b && chosen.Name == b.Name })
		if exists || conflicts {
			continue
		}

		if !slices.Contains(buckets, b) {
			buckets = append(buckets, b)
		}
		other.wasShared = true
		sharers = append(sharers, other)
	}
	return buckets, sharers
}

// correctOutcome makes the error of c say that its bucket may still be created, if another call has proposed it.
func (q *creationQueue) correctOutcome(c *creation, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if undecided, ok := errors.AsType[*request.UndecidedError](err); ok && c.wasShared {
		undecided.Outcome = request.Unknown
	}
}
