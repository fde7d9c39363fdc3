package replica

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file is the acceptor of linearizable keys, for other coordinators and for this node's own.

// PromisedBallot is ballot.Acceptor.Promised for this node.
func (r *Replica) PromisedBallot(key storage.Key) causal.Stamp {
	r.acceptorMu.Lock()
	defer r.acceptorMu.Unlock()
	return r.acceptor.Promised(key.Position())
}

// PromiseRegister is ballot.Acceptor.PromiseRegister for this node. The promise survives a restart.
func (r *Replica) PromiseRegister(ctx context.Context, key storage.Key, b causal.Stamp) (rival causal.Stamp, err error) {
	if err := r.registerBound.cover(ctx, b); err != nil {
		return 0, err
	}

	// The transaction changes nothing. It only holds the key lock.
	_, err = r.opts.Store.Write(ctx, key, storage.KindJoin, func(*storage.Tx) error {
		r.acceptorMu.Lock()
		defer r.acceptorMu.Unlock()
		rival = r.acceptor.PromiseRegister(key.Position(), b)
		return nil
	})
	return rival, err
}

// Accept stores the proposal that propose returns under the key lock, or fails with ballot.ErrOutranked. Like
// storage.Store.WriteThen, it calls onDurable unless it returns an error.
func (r *Replica) Accept(ctx context.Context, key storage.Key, kind storage.WriteKind, propose func(*storage.Tx) (*causal.Object, error), onDurable func(error)) (*storage.Commit, error) {
	position := key.Position()
	accept := func(tx *storage.Tx) error {
		proposal, err := propose(tx)
		if err != nil {
			return err
		}

		r.acceptorMu.Lock()
		defer r.acceptorMu.Unlock()
		accepted := r.acceptor.Accept(position, r.self, proposal, tx.Metadata())
		if accepted == nil {
			return ballot.ErrOutranked
		}
		tx.SetObject(accepted)
		return nil
	}

	// Reads see the vote before it is durable, so count it as unsynced first.
	unsynced := r.unsyncedVotesAt(position)
	unsynced.Add(1)
	commit, err := r.opts.Store.WriteThen(ctx, key, kind, accept, func(err error) {
		if err == nil {
			unsynced.Add(-1)
		}
		onDurable(err)
	})
	if err != nil {
		unsynced.Add(-1)
	}
	return commit, err
}

func (r *Replica) unsyncedVotesAt(key ring.Position) *atomic.Int32 {
	return &r.unsyncedVotes[ballot.SlotOf(key)%len(r.unsyncedVotes)]
}

// acceptProposal handles the second phase for another coordinator.
func (r *Replica) acceptProposal(ctx context.Context, req *rpc.Request, m *message.Join) error {
	propose := func(tx *storage.Tx) (*causal.Object, error) {
		if entry := tx.Partition().Entry; entry.Changed > req.Document || !entry.StoresWrites(r.self) {
			return nil, message.ErrStale
		}
		return m.Object, r.checkGeneration(m.Key.Bucket, m.Object.Generation)
	}

	durable := make(chan error, 1)
	_, err := r.Accept(ctx, m.Key, storage.KindJoin, propose, func(err error) { durable <- err })
	r.EndTurn(ballot.Turn{Key: m.Key.Position(), Coordinator: req.From.ID, Ballot: m.Object.Ballot()})
	if errors.Is(err, ballot.ErrOutranked) {
		// Merge the proposal as repair would. It may be chosen without this node, and w=all must then be true.
		m.HasConflict = true
		return r.opts.Store.WriteSynced(ctx, m.Key, storage.KindJoin, func(tx *storage.Tx) error {
			proposal, err := propose(tx)
			if err == nil {
				tx.Join(proposal)
			}
			return err
		})
	}
	if err != nil {
		return err
	}

	select {
	case err := <-durable:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// DurableVote returns ballot.VoteIn for a copy that the caller has read from the local store, once a crash can no
// longer undo that vote (protocol rule R2). It waits for an fsync only if the key is being written.
func (r *Replica) DurableVote(ctx context.Context, key storage.Key, stored *causal.Object) (causal.Stamp, error) {
	vote := ballot.VoteIn(stored, r.self)
	if r.unsyncedVotesAt(key.Position()).Load() == 0 {
		return vote, nil
	}
	return vote, r.opts.Store.Commits.Barrier(ctx)
}

// serveVote responds to a linearizable read with the ballot that this node has last accepted for the key.
func (r *Replica) serveVote(ctx context.Context, req *rpc.Request, key storage.Key) ([]byte, error) {
	stored, err := r.opts.Store.ReadMetadata(ctx, key)
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}

	// Check the layout after the read, because a rebalance may have deleted our copy meanwhile (protocol rule R3).
	state := r.opts.Peers.ClusterState()
	if entry := state.Entry(key.Position().Partition(state.Partitions)); entry.Changed > req.Document || !entry.StoresWrites(r.self) {
		return nil, message.Rejection{Err: message.ErrStale}
	}
	if stored != nil && state.Discarded(key.Bucket, stored.Generation) {
		stored = nil
	}

	vote, err := r.DurableVote(ctx, key, stored)
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}
	return message.AppendRival((&message.ReadResponse{}).Encode(), vote), nil
}
