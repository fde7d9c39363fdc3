package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/hengedb/henge/ring"
)

// Handle processes an encoded request from another node's Agent and returns the encoded response. It may block on an
// fsync, and on fetching the sender's cluster state if that is newer. If it returns an error, the sender must not count
// the request as promised or accepted.
func (a *Agent) Handle(ctx context.Context, from ring.NodeID, body []byte) ([]byte, error) {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	m, err := DecodeMessage(body)
	if err != nil {
		return nil, fmt.Errorf("from %s: %w", from, err)
	}

	a.receivePendingBuckets(m)
	resp, err := a.handleMessage(ctx, from, m)
	if err != nil {
		return nil, fmt.Errorf("%s from %s: %w", m.Kind, from, err)
	}

	// A proposer gets our pending buckets, so that it can create them with its own change.
	if m.Kind == KindPrepare || m.Kind == KindAccept {
		resp.PendingBuckets = a.localPendingBuckets()
	}
	if resp.Kind == KindState {
		resp = a.history.compress(resp)
	}
	return resp.Encode()
}

func (a *Agent) handleMessage(ctx context.Context, from ring.NodeID, m Message) (Message, error) {
	switch m.Kind {
	case KindFetch:
		return a.handleFetch(ctx, from, m)
	case KindCreate:
		if a.ClusterState() == nil {
			return Message{}, ErrNoState // an acknowledgement would make the sender wait for a decision in vain
		}
		if w := a.pendingBuckets.Load(); w != nil {
			(*w).CreateRemote(m.PendingBuckets)
		}
		return a.handleFetch(ctx, from, Message{Kind: KindFetch, Base: m.Base})
	case KindDecided:
		return a.handleDecided(ctx, from, m)
	case KindPrepare, KindAccept:
		return a.handleVote(ctx, from, m)
	default:
		return Message{}, fmt.Errorf("%w: %s is not a request", ErrMalformedMessage, m.Kind)
	}
}

// handleFetch serves a request for this node's cluster state. It is lock-free unless the sender's state has diverged
// from ours (split brain), in which case it takes stepMu to record the conflict.
func (a *Agent) handleFetch(ctx context.Context, from ring.NodeID, m Message) (Message, error) {
	_, resp, _ := LocalState{Self: a.opts.Self, Current: a.ClusterState()}.Respond(from, m)
	if resp.Kind == KindConflict {
		return a.stepAndRespond(ctx, from, m)
	}
	return resp, nil
}

// handleDecided adopts a decided cluster state. If it cannot apply the delta, it fetches the sender's state instead.
func (a *Agent) handleDecided(ctx context.Context, from ring.NodeID, m Message) (Message, error) {
	m, err := a.history.expand(m)
	if err == nil {
		err = a.adoptEncoded(ctx, m.State)
	} else {
		err = a.pullFrom(ctx, from)
	}
	switch {
	case errors.Is(err, ErrConflict):
		return Message{Kind: KindConflict, Current: a.currentName(), Reason: err.Error()}, nil
	case err != nil:
		return Message{}, err
	}
	return Message{Kind: KindCurrent, Current: a.currentName()}, nil
}

// handleVote serves a prepare or an accept. If the sender's cluster state is newer, it fetches that state first.
func (a *Agent) handleVote(ctx context.Context, from ring.NodeID, m Message) (Message, error) {
	if reason := a.opts.Abstain(); reason != "" {
		return a.newRejection(m, reason), nil
	}

	if a.currentName().Compare(m.Base) < 0 && from != a.opts.Self {
		if err := a.pullFrom(ctx, from); err != nil {
			a.opts.Logger.Warn("cannot fetch cluster state", slog.String("from", from.String()), slog.Any("error", err))
		}
	}

	current := a.ClusterState()
	if current == nil || current.Name().Compare(m.Base) < 0 && !current.Name().Conflicts(m.Base) {
		// A node that lacks the base cannot validate a Paxos proposal, so it declines to vote. If we went on, the base
		// could arrive before we take stepMu, and we would accept the proposal unvalidated.
		return Message{Kind: KindBehind, Base: m.Base, Ballot: m.Ballot}, nil
	}

	if m.Kind == KindAccept && current.Name() == m.Base {
		// Validate the proposed cluster state before taking stepMu, because decoding a large one is slow.
		var err error
		m, err = a.history.expand(m)
		if err == nil {
			_, err = a.decodeSuccessor(m.Base, current.Cluster, m.State)
		}
		if err != nil {
			return a.newRejection(m, err.Error()), nil
		}
	}
	return a.stepAndRespond(ctx, from, m)
}

func (a *Agent) newRejection(m Message, reason string) Message {
	return Message{Kind: KindRejected, Base: m.Base, Ballot: m.Ballot, Current: a.currentName(), Reason: reason}
}

// stepAndRespond applies the request m to this node's Paxos state, and persists any new promise or acceptance before it
// returns the response.
func (a *Agent) stepAndRespond(ctx context.Context, from ring.NodeID, m Message) (Message, error) {
	if err := a.stepMu.lock(ctx); err != nil {
		return Message{}, err
	}
	defer a.stepMu.unlock()
	next, resp, save := a.local.Respond(from, m)
	if save && from != a.opts.Self {
		a.competitor.Store(&competingProposal{base: m.Base, ballot: m.Ballot, seenAt: a.opts.Clock.Now()})
	}
	if save {
		if err := a.saveRecordLocked(ctx, next); err != nil {
			return Message{}, err
		}
	}
	a.setLocalLocked(next)
	a.startRecoveryLocked()
	return resp, nil
}

// saveRecordLocked persists the promises and acceptances in the given Paxos state. The caller holds stepMu.
func (a *Agent) saveRecordLocked(ctx context.Context, next LocalState) error {
	b, err := next.Record()
	if err != nil {
		return err
	}
	if err := a.opts.Log.SaveAcceptor(ctx, b); err != nil {
		return fmt.Errorf("persist acceptor: %w", err)
	}
	return nil
}

func (a *Agent) currentName() ring.Name { return LocalState{Current: a.ClusterState()}.Name() }
