package replica

import (
	"context"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file makes requests wait in a ballot.Queue. A key with one coordinator needs no timer, channel or allocation.

const (
	// ballotQueueShards keeps each queue at a few turns while thousands of keys are being written.
	ballotQueueShards = 256
	// turnMargin is added to the round trip in which a proposal should follow its promise. It is below the replica
	// timeout, so that a nearby coordinator's unused turn does not make this node appear unresponsive.
	turnMargin = health.MinTimeout / 2
	// maxTurnTimeout keeps a coordinator behind a slow link from using up the timeouts of the others.
	maxTurnTimeout = request.DefaultTimeout / 4
)

// ballotQueue is a ballot.Queue that is safe for concurrent use.
type ballotQueue struct {
	mu      sync.Mutex
	queue   ballot.Queue
	changed chan struct{} // closed by the next change; nil unless a request waits for that
}

func (q *ballotQueue) update(change func(*ballot.Queue, ballot.Turn), turn ballot.Turn) {
	q.mu.Lock()
	defer q.mu.Unlock()
	change(&q.queue, turn)
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}

func (q *ballotQueue) poll(turn ballot.Turn, now time.Time) (delay time.Duration, changed <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delay = q.queue.Poll(turn, now)
	if delay > 0 && q.changed == nil {
		q.changed = make(chan struct{})
	}
	return delay, q.changed
}

// AwaitTurn waits until the coordinators that came earlier have proposed, or have had the time to. roundTrip is how long
// the first phase of this turn's coordinator should take. Unless AwaitTurn fails, the turn lasts until EndTurn or its
// timeout.
func (r *Replica) AwaitTurn(ctx context.Context, turn ballot.Turn, roundTrip time.Duration) error {
	turn.Timeout = min(roundTrip+turnMargin, maxTurnTimeout)
	q := &r.ballotQueues[turn.Key%ballotQueueShards]
	q.update((*ballot.Queue).Add, turn)

	for {
		delay, changed := q.poll(turn, r.opts.Clock.Now())
		if delay == 0 {
			return nil
		}

		waitCtx, cancel := clock.WithTimeout(ctx, r.opts.Clock, delay)
		select {
		case <-changed:
		case <-waitCtx.Done():
		}
		cancel()

		if ctx.Err() != nil {
			r.EndTurn(turn)
			return context.Cause(ctx)
		}
	}
}

// EndTurn ends the turn of a coordinator that has proposed or given up, if it has one.
func (r *Replica) EndTurn(turn ballot.Turn) {
	r.ballotQueues[turn.Key%ballotQueueShards].update((*ballot.Queue).End, turn)
}

// promiseInTurn is PromiseRegister for another coordinator.
func (r *Replica) promiseInTurn(ctx context.Context, key storage.Key, b causal.Stamp, from ring.NodeID) (rival causal.Stamp, err error) {
	// A ballot that will be refused does not wait, or two coordinators would each wait for the other's turn to expire.
	if promised := r.PromisedBallot(key); b <= promised {
		return promised, nil
	}

	turn := ballot.Turn{Key: key.Position(), Coordinator: from, Ballot: b}
	if err := r.AwaitTurn(ctx, turn, r.opts.Peers.Distance(from)); err != nil {
		return 0, err
	}
	rival, err = r.PromiseRegister(ctx, key, b)
	if rival != 0 || err != nil {
		r.EndTurn(turn)
	}
	return rival, err
}
