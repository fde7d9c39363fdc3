package replication

import (
	"context"
	"errors"
	"slices"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// prepareRound is the fan-out of the first phase of a protocol with ballots.
type prepareRound struct {
	round
	body []byte

	// The other replicas' responses. Each has a rival's ballot or, if no ballot was prepared, that of the replica's vote.
	lowestBallot, highestBallot causal.Stamp
	merged                      *causal.Object // the copies that differ from ours
	copiesDiffer                bool
}

// runPrepareRound sends the ballot b and the digest of our copy to a majority of each replica set. The zero ballot only
// reads their votes. It returns the responses so far even if it fails.
func (wp *writePath) runPrepareRound(ctx context.Context, route *requestState, b ballot.Ballot, digest causal.Digest) (*prepareRound, error) {
	p := &route.placement
	majorityOf := func(set []ring.NodeID) quorum.Need {
		return quorum.Need{Quorum: ballot.Majority(set), Target: ballot.Majority(set)}
	}
	body := message.EncodePrepare(b, message.ReadRequest{Key: route.key.storageKey(), Digest: digest})
	r := &prepareRound{body: wp.peers.AppendEpochs(body, p.partition), lowestBallot: ballot.NoVote}
	r.initRound(ctx, wp.dispatcher, r, route, &roundOptions{
		method: message.MethodPrepare, class: rpc.Small, hedgeDelay: wp.reads.hedgeDelay(p, ballot.Majority(p.replicas)),
		plan: quorum.Round{
			Serving: majorityOf(p.replicas), Second: majorityOf(p.second),
			Strict: route.params.strict, ReplicaTimeout: route.params.replicaTimeout(0),
		},
	})
	defer r.abort(context.Canceled)

	r.offerReplicas()
	if p.isReplica {
		r.addCall(p.memberFor(wp.self), nil).State = quorum.OK
	}

	switch err := r.awaitQuorum(ctx); {
	case errors.Is(err, errStaleLayout):
		return r, err
	case err != nil:
		return r, r.quorumError(request.None, err)
	case wp.peers.IsQuarantined(p.partition): // a response has revealed that our disk was rolled back, so our copy must not count
		return r, message.ToClientError(storage.ErrQuarantined)
	}
	r.markSlowReplicas()
	return r, nil
}

// allVotedFor reports whether every other replica that has responded to a read of the votes has accepted the ballot b.
func (r *prepareRound) allVotedFor(b causal.Stamp) bool {
	return r.lowestBallot >= b && r.highestBallot <= b
}

func (r *prepareRound) hasUsedFallback() bool {
	return slices.ContainsFunc(r.calls, func(call *replicaCall) bool { return call.Role == request.Fallback && call.State == quorum.OK })
}

func (r *prepareRound) encodeRequest(*replicaCall) []byte { return r.body }

// serveLocal counts this node when it is a fallback.
func (r *prepareRound) serveLocal(tag int) { r.deliverReply(rpc.Reply{Tag: tag}) }

func (r *prepareRound) handleResponse(call *replicaCall, raw []byte) error {
	if call.Node == r.dispatcher.self {
		return nil
	}

	body, _, err := r.dispatcher.peers.ReceiveEpochs(r.ctx, raw)
	if err != nil {
		return err
	}
	resp, stamp, err := message.DecodePrepared(body)
	if err != nil {
		return err
	}

	r.lowestBallot = min(r.lowestBallot, stamp)
	r.highestBallot = max(r.highestBallot, stamp)
	r.copiesDiffer = r.copiesDiffer || !resp.DigestMatches
	if resp.Object != nil && resp.Object.Generation == r.route.bucket.Generation {
		r.merged = causal.Join(r.merged, resp.Object)
	}
	return nil
}
