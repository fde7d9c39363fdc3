package write

import (
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// This file computes the next state of a linearizable key. Like the rest of a mutation, it is pure.

// startMargin is how much earlier than its start another attempt of a write may have been recorded. That attempt may
// have had a quicker route, reached a node whose cluster time is behind, or been too recent for the client to report.
const startMargin = 250 * time.Millisecond

// proposal is the next state of a register, without its ballot.
type proposal struct {
	value   *causal.Object       // nil if the key has never been written
	history causal.RegisterState // the outcomes of recent writes
	effect  effect
	verdict error // the failed condition to report once the proposal is chosen, if any
}

// unchangedProposal proposes a register's current state again. An outcome may be reported only once the value that it
// depends on is chosen.
func unchangedProposal(current *causal.Object, now time.Time) proposal {
	p := proposal{value: withoutExpiredValue(current, now)}
	if current.Ballot() != 0 {
		p.history = *current.Register
	}
	return p
}

// propose applies the write to the register whose current state is m.read. The value is unchanged if the write has been
// decided before, or if its condition fails.
func (m *mutation) propose() (proposal, error) {
	req := m.req
	p := unchangedProposal(m.read, m.now)
	switch {
	case p.history.Has(req.opID), m.read.IsPinned(req.opID):
		return p, nil
	case m.read.HasRecord(rejectionOf(req.opID)):
		p.verdict = req.earlierRejection()
		return p, nil
	case !req.isRememberedBy(&p.history, m.now):
		return p, fmt.Errorf("%w: the write to %q in bucket %q may have been applied, but outcomes are kept only for %v or %d writes of a key; read the key to find out",
			request.ErrWriteConflict, req.key.Key, req.key.Bucket, causal.HistoryWindow, causal.MaxHistory)
	}

	if isSkipped, err := m.checkSuccessors(m.read); isSkipped {
		return p, err
	}

	written, e, err := m.applyNew(p.value)
	switch {
	case err == nil:
		return proposal{value: written, effect: e, history: m.recordOutcome(&p.history, req.opID)}, nil
	case !isVerdict(err):
		return p, err
	case req.mayApplyLater(err):
		p.history = m.recordOutcome(&p.history, rejectionOf(req.opID))
	}
	p.verdict = err
	return p, nil
}

// checkContext rejects a write to a linearizable key if a put or delete has taken effect since the read that returned its
// causal context. "Old contexts" in the package comment has the proof.
func (m *mutation) checkContext(current *causal.Object, live []causal.Sibling) error {
	req := m.req
	seen := req.clientContext
	if m.protocol != ProtocolRegister || seen == nil || req.op == datapath.OpRenew {
		return nil
	}

	// A condition on a version says more precisely what the write may replace, and a delete of nothing undoes nothing.
	if req.namesVersion() || req.isDelete() && len(live) == 0 {
		return nil
	}

	// A key without a version, or with only the tombstone that carries its ballot, was never written or has been collected.
	isCurrent := len(seen.Ops) == 0
	if current != nil && current.Siblings[0].Op != (causal.OpID{}) {
		isCurrent = seen.Context.Covers(current.Siblings[0].Dot)
	}
	if isCurrent {
		return nil
	}
	return fmt.Errorf("%w: %q in bucket %q has changed since the read that returned the causal context; read it again, or use an update",
		request.ErrPrecondition, req.key.Key, req.key.Bucket)
}

func (m *mutation) recordOutcome(register *causal.RegisterState, op causal.OpID) causal.RegisterState {
	return register.RecordWithCutoff(causal.Outcome{Start: m.req.start, Op: op}, m.now, m.historyCutoff)
}

// proposedObject returns the object that proposes p under the ballot b, with the write's outcome pinned if the write may
// have another copy.
func (m *mutation) proposedObject(p *proposal, b causal.Stamp) (*causal.Object, error) {
	next, err := p.toObject(b, m.bucket.Generation, m.nextDot)
	switch {
	case err != nil, !m.needsPin():
		return next, err
	case p.verdict != nil:
		return next.Pin(rejectionOf(m.req.opID), b), nil //nolint:nilerr // the rejection is proposed, and reported once it is chosen
	}
	return next.Pin(m.req.opID, b), nil
}

// toObject returns the object that proposes p under the ballot b.
func (p *proposal) toObject(b causal.Stamp, generation uint64, nextDot dotSource) (*causal.Object, error) {
	// An absent key needs a tombstone to carry the ballot.
	value := p.value
	if value == nil {
		dot, stamp, err := nextDot(causal.Context{})
		if err != nil {
			return nil, fmt.Errorf("create version: %w", err)
		}
		value = value.Put(causal.Write{Dot: dot, Stamp: stamp, Policy: causal.LWW, Generation: generation, Tombstone: true})
	}

	state := p.history
	state.Ballot = b
	state.Acceptor = 0
	return value.WithRegister(state), nil
}

// withoutExpiredValue replaces an expired value by a tombstone. Once that is chosen, neither a coordinator with a
// slower clock nor a delayed renewal can make the value visible again.
func withoutExpiredValue(o *causal.Object, now time.Time) *causal.Object {
	if o == nil || o.Siblings[0].Expiry == 0 || len(o.Live(now.UnixMilli())) > 0 {
		return o
	}
	deleted := o.Reclaimed()
	deleted.Siblings[0].Expiry = 0
	return deleted
}

// isVerdict reports whether err is a rejection that depends on the register's value.
func isVerdict(err error) bool {
	return errors.Is(err, request.ErrPrecondition) || errors.Is(err, request.ErrNotFound)
}

// isRememberedBy reports whether the register's history would list the write if any attempt of it had been decided.
func (req *writeRequest) isRememberedBy(register *causal.RegisterState, now time.Time) bool {
	start := req.start.Time().Add(-startMargin)

	// Eviction by age allows for clock jumps, but a full history cannot, so the retry has to.
	if req.needsOutcomeRecord && register.MayHaveOverflowed(causal.StampOf(start.Add(-req.startError))) {
		return false
	}
	return register.Remembers(causal.StampOf(start), now)
}

// mayApplyLater reports whether another attempt of a rejected write could find its condition true, unless the rejection
// is recorded. An ETag that has been replaced never matches again, but a retry need not repeat the first condition.
func (req *writeRequest) mayApplyLater(verdict error) bool {
	return req.needsOutcomeRecord || req.options.IfMatch == "" || req.options.IfMatch == "*" || errors.Is(verdict, errExpiryChanged)
}

// rejectionOf returns the ID under which a register's history records that an operation was rejected.
func rejectionOf(op causal.OpID) causal.OpID {
	op[0] = ^op[0]
	return op
}

// earlierRejection returns the error for a write whose rejection is in the register's history.
func (req *writeRequest) earlierRejection() error {
	const when = "when this operation ID was first used"
	switch {
	case !req.isConditional() && req.op == datapath.OpRenew:
		return fmt.Errorf("%w: %q in bucket %q, %s", request.ErrNotFound, req.key.Key, req.key.Bucket, when)
	case req.options.IfMatch == "*" && req.options.IfExpires == nil:
		return fmt.Errorf("%w: the key was %w %s", request.ErrPrecondition, request.ErrNotFound, when)
	}
	return fmt.Errorf("%w: the condition was false %s", request.ErrPrecondition, when)
}
