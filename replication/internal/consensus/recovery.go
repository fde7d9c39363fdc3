package consensus

import (
	"errors"
	"log/slog"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

const (
	// recoveryDelay is how long a voter that has accepted a value waits for progress before it assumes that the
	// proposer has failed. A live proposer makes many attempts in that time. A random jitter of up to the same length
	// is added, so that one voter usually broadcasts the decision before the others start.
	recoveryDelay = 3 * time.Second
	// recoveryTimeout bounds one attempt to complete a stalled Paxos instance, because the attempt blocks this node's
	// other proposals.
	recoveryTimeout = 2 * time.Second
)

// startRecoveryLocked starts the goroutine that completes a stalled Paxos instance (runRecovery), if this node has
// accepted a value and the goroutine is not running yet. The caller holds stepMu and has called beginCall.
func (a *Agent) startRecoveryLocked() {
	if a.recovering || a.local.Acceptor.Accepted.IsZero() {
		return
	}
	a.recovering = true
	a.spawn(a.runRecovery)
}

// runRecovery completes a Paxos instance whose proposer may have failed. Until a successor of the current cluster state
// is known, it re-proposes the value that this node accepted whenever the instance stalls. This is safe for any node,
// because the prepare phase discovers any value accepted under a higher ballot.
func (a *Agent) runRecovery() {
	for {
		before, undecided := a.continueRecovery()
		if !undecided || clock.Sleep(a.ctx, a.opts.Clock, recoveryDelay) != nil {
			return
		}
		if !a.isStalled(before) {
			continue
		}
		jitter := time.Duration(a.opts.Rand() % uint64(recoveryDelay))
		if clock.Sleep(a.ctx, a.opts.Clock, jitter) != nil {
			return
		}
		if a.isStalled(before) {
			a.proposeAccepted(before)
		}
	}
}

// continueRecovery returns this node's Paxos state, and whether the node has accepted a value whose outcome is unknown.
// If there is no such value, it marks the runRecovery goroutine as stopped under the same lock, so that the next
// accepted value starts a new one.
func (a *Agent) continueRecovery() (s LocalState, undecided bool) {
	if a.stepMu.lock(a.ctx) != nil {
		return LocalState{}, false
	}
	defer a.stepMu.unlock()
	a.recovering = !a.local.Acceptor.Accepted.IsZero()
	return a.local, a.recovering
}

// isStalled reports whether Paxos has made no progress since the given snapshot, that is, whether the cluster state and
// the acceptor's ballots are unchanged.
func (a *Agent) isStalled(before LocalState) bool {
	if a.stepMu.lock(a.ctx) != nil {
		return false
	}
	defer a.stepMu.unlock()
	now := a.local
	return now.Name() == before.Name() && now.Acceptor.Promised == before.Acceptor.Promised && now.Acceptor.Accepted == before.Acceptor.Accepted
}

// proposeAccepted completes a stalled Paxos instance by proposing the value that this node has accepted. It does
// nothing if another local proposal is running, because that proposal completes the instance anyway.
func (a *Agent) proposeAccepted(s LocalState) {
	if a.opts.Abstain() != "" || a.Alarm() != "" {
		return
	}

	// Take proposeMu only if it is free.
	select {
	case a.proposeMu <- struct{}{}:
		defer a.proposeMu.unlock()
	default:
		return
	}

	ctx, cancel := clock.WithTimeout(a.ctx, a.opts.Clock, recoveryTimeout)
	defer cancel()
	after, err := a.decideSuccessor(ctx, s.Current, s.Acceptor.Value, 0)
	switch {
	case err == nil:
		a.opts.Logger.Info("completed a stalled cluster state change", slog.String("document", after.Name().String()))
	case !errors.Is(err, ErrClosed):
		a.opts.Logger.Debug("stalled cluster state change is still undecided; retrying", slog.Any("error", err))
	}
}
