package updatequeue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hengedb/henge/internal/feature/update"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// This file queues atomic updates on their key's coordinator. Each key with queued updates has a goroutine that commits
// them in batches, so the updates that arrive during one commit share the next, and a slow one delays no other key.

// MaxQueuedUpdates limits the updates of one key that are queued or being committed, so that a stalled key leaves three
// quarters of replication.DefaultMaxInFlight to the others.
const MaxQueuedUpdates = 256

// Queues holds the queues of the keys that this node coordinates.
type Queues struct {
	writes   *write.Path
	pending  *PendingUpdates // receives the offers for this node's own clients
	apply    update.Func
	maxBytes int // limits the commands in all queues; one key may use half

	mu     sync.Mutex
	queues map[storage.Key]*updateQueue
	bytes  int
}

// New returns queues that evaluate commands with apply, and hold at most maxBytes of them.
func New(writes *write.Path, pending *PendingUpdates, apply update.Func, maxBytes int) *Queues {
	return &Queues{writes: writes, pending: pending, apply: apply, maxBytes: maxBytes, queues: make(map[storage.Key]*updateQueue)}
}

// updateQueue holds one key's unfinished updates, in the order of their arrival.
type updateQueue struct {
	updates []*queuedUpdate
	bytes   int
}

// queuedUpdate is one copy of an update.
type queuedUpdate struct {
	ctx      context.Context
	id       string // chosen by the origin
	copyID   uint64
	origin   ring.NodeID
	command  []byte
	slot     *datapath.Slot
	deadline datapath.Deadline

	wasOffered atomic.Bool
	done       chan struct{} // closed when receipt and err are set
	isDone     bool          // used only by the key's goroutine
	receipt    request.Receipt
	err        error
}

func (u *queuedUpdate) finish(receipt request.Receipt, err error) {
	u.receipt = receipt
	u.err = err
	u.isDone = true
	close(u.done)
}

// Submit queues the update w, and waits for its outcome. The result reaches the origin in an offer.
func (qs *Queues) Submit(ctx context.Context, w *write.Operation) (request.Receipt, error) {
	if qs.apply == nil {
		return request.Receipt{}, fmt.Errorf("%w: this node has no function to evaluate updates", request.ErrBadParam)
	}
	if qs.pending.HasOffer(w) {
		return request.Receipt{}, ErrOfferRejected
	}
	origin, command, err := message.DecodeUpdate(w.Body())
	if err != nil {
		return request.Receipt{}, err
	}

	u := &queuedUpdate{
		ctx: ctx, id: w.ID(), copyID: qs.writes.Rand(), origin: origin, command: command,
		slot: w.Slot, deadline: w.Deadline(), done: make(chan struct{}),
	}
	if err := qs.enqueue(w.Key, u); err != nil {
		return request.Receipt{}, err
	}

	select {
	case <-u.done:
	case <-ctx.Done():
		return request.Receipt{}, qs.writes.Lifecycle.ContextErr(ctx)
	}

	// Free the origin to accept another coordinator's offer. A failure needs no handling, because the origin then
	// resolves the batch as it would after a crash of this node.
	if u.wasOffered.Load() && request.OutcomeOf(u.err) == request.None {
		_, _ = qs.sendOffers(ctx, origin, []message.Offer{{Update: u.id, Copy: u.copyID, Retract: true}})
	}
	return u.receipt, u.err
}

// enqueue adds an update to its key's queue, or fails with request.ErrOverload. An empty queue accepts a command of any
// size, unless the other queues are full.
func (qs *Queues) enqueue(key storage.Key, u *queuedUpdate) error {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.queues[key]

	isKeyFull := q != nil && (len(q.updates) >= MaxQueuedUpdates || q.bytes+len(u.command) > qs.maxBytes/2)
	if isKeyFull || qs.bytes >= qs.maxBytes {
		qs.writes.Counters.Overloads.Add(1)
		return fmt.Errorf("%w: too many updates are queued to add one for %q in bucket %q", request.ErrOverload, key.Key, key.Bucket)
	}

	if q == nil {
		q = &updateQueue{}
		qs.queues[key] = q
		qs.writes.Lifecycle.Go(func() { qs.drain(key, q) })
	} else {
		// The update waits for its key, not for this node's resources, so it must not keep other keys from being admitted.
		u.slot.Yield()
	}

	q.updates = append(q.updates, u)
	q.bytes += len(u.command)
	qs.bytes += len(u.command)
	return nil
}

// drain commits the updates of a key until its queue is empty.
func (qs *Queues) drain(key storage.Key, q *updateQueue) {
	maxBatch := MaxQueuedUpdates
	for {
		updates := qs.nextBatch(key, q, maxBatch)
		if len(updates) == 0 {
			return
		}

		b := &updateBatch{queues: qs, key: key, updates: updates}
		receipt, err := b.commit()

		// Only a batch that is certain to have no effect may be evaluated again. Its updates stay in the queue.
		if request.OutcomeOf(err) == request.None {
			if errors.Is(err, request.ErrQuotaExceeded) && len(b.updates) > 1 {
				maxBatch = 1 // some of the updates may not grow the value
				continue
			}
			if errors.Is(err, request.ErrPrecondition) || errors.Is(err, write.ErrDeadlinePassed) {
				continue
			}
		}

		if !errors.Is(err, request.ErrQuotaExceeded) {
			maxBatch = min(2*maxBatch, MaxQueuedUpdates)
		}
		for _, u := range b.updates {
			u.finish(receipt, err)
		}
	}
}

// nextBatch removes the finished and expired updates from a queue, and returns up to limit of the others. It deletes a
// queue that has become empty.
func (qs *Queues) nextBatch(key storage.Key, q *updateQueue, limit int) []*queuedUpdate {
	now := qs.writes.ClusterTime.Read()

	qs.mu.Lock()
	defer qs.mu.Unlock()
	q.updates = slices.DeleteFunc(q.updates, func(u *queuedUpdate) bool {
		hasExpired := u.ctx.Err() != nil || now.Time.After(u.deadline.Timestamp(now).Time())
		if hasExpired && !u.isDone {
			u.finish(request.Receipt{}, write.ErrDeadlinePassed)
		}
		if u.isDone {
			q.bytes -= len(u.command)
			qs.bytes -= len(u.command)
		}
		return u.isDone
	})

	if len(q.updates) == 0 {
		delete(qs.queues, key)
	}
	return slices.Clone(q.updates[:min(limit, len(q.updates))])
}

// sendOffers returns the origin's response to some offers; see PendingUpdates.acceptAll.
func (qs *Queues) sendOffers(ctx context.Context, origin ring.NodeID, offers []message.Offer) ([]byte, error) {
	wp := qs.writes
	if origin == wp.Self {
		return qs.pending.acceptAll(offers), nil
	}

	// The update has probably come through a relay. A node that had stopped, however, must have restarted to send it,
	// and one that has stepped aside is only briefly down for its late acks.
	if !wp.Health.Up(origin) && wp.Health.Node(origin).Cause != request.CauseStopped && !wp.Peers.Disks.View().IsDegraded(origin) {
		return nil, rpc.ErrUnreachable
	}

	// The whole batch waits for this call, so leave the other origins' updates time to be committed without it.
	body := message.EncodeOffers(offers)
	timeout := wp.Health.Timeout(origin) + placement.FullReplicaTimeout(len(body))
	ctx, cancel := clock.WithTimeout(ctx, wp.Clock, timeout)
	defer cancel()

	accepted, err := wp.Peers.Call(ctx, origin, rpc.Call{Method: message.MethodOffer, Class: message.ClassOf(len(body)), Body: body, Within: timeout})
	if err != nil {
		wp.Health.Suspect(origin)
		return nil, err
	}
	if len(accepted) != len(offers) {
		return nil, fmt.Errorf("%w: %d responses to %d offers", message.ErrMalformed, len(accepted), len(offers))
	}
	return accepted, nil
}
