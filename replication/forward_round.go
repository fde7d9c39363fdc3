package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// forwardRound forwards a request to one candidate coordinator after another, until any of them responds. plan.Spares
// holds the candidates that have not been tried yet.
type forwardRound struct {
	round
	pending    *pendingUpdates
	params     requestParams
	header     message.Forward
	write      *writeOperation // the write being forwarded; nil for a read
	local      func(context.Context) message.Reply
	reply      *message.Reply // the reply to return to the client; nil until a coordinator gives a final one
	lastErr    error          // the error of the last failed coordinator; nil if that node never responded
	failoverAt time.Time      // when a write stops waiting for a slow coordinator
	relay      relayRoute     // the candidate that only relays the write

	deadlines       perCall[causal.Stamp] // when each coordinator's copy of a write expires
	failedOverEarly bool                  // a conditional write has stopped waiting for a coordinator before failoverAt
}

// newForwardRound prepares to send a request to the given coordinators. If this node is next in the failover order, the
// round calls the function local instead of sending an RPC.
func (c *Coordinator) newForwardRound(ctx context.Context, route *requestState, coordinators []ring.NodeID, header message.Forward, local func(context.Context) message.Reply) *forwardRound {
	params := route.params
	f := &forwardRound{pending: &c.pending, params: params, header: header, local: local}
	f.initRound(ctx, c.dispatcher, f, route, &roundOptions{
		method: message.MethodForward,
		plan:   quorum.Round{Serving: quorum.Need{Quorum: 1, Target: 1}, Strict: params.strict, ReplicaTimeout: params.replicaTimeout(0)},
	})
	f.failoverAt = f.deadline.Add(params.maxCoordinatorWait() - params.timeout)

	f.plan.MaxCalls = len(coordinators)
	for _, id := range coordinators {
		f.plan.Spares = append(f.plan.Spares, quorum.Member{Node: id, Role: request.Primary, In: quorum.InServing})
	}
	return f
}

// run sends the request to the first coordinator, and fails over to the next whenever one fails or times out. All
// attempts carry the same operation ID, and the first reply that is not a retryable error wins.
func (f *forwardRound) run() message.Reply {
	defer f.abort(context.Canceled)
	if err := f.runUntilQuorum(f.ctx); f.reply == nil {
		f.reply = &message.Reply{Err: f.failureError(err)}
	}

	if f.failedOverEarly {
		// The silent coordinator may apply its copy until failoverAt, which must not happen after the client has its
		// response. If the context ends first, either the copy has expired with it or the client has gone.
		_ = clock.Sleep(f.ctx, f.dispatcher.clock, f.failoverAt.Sub(f.dispatcher.clock.Now()))
	}
	return *f.reply
}

// markStarted records that a coordinator may have begun to execute the request.
func (f *forwardRound) markStarted() {
	if f.write != nil {
		f.write.outcome.markUnknown()
	}
}

// encodeRequest encodes the request to forward, with its remaining timeout and any version that an earlier attempt has
// created. If encoding fails, it ends the failover with that error and returns nil.
func (f *forwardRound) encodeRequest(call *replicaCall) []byte {
	if call.resent {
		f.markStarted()
	}
	f.header.RelayTo = 0
	if f.isRelay(call) {
		f.header.RelayTo = f.relay.to
	}

	// Allow for the coordinator's round trip to other regions, before it applies the write or responds to the read.
	readsFirst := f.write != nil && f.write.plan.readsFirst()
	readsRemotely := f.write == nil && f.route.placement.needsDistantReplica(f.params.quorum)
	if !call.resent && (readsFirst || readsRemotely) {
		call.ExtraTimeout += f.dispatcher.farthestReplica(&f.route.placement)
	}

	body, err := f.encodeForward(call)
	if err != nil {
		f.setReply(call, message.Reply{Err: err})
		return nil
	}

	// The timeout for a forwarded request allows for the body to travel twice: to the coordinator, and from there to
	// the replicas.
	f.plan.ReplicaTimeout = f.params.replicaTimeout(2 * len(body))
	f.class = message.ClassOf(len(body))
	return body
}

func (f *forwardRound) encodeForward(call *replicaCall) ([]byte, error) {
	f.header.Timeout = max(f.deadline.Sub(f.dispatcher.clock.Now()), time.Millisecond)
	encoding := message.EncodingAt(f.route.placement.state.Format)
	if f.write == nil {
		return f.header.Encode(encoding, nil)
	}

	deadline := f.deadlines.of(call)
	if !call.resent { // a resend does not postpone the failover, which may already have happened
		*deadline = f.failoverDeadline(call)
	}
	f.header.Deadline = *deadline

	if request.HungUp(f.ctx) { // check for a client disconnect here, because the coordinator cannot see the connection
		return nil, errClientDisconnected
	}
	if f.pending.hasOffer(f.write) {
		return nil, errOfferRejected
	}

	var body []byte
	version, created := f.write.outcome.attachedVersion()
	f.header.Attached, body = message.AttachVersion(f.write.requestBody(), version, created)
	return f.header.Encode(encoding, body)
}

// failoverDeadline returns the time from which the call's coordinator must not apply the write: when we would fail over
// to another or, for the last candidate, when the client gives up.
func (f *forwardRound) failoverDeadline(call *replicaCall) causal.Stamp {
	deadline := f.dispatcher.clusterTime.deadlineTimestamp(f.write.clientDeadline())
	if len(f.plan.Spares) == 0 {
		return deadline
	}
	at := call.started.Add(f.params.replicaTimeout(2*len(f.write.requestBody())) + call.ExtraTimeout)
	if f.write.plan.waitsForCoordinator && f.failoverAt.After(at) {
		at = f.failoverAt
	}
	return min(deadline, causal.StampOf(f.dispatcher.clusterTime.now().Add(at.Sub(f.dispatcher.clock.Now()))))
}

// serveLocal coordinates the request on this node, when failover among the candidate coordinators reaches it. After a
// failure that is specific to this node, such as a full disk, failover continues with the next candidate, if any.
func (f *forwardRound) serveLocal(tag int) {
	if f.write != nil {
		f.write.hasNextCoordinator = len(f.plan.Spares) > 0
	}
	call := f.calls[tag]
	reply := f.local(f.ctx)
	if isLocalFailure(reply.Err) && len(f.plan.Spares) > 0 {
		call.State = quorum.Failed
		call.result = request.ResultRefused
		call.detail = reply.Err.Error()
		f.lastErr = reply.Err
		return
	}
	f.setReply(call, reply)
}

// handleResponse decodes a coordinator's reply, which is final unless it is an error that allows a failover.
func (f *forwardRound) handleResponse(call *replicaCall, body []byte) error {
	reply, err := message.DecodeReply(body)
	if err != nil {
		return err
	}

	// Rebuild the not-found error, because coordinators of older releases do not add ErrNoReplica to it when only
	// fallbacks responded.
	if f.write == nil && errors.Is(reply.Err, request.ErrNotFound) {
		reply.Err = notFoundError(f.route.key, reply.Value.Answers)
	}

	// An overloaded coordinator is alive, so a conditional write that went to another one could race with its writes.
	mustStay := f.write != nil && f.write.plan.protocol != protocolQuorum && errors.Is(reply.Err, request.ErrOverload)
	if reply.Err == nil || !canFailOver(reply.Err) || mustStay {
		f.setReply(call, reply)
		return nil
	}

	if f.write != nil {
		f.write.outcome.observe(reply.Err)
		f.write.outcome.adoptVersion(reply.Attached, reply.Created)
	}
	return failoverError{reply.Err}
}

// countRequest counts a forwarded request once, even if it is resent.
func (f *forwardRound) countRequest(call *replicaCall) {
	if !call.resent {
		f.dispatcher.counters.Forwards.Add(1)
	}
}

func (f *forwardRound) spanName(node string) string { return "forward to " + node }

// setReply records the reply to return to the client, which ends the failover.
func (f *forwardRound) setReply(call *replicaCall, reply message.Reply) {
	f.reply = &reply
	call.State = quorum.OK
}

// failoverError wraps a coordinator's error if another coordinator may still succeed.
type failoverError struct{ error }

// classifyFailure extends round.classifyFailure to track whether the coordinator may have started to execute the
// request.
func (f *forwardRound) classifyFailure(call *replicaCall, err error) (result request.Result, detail string) {
	if failover, is := errors.AsType[failoverError](err); is {
		f.lastErr = failover.error
		return request.ResultRefused, err.Error()
	}

	var remote *rpc.RemoteError
	switch {
	case errors.Is(err, rpc.ErrBusy):
		f.lastErr = fmt.Errorf("%w: %w", request.ErrOverload, err)
	case errors.As(err, &remote):
		f.lastErr = err
	default: // only a connection that was never established proves that the request did not arrive
		f.lastErr = nil
		if !errors.Is(err, rpc.ErrUnreachable) && !errors.Is(err, rpc.ErrRefused) {
			f.markStarted()
		}
	}
	return f.round.classifyFailure(call, err)
}

// reportUnresponsive handles a coordinator that has not responded to a forwarded request in time.
func (f *forwardRound) reportUnresponsive(call *replicaCall) {
	d := f.dispatcher
	now := f.dispatcher.clock.Now()
	timeLeft := f.failoverAt.Sub(now)
	s := silentCoordinator{
		isWrite:             f.write != nil,
		waitsForCoordinator: f.write != nil && f.write.plan.waitsForCoordinator,
		isLarge:             f.class == rpc.Bulk,
		isRelayed:           f.isRelay(call),
		canWait:             timeLeft > 0 && call.State == quorum.Unresponsive,
		sendsKeepAlives:     f.route.placement.state.Format >= formatlevel.Relays,
		hasKeepAlive:        call.Receiving,
	}

	// Inform the failure detector first, because the decision depends on its view.
	if s.owesKeepAlive() {
		f.round.reportUnresponsive(call)
	} else {
		d.health.Suspect(call.Node)
	}
	d.peers.SlowReplicas.Penalize(call.Node, now)
	s.isUp = d.health.Up(call.Node)
	s.isPartitioned = s.waitsForCoordinator && f.isPartitioned()

	switch s.decide() {
	case keepWaiting:
		// The call times out again after another replica timeout, or at failoverAt if that is sooner.
		f.route.slot.yieldSlot()
		call.State = quorum.Pending
		call.LastActivity = now.Add(min(0, timeLeft-f.plan.ReplicaTimeout-call.ExtraTimeout))
	case failOverEarly:
		f.route.slot.yieldSlot()
		f.failedOverEarly = true
		f.markStarted()
	case failOver:
		f.markStarted()
	}
}

// failureError builds the error when no coordinator has returned a final reply. It prefers the last coordinator's own
// error, which is more specific than a count of missing responses.
func (f *forwardRound) failureError(cause error) error {
	if f.lastErr != nil && errors.Is(cause, request.ErrQuorum) {
		return f.lastErr
	}
	if f.plan.HasOutstanding() {
		f.markStarted()
	}

	err := f.quorumError(request.None, cause)
	if f.write != nil {
		err.Outcome = f.write.outcome.soFar()
	}
	if f.lastErr != nil {
		err.Causes = slices.Insert(err.Causes, 0, f.lastErr)
	}
	return err
}

// avoidSilentNodes extends round.avoidSilentNodes for relays.
func (f *forwardRound) avoidSilentNodes(silent *replicaCall) {
	if silent.Node == f.dispatcher.self {
		return
	}
	if !silent.Receiving || f.isRelay(silent) { // a relay's keep-alive says nothing about the coordinator
		f.probeCandidates()
	}
	f.dropUnreachableRelay()
	f.tryDownNodesLast()
}

// isPartitioned reports whether several of the request's candidates are down, while enough are left for its quorum. A
// silent coordinator is then more likely cut off than stalled, and its successor needs time to find the live nodes.
func (f *forwardRound) isPartitioned() bool {
	var live, down int
	for id := range f.dispatcher.candidates(&f.route.placement, f.params.strict) {
		if f.dispatcher.health.Up(id) {
			live++
		} else {
			down++
		}
	}
	return down > 1 && live >= f.params.quorum
}

// waitsForDistantPeer reports whether the coordinator is in another region, or its quorum needs a replica that is.
func (f *forwardRound) waitsForDistantPeer() bool {
	if len(f.calls) == 0 {
		return f.round.waitsForDistantPeer()
	}
	coordinator := f.calls[len(f.calls)-1].Node
	return slices.Contains(f.route.placement.distant, coordinator) || f.route.placement.needsDistantReplica(f.params.quorum)
}
