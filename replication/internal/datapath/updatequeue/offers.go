package updatequeue

import (
	"context"
	"sync"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
)

// PendingUpdates holds the updates that this node has received from clients and not yet responded to, by their IDs.
type PendingUpdates struct {
	mu      sync.Mutex
	updates map[string]*PendingUpdate
}

// PendingUpdate is an update whose client is waiting.
type PendingUpdate struct {
	ctx       context.Context // of the client's request
	Offer     *message.Offer  // the one that may be committed, or nil
	Rejection error           // why the client can no longer receive a result
}

// Add registers an update. ctx is that of its client.
func (ps *PendingUpdates) Add(ctx context.Context, id string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.updates == nil {
		ps.updates = make(map[string]*PendingUpdate)
	}
	ps.updates[id] = &PendingUpdate{ctx: ctx}
}

// Remove returns the final state of an update. All later offers for it are rejected.
func (ps *PendingUpdates) Remove(id string) *PendingUpdate {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.updates[id]
	delete(ps.updates, id)
	return p
}

// HasOffer reports whether w is an update for which this node holds an offer. It must then not fail over: the next
// coordinator's offer would be rejected, and its ballot would keep the offered batch from being confirmed.
func (ps *PendingUpdates) HasOffer(w *write.Operation) bool {
	if w.Op != datapath.OpUpdate {
		return false
	}

	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.updates[w.ID()]
	return p != nil && p.Offer != nil
}

// accept reports whether an offer may be committed. Only the copy of the update that made the current offer can replace
// or retract it, which it does once that offer's batch is certain to have no effect.
func (ps *PendingUpdates) accept(offer message.Offer) bool {
	ps.mu.Lock()
	p := ps.updates[offer.Update]
	ps.mu.Unlock()
	if p == nil {
		return false
	}
	hasHungUp := request.HungUp(p.ctx) // a system call, so not under the lock

	ps.mu.Lock()
	defer ps.mu.Unlock()
	isHeldByOther := p.Offer != nil && p.Offer.Copy != offer.Copy
	if ps.updates[offer.Update] == nil || isHeldByOther {
		return false
	}

	p.Offer = nil
	switch {
	case offer.Retract:
		return false
	case hasHungUp:
		p.Rejection = write.ErrClientDisconnected
	default:
		p.Rejection = admission.ShareOf(p.ctx).Take(int64(len(offer.Result)))
	}
	if p.Rejection == nil {
		p.Offer = &offer
	}
	return p.Offer != nil
}

// acceptAll returns one byte for each offer, which is 1 if it was accepted.
func (ps *PendingUpdates) acceptAll(offers []message.Offer) []byte {
	accepted := make([]byte, len(offers))
	for i, offer := range offers {
		accepted[i] = byte(datapath.BoolToInt(ps.accept(offer)))
	}
	return accepted
}

// ServeOffers is the handler of message.MethodOffer.
func (ps *PendingUpdates) ServeOffers(_ context.Context, req *rpc.Request) ([]byte, error) {
	offers, err := message.DecodeOffers(req.Body)
	if err != nil {
		return nil, message.Rejection{Err: err}
	}
	return ps.acceptAll(offers), nil
}
