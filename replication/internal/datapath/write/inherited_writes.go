package write

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file lets the retry of a conditional write succeed after its coordinator has failed and another has written the
// key. The stored object does not show whether that later write built on the first or won against it, so the new
// coordinator remembers it. The proof is in package ballot.

// maxTakeovers limits the keys in a takeoverTable. Retries follow a failover within moments, and one that finds no
// entry only fails with request.ErrWriteConflict.
const maxTakeovers = 8192

// takeover is a conditional write that this node has created on top of another coordinator's.
type takeover struct {
	generation uint64
	inherited  []causal.Operation // see ballot.Inherited
	decision   atomic.Int64       // the ballot.Decision on the write
}

// takeoverTable holds the latest takeover of each key.
type takeoverTable struct {
	mu    sync.Mutex
	byKey map[storage.Key]*takeover
}

// begin records that w is about to replace the given object, if another coordinator has written that last. Only a strict
// write is recorded, because the proof needs majorities in both phases. The caller must end the result, which may be nil.
func (tt *takeoverTable) begin(w *Operation, replaced *causal.Object) *takeover {
	inherited := ballot.Inherited(replaced, w.proposer.Ballot().Actor)
	if len(inherited) == 0 || !w.Params.Strict {
		return nil
	}
	t := &takeover{generation: w.Bucket.Generation, inherited: inherited}

	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.byKey == nil || len(tt.byKey) == maxTakeovers {
		tt.byKey = make(map[storage.Key]*takeover)
	}
	tt.byKey[w.Key] = t
	return t
}

// end records the decision on a takeover, which may be nil. Only the first call has an effect.
func (t *takeover) end(decision ballot.Decision) {
	if t != nil {
		t.decision.CompareAndSwap(int64(ballot.Undecided), int64(decision))
	}
}

// decisionFor returns the decision on the write that has built on an earlier attempt of w. It returns ballot.Lost if
// there is none, or if the key's current object no longer includes that attempt.
func (tt *takeoverTable) decisionFor(w *Operation, current *causal.Object) ballot.Decision {
	tt.mu.Lock()
	t := tt.byKey[w.Key]
	tt.mu.Unlock()

	if t == nil || current == nil || t.generation != w.Bucket.Generation {
		return ballot.Lost
	}
	if !slices.ContainsFunc(t.inherited, func(op causal.Operation) bool { return op.Op == w.req.opID && current.Context.Covers(op.Dot) }) {
		return ballot.Lost
	}
	return ballot.Decision(t.decision.Load())
}
