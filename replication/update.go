package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/update"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// This file is the origin's side of an atomic update: that of the node that the client has contacted. The key's
// coordinator queues the update (update_queue.go), and commits it in a batch with others (update_batch.go).
//
//	origin                               coordinator
//	       ── forward(command) ───────▶  queue; prepare a ballot; evaluate the batch
//	       ◀─ offer(result, batch ID) ─
//	       ── accepted ───────────────▶  commit the batch
//	       ◀─ outcome ─────────────────
//
// An update is forwarded like a conditional write, so resends and failovers can put copies of it into several queues.
// The stored object records only the batch's operation ID, and cannot tell those copies apart from new updates. Instead,
// a batch is committed only if the origins have accepted all of its offers, and an origin holds one offer at a time. If
// the coordinator fails, an update without an offer was therefore not applied, and one with an offer has the outcome of
// that batch.

// Update applies a command to a key in a last-write-wins bucket atomically, and returns its result. Options.Update
// interprets the command, on the key's coordinator. Update retains command, and reserves the result's memory in the
// admission.Reservation of ctx, if any.
//
// It fails with update.ErrNoQueue if the caller must use a conditional write instead. Other errors are as for Put, and
// request.OutcomeOf reports whether the command may have been applied. It is never applied twice.
func (c *Coordinator) Update(ctx context.Context, bucket, key string, command []byte) ([]byte, request.Receipt, error) {
	if !canQueueUpdates(c.agent.ClusterState(), bucket) {
		return nil, request.Receipt{}, errNoQueue
	}

	body := message.EncodeUpdate(c.self, command)
	result, receipt, err := c.sendUpdate(ctx, bucketKey{bucket, key}, body)
	if errors.Is(err, errBatchRejected) {
		return c.sendUpdate(ctx, bucketKey{bucket, key}, body)
	}
	return result, receipt, err
}

// errBatchRejected means that an update's batch has been decided against in a linearizable bucket.
var errBatchRejected = fmt.Errorf("%w: the key's coordinator failed before it committed the update", request.ErrNotReady)

// sendUpdate submits an update under a new ID, and returns its outcome.
func (c *Coordinator) sendUpdate(ctx context.Context, key bucketKey, body []byte) ([]byte, request.Receipt, error) {
	started := c.clock.Now()
	id := string(appendHex64(appendHex64(nil, c.rand()), c.rand()))
	c.pending.add(ctx, id)
	receipt, err := c.serveWrite(ctx, opUpdate, key, body, request.WriteOptions{IfNoneMatch: "*", OpID: id})
	p := c.pending.remove(id)

	switch {
	case p.offer == nil && p.rejection == nil && errors.Is(err, request.ErrPrecondition): // the offer could not be delivered
		return nil, receipt, errNoQueue
	case p.offer == nil:
		return nil, receipt, notAppliedError(cmp.Or(p.rejection, err))
	case err == nil, p.offer.Batch == "": // the latter has nothing to commit
		return p.offer.Result, receipt, nil
	}

	receipt, err = c.resolveBatch(ctx, key, p.offer.Batch, started)
	if err != nil {
		return nil, receipt, err
	}
	return p.offer.Result, receipt, nil
}

// maxResolveAttempts limits the retries of a batch's write. The first may use up its timeout on the failed coordinator.
const maxResolveAttempts = 3

// resolveBatch finds out whether a batch that began after the given time was committed, by retrying its write. The
// retry's conditions are never true, so it succeeds only if the key has the batch's operation ID already.
func (c *Coordinator) resolveBatch(ctx context.Context, key bucketKey, opID string, after time.Time) (receipt request.Receipt, err error) {
	for range maxResolveAttempts {
		age := max(c.clock.Now().Sub(after), time.Millisecond)
		receipt, err = c.Put(ctx, key.bucket, key.key, nil, request.WriteOptions{OpID: opID, RetryAge: age, IfMatch: "none", IfNoneMatch: "*"})
		if !request.Retryable(err) {
			break
		}
	}

	switch {
	case request.IsFinal(err):
		return receipt, errBatchRejected
	case errors.Is(err, request.ErrPrecondition): // a node that has not responded may have stored the batch
		return receipt, conflictError(key)
	case request.OutcomeOf(err) == request.None:
		return receipt, &ambiguousError{err}
	}
	return receipt, err
}

// notAppliedError returns the error of an update that is known not to have been applied, whatever its forwarding has
// reported.
func notAppliedError(err error) error {
	if ambiguous, is := errors.AsType[*ambiguousError](err); is {
		err = ambiguous.err
	}
	return notWrittenError{err}
}

var errNoQueue error = notWrittenError{update.ErrNoQueue}

func canQueueUpdates(state *ring.State, bucket string) bool {
	if state == nil || state.Format < formatlevel.QueuedUpdates {
		return false
	}
	_, exists := state.Bucket(bucket)
	return exists
}

// coordinate runs one attempt of a write on this node: an update in its key's queue, and any other write directly.
func (c *Coordinator) coordinate(ctx context.Context, w *writeRequest) (request.Receipt, error) {
	switch {
	case w.op != opUpdate:
		return c.writes.coordinateWrite(ctx, w)
	case c.pending.hasOffer(w):
		return request.Receipt{}, errOfferRejected
	}
	return c.updates.submit(ctx, w)
}

// pendingUpdates holds the updates that this node has received from clients and not yet responded to, by their IDs.
type pendingUpdates struct {
	mu      sync.Mutex
	updates map[string]*pendingUpdate
}

type pendingUpdate struct {
	ctx       context.Context // of the client's request
	offer     *message.Offer  // the one that may be committed, or nil
	rejection error           // why the client can no longer receive a result
}

func (ps *pendingUpdates) add(ctx context.Context, id string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.updates == nil {
		ps.updates = make(map[string]*pendingUpdate)
	}
	ps.updates[id] = &pendingUpdate{ctx: ctx}
}

// remove returns the final state of an update. All later offers for it are rejected.
func (ps *pendingUpdates) remove(id string) *pendingUpdate {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.updates[id]
	delete(ps.updates, id)
	return p
}

// hasOffer reports whether w is an update for which this node holds an offer. It must then not fail over: the next
// coordinator's offer would be rejected, and its ballot would keep the offered batch from being confirmed.
func (ps *pendingUpdates) hasOffer(w *writeRequest) bool {
	if w.op != opUpdate {
		return false
	}

	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.updates[w.clientOpID]
	return p != nil && p.offer != nil
}

// accept reports whether an offer may be committed. Only the copy of the update that made the current offer can replace
// or retract it, which it does once that offer's batch is certain to have no effect.
func (ps *pendingUpdates) accept(offer message.Offer) bool {
	ps.mu.Lock()
	p := ps.updates[offer.Update]
	ps.mu.Unlock()
	if p == nil {
		return false
	}
	hasHungUp := request.HungUp(p.ctx) // a system call, so not under the lock

	ps.mu.Lock()
	defer ps.mu.Unlock()
	isHeldByOther := p.offer != nil && p.offer.Copy != offer.Copy
	if ps.updates[offer.Update] == nil || isHeldByOther {
		return false
	}

	p.offer = nil
	switch {
	case offer.Retract:
		return false
	case hasHungUp:
		p.rejection = errClientDisconnected
	default:
		p.rejection = admission.ShareOf(p.ctx).Take(int64(len(offer.Result)))
	}
	if p.rejection == nil {
		p.offer = &offer
	}
	return p.offer != nil
}

// acceptAll returns one byte for each offer, which is 1 if it was accepted.
func (ps *pendingUpdates) acceptAll(offers []message.Offer) []byte {
	accepted := make([]byte, len(offers))
	for i, offer := range offers {
		accepted[i] = byte(boolToInt(ps.accept(offer)))
	}
	return accepted
}

func (ps *pendingUpdates) serveOffers(_ context.Context, req *rpc.Request) ([]byte, error) {
	offers, err := message.DecodeOffers(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	return ps.acceptAll(offers), nil
}
