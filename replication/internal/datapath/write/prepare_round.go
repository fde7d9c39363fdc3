package write

import (
	"context"
	"errors"
	"slices"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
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
	fanout.Round
	body []byte

	// The other replicas' responses. Each has a rival's ballot or, if no ballot was prepared, that of the replica's vote.
	lowestBallot, highestBallot causal.Stamp
	merged                      *causal.Object // the objects that differ from ours
	objectsDiffer               bool
}

// runPrepareRound sends the ballot b and the digest of our object to a majority of each replica set. The zero ballot only
// reads their votes. It returns the responses so far even if it fails.
func (wp *Path) runPrepareRound(ctx context.Context, route *placement.Route, b ballot.Ballot, digest causal.Digest) (*prepareRound, error) {
	p := &route.Placement
	majorityOf := func(set []ring.NodeID) quorum.Need {
		return quorum.Need{Quorum: ballot.Majority(set), Target: ballot.Majority(set)}
	}
	body := message.EncodePrepare(b, message.ReadRequest{Key: route.Key, Digest: digest})
	r := &prepareRound{body: wp.Peers.AppendEpochs(body, p.Partition), lowestBallot: ballot.NoVote}
	r.Init(ctx, wp.dispatcher, r, route, &fanout.Options{
		Method: message.MethodPrepare, Class: rpc.Small, HedgeDelay: wp.reads.HedgeDelay(p, ballot.Majority(p.Replicas)),
		Plan: quorum.Round{
			Serving: majorityOf(p.Replicas), Second: majorityOf(p.Second),
			Strict: route.Params.Strict, ReplicaTimeout: route.Params.ReplicaTimeout(0),
		},
	})
	defer r.Abort(context.Canceled)

	r.OfferReplicas()
	if p.IsReplica {
		r.AddCall(p.MemberFor(wp.Self), nil).State = quorum.OK
	}

	switch err := r.AwaitQuorum(ctx); {
	case errors.Is(err, placement.ErrStaleLayout):
		return r, err
	case err != nil:
		return r, r.QuorumError(request.None, err)
	case wp.Peers.IsQuarantined(p.Partition): // a response has revealed that our disk was rolled back, so our object must not count
		return r, message.ToClientError(storage.ErrQuarantined)
	}
	r.MarkSlowReplicas()
	return r, nil
}

// allVotedFor reports whether every other replica that has responded to a read of the votes has accepted the ballot b.
func (r *prepareRound) allVotedFor(b causal.Stamp) bool {
	return r.lowestBallot >= b && r.highestBallot <= b
}

func (r *prepareRound) hasUsedFallback() bool {
	return slices.ContainsFunc(r.Calls, func(call *fanout.Call) bool { return call.Role == request.Fallback && call.State == quorum.OK })
}

// EncodeRequest implements fanout.Handler.
func (r *prepareRound) EncodeRequest(*fanout.Call) []byte { return r.body }

// ServeLocal counts this node when it is a fallback.
func (r *prepareRound) ServeLocal(tag int) { r.Deliver(rpc.Reply{Tag: tag}) }

// HandleResponse implements fanout.Handler.
func (r *prepareRound) HandleResponse(call *fanout.Call, raw []byte) error {
	if call.Node == r.Dispatcher.Self {
		return nil
	}

	body, _, err := r.Dispatcher.Peers.ReceiveEpochs(r.Ctx, raw)
	if err != nil {
		return err
	}
	resp, stamp, err := message.DecodePrepared(body)
	if err != nil {
		return err
	}

	r.lowestBallot = min(r.lowestBallot, stamp)
	r.highestBallot = max(r.highestBallot, stamp)
	r.objectsDiffer = r.objectsDiffer || !resp.DigestMatches
	if resp.Object != nil && resp.Object.Generation == r.Route.Bucket.Generation {
		r.merged = causal.Join(r.merged, resp.Object)
	}
	return nil
}
