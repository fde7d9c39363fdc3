package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file keeps a key's writes with its coordinator while that node is alive, even if it is slow or some node cannot
// reach it. A coordinator sends a keep-alive for a request that takes long, so that the sender can distinguish it from
// a dead one. A node that cannot reach it asks another replica to relay the write. A relay only ever sends the write to the
// node that the sender has named, without a relay of its own, so a write travels at most two hops.

const (
	// keepAliveDelay is how long a coordinator works on a forwarded request before it sends a keep-alive. Even under full
	// load most requests end sooner and need none, and most of health.MinTimeout is left for the keep-alive to arrive.
	keepAliveDelay = health.MinTimeout / 5
)

// relayRoute marks one of a request's candidate coordinators as a relay. The zero value marks none.
type relayRoute struct {
	at int         // the relay's index among the candidates
	to ring.NodeID // the coordinator that it must send the request to
}

// addRelay returns the candidate coordinators of a write with a relay inserted, if one is of use. It comes first if
// this node cannot reach the key's coordinator, and second for a conditional write, which tries both routes before it
// fails over.
func (c *Coordinator) addRelay(w *write.Operation, coordinators []ring.NodeID) ([]ring.NodeID, relayRoute) {
	p := &w.Placement
	if len(coordinators) == 0 || p.State.Format < formatlevel.Relays {
		return coordinators, relayRoute{}
	}

	// Prefer a coordinator that only this node considers down. Otherwise the relay is a second route to the first
	// candidate.
	route := relayRoute{at: 1, to: coordinators[0]}
	for _, id := range p.Replicas[:p.PreferenceRank(route.to)] {
		if slices.Contains(p.Down, id) && c.mayBeAlive(id, w) {
			route = relayRoute{at: 0, to: id}
			break
		}
	}
	if route.to == c.self || route.at == 1 && !c.scheduleFailover(w).triesRelay {
		return coordinators, relayRoute{}
	}

	via := slices.IndexFunc(p.Up, func(id ring.NodeID) bool { return id != c.self && id != route.to })
	switch {
	case via >= 0:
		return slices.Insert(coordinators, route.at, p.Up[via]), route
	case route.at == 0 && w.Plan.WaitsForCoordinator && c.Health.IsBrieflyUnresponsive(route.to): // no relay, so try it directly
		return slices.Insert(coordinators, 0, route.to), relayRoute{}
	}
	return coordinators, relayRoute{}
}

// addReadRelay puts a relay first if a linearizable read keeps losing its ballots, which shows that a coordinator that is
// down for this node still works. A single loss may be to the last ballot of a dead one.
func (c *Coordinator) addReadRelay(q *read.Request, coordinators []ring.NodeID) ([]ring.NodeID, relayRoute) {
	p := &q.Placement
	if q.LostBallots < 2 || p.State.Format < formatlevel.RelayedReads {
		return coordinators, relayRoute{}
	}

	via := slices.IndexFunc(p.Up, func(id ring.NodeID) bool { return id != c.self })
	for _, id := range p.Replicas[:p.PreferenceRank(c.self)] {
		if via >= 0 && slices.Contains(p.Down, id) && c.Health.Node(id).InGossip {
			return slices.Insert(coordinators, 0, p.Up[via]), relayRoute{to: id}
		}
	}
	return coordinators, relayRoute{}
}

// mayBeAlive reports whether other nodes may still reach a node that is down for this one. Gossip keeps listing such a
// node, because it also probes indirectly. A refused connection is far more often a stopped process than a firewall, so
// only a conditional write spends a round trip on finding out.
func (c *Coordinator) mayBeAlive(id ring.NodeID, w *write.Operation) bool {
	n := c.Health.Node(id)
	return n.InGossip && !n.Peer.Leaving && (n.Cause != request.CauseStopped || w.Plan.WaitsForCoordinator)
}

// relay sends a forwarded write on to the coordinator that its sender has named, and returns the encoded reply. If that
// node is unreachable from here too, the reply makes the sender fail over.
func (c *Coordinator) relay(ctx context.Context, req *rpc.Request, header message.Forward, value []byte) ([]byte, error) {
	to := header.RelayTo
	encoding := message.EncodingOf(req.Body)
	header.RelayTo = 0
	plan, err := c.writes.PlanRelayed(&header)
	if err != nil {
		return message.Reply{Err: err}.Encode(encoding)
	}

	waits := plan.WaitsForCoordinator
	unreachable := fmt.Errorf("%w: cannot relay the write to its coordinator %s", request.ErrNotReady, to)
	if !c.Health.Up(to) && (!waits || !c.Health.IsBrieflyUnresponsive(to)) {
		return message.Reply{Err: unreachable}.Encode(encoding)
	}

	timeout := c.Health.Timeout(to) + placement.TransferTime(len(value))
	if !waits { // the sender fails over as soon as we give up, and our copy must not replace a later write
		header.Deadline = min(header.Deadline, causal.StampOf(c.Now().Add(timeout)))
	}
	body, err := header.Encode(message.Binary, value)
	if err != nil {
		return nil, err
	}

	// Mark the coordinator down if it sends neither a keep-alive nor a response in time.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var keepAlives atomic.Int32
	defer c.clock.AfterFunc(timeout, func() {
		if keepAlives.Load() == 0 {
			c.Health.MarkDown(to, health.ReasonUnresponsive)
			if !waits {
				cancel()
			}
		}
	}).Stop()

	reply, err := c.callCoordinator(ctx, to, req, body, header.Timeout, &keepAlives)
	switch {
	case err == nil:
		return reply, nil
	case errors.Is(err, rpc.ErrUnreachable), errors.Is(err, rpc.ErrRefused):
		c.Health.MarkDown(to, err.Error())
		return message.Reply{Err: unreachable}.Encode(encoding)
	}
	return message.Reply{Err: write.MayBeWritten(fmt.Errorf("%w: %w", unreachable, err))}.Encode(encoding)
}

// relayRead is relay for a read, which needs no deadline and gets no keep-alive.
func (c *Coordinator) relayRead(ctx context.Context, req *rpc.Request, header message.Forward) ([]byte, error) {
	to := header.RelayTo
	header.RelayTo = 0
	unreachable := fmt.Errorf("%w: cannot relay the read to its coordinator %s", request.ErrNotReady, to)
	if !c.Health.Up(to) {
		return message.Reply{Err: unreachable}.Encode(message.EncodingOf(req.Body))
	}

	body, err := header.Encode(message.Binary, nil)
	if err != nil {
		return nil, err
	}
	reply, err := c.callCoordinator(ctx, to, req, body, header.Timeout, nil)
	if err != nil {
		return message.Reply{Err: fmt.Errorf("%w: %w", unreachable, err)}.Encode(message.EncodingOf(req.Body))
	}
	return reply, nil
}

// callCoordinator sends a relayed request on, with a new body. It counts the keep-alives unless keepAlives is nil.
func (c *Coordinator) callCoordinator(ctx context.Context, to ring.NodeID, req *rpc.Request, body []byte, timeout time.Duration, keepAlives *atomic.Int32) ([]byte, error) {
	c.Counters.Relays.Add(1)
	return c.peers.Call(ctx, to, rpc.Call{
		Method: message.MethodForward, Class: message.ClassOf(len(body)), Body: body,
		Within: timeout, Trace: req.Trace, Document: req.Document, Pieces: keepAlives,
	})
}

// adjustRelayTimeout sets how long the sender waits for a relay before it fails over.
func (f *forwardRound) adjustRelayTimeout(call *fanout.Call) {
	if f.write == nil { // the read may wait for several proposals, and this node has already failed to serve it
		call.ExtraTimeout += f.params.Timeout / 4
		return
	}

	// A relay's keep-alive earns it a second timeout. Both must leave a fifth of the time to the next coordinator.
	if call.Tag > 0 {
		maxTimeout := f.Deadline.Sub(call.Started) * 2 / 5
		call.ExtraTimeout = min(call.ExtraTimeout, max(0, maxTimeout-f.Plan.ReplicaTimeout))
	}
}

// isRelay reports whether the call's node is to relay the request, instead of coordinating it.
func (f *forwardRound) isRelay(call *fanout.Call) bool {
	return f.relay.to != 0 && call.Tag == f.relay.at
}

// dropUnreachableRelay gives up the write's relay if it is the next candidate and is down. The relay is identified by
// its position, which another node is about to take.
func (f *forwardRound) dropUnreachableRelay() {
	if f.relay.at == len(f.Calls) && len(f.Plan.Spares) > 0 && !f.Dispatcher.Health.Up(f.Plan.Spares[0].Node) {
		f.relay = relayRoute{}
	}
}

// skipRelay removes the write's relay if it is the next candidate.
func (f *forwardRound) skipRelay() {
	if f.relay.at == len(f.Calls) && len(f.Plan.Spares) > 0 {
		f.relay = relayRoute{}
		f.Plan.Spares = f.Plan.Spares[1:]
		f.Plan.MaxCalls--
	}
}
