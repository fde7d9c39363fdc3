package replica

import (
	"context"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file connects the node's ballot.Acceptor to its RPCs and its store.

// HandlePrepare promises the ballot of a conditional write, and then reads the key.
func (r *Replica) HandlePrepare(ctx context.Context, req *rpc.Request) ([]byte, error) {
	b, read, err := message.DecodePrepare(req.Body)
	if err == nil {
		err = r.opts.Peers.PullNewerState(ctx, req)
	}
	if err == nil {
		err = r.promise(ctx, read.Key, b)
	}
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}

	resp, err := r.serveRead(ctx, req, read)
	if err != nil {
		return nil, err
	}
	return message.AppendRival(resp, r.RivalBallot(read.Key, b)), nil
}

func (r *Replica) promise(ctx context.Context, key storage.Key, b ballot.Ballot) error {
	if err := r.CoverBallot(ctx, b.Stamp); err != nil {
		return err
	}

	// The transaction changes nothing. It only holds the key lock.
	_, err := r.opts.Store.Write(ctx, key, storage.KindJoin, func(*storage.Tx) error {
		r.acceptorMu.Lock()
		defer r.acceptorMu.Unlock()
		r.acceptor.Promise(key.Position(), b)
		return nil
	})
	return err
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
