package client

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file directs a retry to the other side of a network partition, if that side has the key's quorum.

// downProbeTimeout allows for opening a connection to another region.
const downProbeTimeout = 500 * time.Millisecond

// pickUnreached returns one of the nodes in cl.unreached for the next attempt, or nil.
func (cl *call) pickUnreached(ctx context.Context) *node {
	if len(cl.unreached) == 0 || cl.hasProbeFailed {
		return nil
	}
	began := cl.c.now()
	n := cl.topo.pickAmong(cl.unreached, cl.tried, began)
	cl.unreached = nil
	if n == nil || n.up {
		return n
	}

	// A node that is listed as down is usually dead. An attempt there would turn a prompt failure into a timeout with
	// an unknown outcome, so the node must first respond to a ping.
	probeCtx, cancel := context.WithTimeout(ctx, min(downProbeTimeout, cl.timeLeft()/4))
	defer cancel()
	if cl.c.pingOnce(probeCtx, n) == nil {
		return n
	}

	cl.hasProbeFailed = true
	if ctx.Err() == nil {
		cl.c.markFailed(n, began)
	}
	return nil
}

// unreachedQuorum returns the primaries that a node could not reach, if they alone would be the quorum that err reports
// as missed. They may be on the other side of a network partition, which a layout from this side lists as down.
func unreachedQuorum(err error) (ids []ring.NodeID) {
	quorumErr, is := errors.AsType[*request.QuorumError](err)
	if !is {
		return nil
	}

	for _, r := range quorumErr.Replicas {
		if r.Role == request.Primary && (r.Result == request.ResultDown || r.Result == request.ResultUnreachable) {
			ids = append(ids, r.Node)
		}
	}
	if len(ids) < quorumErr.Need {
		return nil
	}
	return ids
}

// downMajority returns the replicas that the layout lists as down, if they are a majority. It replaces unreachedQuorum
// for a batch, whose node retries the items until they expire, and so reports no missed quorum.
func downMajority(replicas []*node) (ids []ring.NodeID) {
	for _, n := range replicas {
		if !n.up {
			ids = append(ids, n.id)
		}
	}
	if 2*len(ids) <= len(replicas) {
		return nil
	}
	return ids
}

// pickAmong returns an untried node with one of the given IDs that is not in backoff, or nil. It prefers those that the
// layout lists as up.
func (v *topology) pickAmong(ids []ring.NodeID, tried []*node, now time.Duration) *node {
	for _, isUp := range []bool{true, false} {
		for _, id := range ids {
			isUsable := func(n *node) bool { return n.id == id && n.up == isUp && n.allowRequest(now) }
			if n := firstUsable(v.nodes, tried, 0, isUsable); n != nil {
				return n
			}
		}
	}
	return nil
}
