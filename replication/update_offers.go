package replication

import (
	"context"
	"sync"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
)

// pendingUpdates holds the updates that this node has received from clients and not yet responded to, by their IDs.
type pendingUpdates struct {
	mu      sync.Mutex
	updates map[string]*pendingUpdate
}

// pendingUpdate is an update whose client is waiting.
type pendingUpdate struct {
	ctx       context.Context // of the client's request
	offer     *message.Offer  // the one that may be committed, or nil
	rejection error           // why the client can no longer receive a result
}

// add registers an update. ctx is that of its client.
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
func (ps *pendingUpdates) hasOffer(w *writeOperation) bool {
	if w.op != opUpdate {
		return false
	}

	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.updates[w.operationID()]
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

// serveOffers is the handler of message.MethodOffer.
func (ps *pendingUpdates) serveOffers(_ context.Context, req *rpc.Request) ([]byte, error) {
	offers, err := message.DecodeOffers(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	return ps.acceptAll(offers), nil
}
