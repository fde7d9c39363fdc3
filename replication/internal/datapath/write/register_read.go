package write

import (
	"context"
	"errors"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// ReadRegister runs one attempt of a get in a linearizable bucket. It belongs to the write path because it may have to
// propose, and runs on the key's coordinator so that it then does not preempt writes.
func (wp *Path) ReadRegister(ctx context.Context, q *read.Request) (request.Value, error) {
	return wp.reads.Coalesce(ctx, q, func() (request.Value, error) {
		// During a rebalance, both replica sets must agree.
		route := q.Route
		route.Placement = wp.locator.WriteListFor(q.Placement.State, q.Key.Position())
		route.Params = q.Params.WithSecondMajority(len(route.Placement.Second))

		r := register{writes: wp, route: &route, proposer: &q.Proposer}
		value, err := r.readValue(ctx)
		if q.Options.NoValue && len(value.Siblings) > 0 {
			value.Siblings[0].Data = nil
		}
		return value, err
	})
}

// readValue returns the chosen value. It takes one round trip and no fsync if a majority has accepted this node's object,
// and otherwise proposes the current value again.
func (r *register) readValue(ctx context.Context) (request.Value, error) {
	seqNum := r.writes.registerLocks.proposals.Load()
	if value, err := r.readChosen(ctx); !errors.Is(err, errNotChosen) {
		return value, err
	}

	// The usual cause is a proposal in flight, so wait for it and look again before paying for an fsync. That look does not
	// hold the lock, or each waiting read would delay the writes by a round trip. The next write changes no vote until its
	// second phase.
	if r.writes.registerLocks.isBusy(r.route.Key) {
		if err := r.lock(ctx, nil); err != nil {
			return request.Value{}, err
		}
		value, err := r.chosenAfter(seqNum)
		r.Close()
		if !errors.Is(err, errNotChosen) {
			return value, err
		}
		if value, err := r.readChosen(ctx); !errors.Is(err, errNotChosen) {
			return value, err
		}
	}

	if err := r.lock(ctx, nil); err != nil {
		return request.Value{}, err
	}
	defer r.Close()
	if value, err := r.chosenAfter(seqNum); !errors.Is(err, errNotChosen) {
		return value, err
	}
	if value, err := r.readChosen(ctx); !errors.Is(err, errNotChosen) {
		return value, err
	}

	if err := r.collectPromises(ctx); err != nil {
		return request.Value{}, err
	}
	if r.highest == nil { // nothing has been chosen, so there is nothing to propose
		return r.chosenValue(nil, r.majorityResponses())
	}

	responses, err := r.proposeAgain(ctx)
	if err != nil {
		return request.Value{}, err
	}
	value, err := r.chosenValue(r.local.object, responses)
	if err != nil {
		return request.Value{}, placement.ErrOutranked // the value has expired meanwhile, so try again
	}
	return value.Clone(), nil // the caller may modify it while the object is still being sent to slow replicas
}

// chosenAfter returns the value of a chosen proposal that is numbered above seqNum, or errNotChosen. All its votes were
// cast after the read began, so nothing higher was chosen before that, or one of the voters would have refused. The
// caller must hold the key's lock.
func (r *register) chosenAfter(seqNum uint64) (request.Value, error) {
	last := r.writes.registerLocks.lastChosen(r.route.Key)
	if last.seqNum <= seqNum || last.state != r.route.Placement.State {
		return request.Value{}, errNotChosen
	}
	value, err := r.chosenValue(last.object, r.majorityResponses())
	return value.Clone(), err
}

func (r *register) majorityResponses() request.Answers {
	majority := ballot.Majority(r.route.Placement.Replicas)
	return request.Answers{Need: majority, Got: majority, Primary: majority}
}

// errNotChosen means that a linearizable read cannot respond without a proposal.
var errNotChosen = errors.New("value is not known to be chosen")

// readChosen returns this node's object if a majority has durably accepted it and nothing later, and
// otherwise errNotChosen.
func (r *register) readChosen(ctx context.Context) (request.Value, error) {
	own, err := r.readOwnObject(ctx)
	if err != nil {
		return request.Value{}, err
	}
	return r.confirmChosen(ctx, own)
}

// confirmChosen is readChosen for an object that the caller has just read.
func (r *register) confirmChosen(ctx context.Context, own *causal.Object) (request.Value, error) {
	vote, err := r.writes.Replica.DurableVote(ctx, r.route.Key, own)
	if err != nil {
		return request.Value{}, message.ToClientError(err)
	}
	if vote == ballot.NoVote || vote < r.highestVote { // votes only rise, so another round trip would show the same
		return request.Value{}, errNotChosen
	}

	others, err := r.writes.runPrepareRound(ctx, r.route, ballot.Ballot{}, causal.Digest{})
	if err != nil {
		return request.Value{}, err
	}
	if others.highestBallot != ballot.NoVote {
		r.highestVote = others.highestBallot
	}
	if !others.allVotedFor(vote) {
		return request.Value{}, errNotChosen
	}
	return r.chosenValue(own, others.Responses())
}

// chosenValue converts a chosen object, which may be nil, to the response to a read. It returns errNotChosen if the
// value has expired, because that is a change which has to be chosen too.
func (r *register) chosenValue(o *causal.Object, responses request.Answers) (request.Value, error) {
	value, err := r.writes.reads.ToValue(r.route.Placement.State, r.route.Bucket, r.route.Key, o)
	if o != nil && o.Siblings[0].Expiry != 0 && len(value.Siblings) == 0 {
		return request.Value{}, errNotChosen
	}
	value.Answers = responses
	return value, err
}
