package replica

import (
	"context"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file connects the node's ballot.Acceptor to its RPCs and its store.

// HandlePrepare promises the ballot of a conditional or linearizable write, and then reads the key. A request without a
// ballot is a linearizable read, and promises nothing.
func (r *Replica) HandlePrepare(ctx context.Context, req *rpc.Request) ([]byte, error) {
	b, read, err := message.DecodePrepare(req.Body)
	if err == nil {
		err = r.opts.Peers.PullNewerState(ctx, req)
	}

	var rival causal.Stamp
	switch {
	case err != nil:
	case b.IsZero():
		return r.serveVote(ctx, req, read.Key)
	case b.IsLinearizable():
		rival, err = r.promiseInTurn(ctx, read.Key, b.Stamp, req.From.ID)
	default:
		_, err = r.promise(ctx, read.Key, b)
	}
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}

	resp, err := r.serveRead(ctx, req, read)
	if err != nil {
		return nil, err
	}
	if !b.IsLinearizable() {
		rival = r.RivalBallot(read.Key, b)
	}
	return message.AppendRival(resp, rival), nil
}

// promise records a ballot, and returns the key's object at that moment, possibly without its values.
func (r *Replica) promise(ctx context.Context, key storage.Key, b ballot.Ballot) (stored *causal.Object, err error) {
	if err := r.CoverBallot(ctx, b.Stamp); err != nil {
		return nil, err
	}

	horizon := r.ballotHorizon()

	// The transaction changes nothing. It only holds the key lock.
	_, err = r.opts.Store.Write(ctx, key, storage.KindJoin, func(tx *storage.Tx) error {
		stored = tx.Metadata()

		r.acceptorMu.Lock()
		defer r.acceptorMu.Unlock()
		r.acceptor.Promise(key.Position(), b, horizon)
		return nil
	})
	return stored, err
}

// RivalBallot is ballot.Acceptor.Rival for this node.
func (r *Replica) RivalBallot(key storage.Key, b ballot.Ballot) causal.Stamp {
	r.acceptorMu.Lock()
	defer r.acceptorMu.Unlock()
	return r.acceptor.Rival(key.Position(), b)
}

// votesAgainst reports whether a replicated write is conditional and may have lost a race. The caller must hold the key
// lock.
func (r *Replica) votesAgainst(m *message.Join, stored *causal.Object) bool {
	if m.Ballot.IsZero() {
		return false
	}

	r.acceptorMu.Lock()
	defer r.acceptorMu.Unlock()
	return r.acceptor.VotesAgainst(m.Key.Position(), m.Ballot, m.Object, stored)
}

// ExportPromises returns this node's promises for a partition, for a node that copies it. They are complete once this
// node has the cluster state that began the copy, because it rejects earlier prepare requests from then on.
func (r *Replica) ExportPromises(p ring.Partition) ballot.Promises {
	partitions := r.opts.Peers.ClusterState().Partitions
	horizon := r.ballotHorizon()

	r.acceptorMu.Lock()
	defer r.acceptorMu.Unlock()
	return r.acceptor.Export(func(key ring.Position) bool { return key.Partition(partitions) == p }, horizon)
}

// ImportPromises adopts another replica's promises, and returns once a restart cannot lose them.
func (r *Replica) ImportPromises(ctx context.Context, promises ballot.Promises) error {
	horizon := r.ballotHorizon()
	if err := r.CoverBallot(ctx, min(promises.Bound(horizon), horizon)); err != nil {
		return err
	}
	if err := r.registerBound.cover(ctx, promises.RegisterFloor); err != nil {
		return err
	}

	r.acceptorMu.Lock()
	defer r.acceptorMu.Unlock()
	r.acceptor.Import(promises, horizon)
	return nil
}

// ballotHorizon returns the highest ballot that coordinators with acceptable clocks can create. Two such clocks differ
// by at most twice the skew limit, and a hybrid clock is ahead of its wall clock by less than that limit.
func (r *Replica) ballotHorizon() causal.Stamp {
	return causal.StampOf(r.opts.Clock.Now().Add(3 * r.opts.MaxSkew()))
}
