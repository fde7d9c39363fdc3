package replica

import (
	"context"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file is the replica's side of a conditional write. The protocol and its proof are in
// replication/conditional.go.

// ballotsPerGeneration is the number of keys after which ballotTable starts a new generation, and drops the one before
// the last. A ballot matters only until competing writes have timed out, and at the highest throughput a generation
// lasts for several seconds. It takes about 8 MB.
const ballotsPerGeneration = 1 << 16

// ballotTable remembers, for each recently prepared key, the highest ballot of each actor. Keys with the same ring
// position share an entry, which can only cause needless conflicts. The zero value is empty.
type ballotTable struct {
	mu                sync.Mutex
	current, previous map[ring.Position][]actorBallots
	lost              causal.Stamp // bounds the ballots of earlier processes, and competes with every ballot
}

// actorBallots summarizes one actor's ballots for a key. A later attempt of an operation is prepared with a higher ballot
// than the version that it asks the votes for, so the latest operation is kept apart from the others.
type actorBallots struct {
	message.Ballot              // the latest operation, with the highest timestamp
	earlier        causal.Stamp // the highest timestamp before that operation
}

func (t *ballotTable) findLocked(key ring.Position) []actorBallots {
	if ballots, ok := t.current[key]; ok {
		return ballots
	}
	return t.previous[key]
}

func (t *ballotTable) add(key ring.Position, b message.Ballot) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ballots := t.findLocked(key)
	at := slices.IndexFunc(ballots, func(old actorBallots) bool { return old.Actor == b.Actor })
	if at < 0 {
		at, ballots = len(ballots), append(ballots, actorBallots{Ballot: b})
	}
	entry := &ballots[at]
	if entry.Op != b.Op {
		entry.Op, entry.earlier = b.Op, entry.Stamp
	}
	entry.Stamp = max(entry.Stamp, b.Stamp)
	if t.current == nil || len(t.current) == ballotsPerGeneration {
		t.current, t.previous = make(map[ring.Position][]actorBallots), t.current
	}
	t.current[key] = ballots
}

// RivalBallot returns the timestamp of the highest ballot that competes with b for a key, or 0 if there is none. The
// result is final only under the key lock.
func (r *Replica) RivalBallot(key storage.Key, b message.Ballot) (rival causal.Stamp) {
	r.ballots.mu.Lock()
	defer r.ballots.mu.Unlock()
	rival = r.ballots.lost
	for _, other := range r.ballots.findLocked(key.Position()) {
		switch {
		case other.Actor == b.Actor:
		case other.Op == b.Op:
			rival = max(rival, other.earlier)
		default:
			rival = max(rival, other.Stamp)
		}
	}
	return rival
}

// Outranks reports whether a ballot's timestamp is in a later millisecond than another timestamp. A coordinator may add
// logical ticks to the timestamp of a write after it has prepared it, so they must not affect the rank.
func Outranks(ballot, other causal.Stamp) bool { return causal.StampOf(ballot.Time()) > other }

// HandlePrepare records the ballot of a conditional write, and then reads the key. It records the ballot under the key
// lock, so that a competing write is either visible to the read or is checked against the ballot.
func (r *Replica) HandlePrepare(ctx context.Context, req *rpc.Request) ([]byte, error) {
	ballot, read, err := message.DecodePrepare(req.Body)
	if err == nil {
		err = r.opts.Peers.PullNewerState(ctx, req)
	}
	if err == nil {
		err = r.CoverBallot(ctx, ballot.Stamp)
	}
	if err == nil {
		_, err = r.opts.Store.Write(ctx, read.Key, storage.KindJoin, func(*storage.Tx) error {
			r.ballots.add(read.Key.Position(), ballot)
			return nil
		})
	}
	if err != nil {
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}
	resp, err := r.serveRead(ctx, req, read)
	if err != nil {
		return nil, err
	}
	return message.AppendRival(resp, r.RivalBallot(read.Key, ballot)), nil
}

// votesAgainst reports whether a replicated write is conditional and may have lost a race: this replica knows a
// competing ballot that the write does not outrank, or has seen a write that the write's coordinator had not. It
// compares version vectors, not siblings, because in a last-write-wins bucket a merge may have discarded the other
// write's value. The caller must hold the key lock.
func (r *Replica) votesAgainst(m *message.Join, stored *causal.Object) bool {
	if m.Ballot == (message.Ballot{}) {
		return false
	}
	if !Outranks(m.Ballot.Stamp, r.RivalBallot(m.Key, m.Ballot)) {
		return true
	}
	return stored != nil && stored.Generation == m.Object.Generation && HasUnseenWrite(stored, m.Object, m.Ballot.Actor)
}

// HasUnseenWrite reports whether o has seen a write that written has not. It ignores the writes of the actor that
// created written, because those were ordered after it by the key lock and have merely overtaken it.
func HasUnseenWrite(o, written *causal.Object, actor causal.Actor) bool {
	return slices.ContainsFunc(o.Context.Dots(), func(d causal.Dot) bool { return d.Actor != actor && !written.Context.Covers(d) })
}
