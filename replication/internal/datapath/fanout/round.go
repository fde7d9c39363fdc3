package fanout

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// A Round is the fan-out of one read or write: it sends a request to several nodes and waits for a quorum of responses.
// The decisions, whom to contact next and when to stop, are made by a pure state machine (quorum.Round); the round
// itself only performs the I/O. Each kind of request embeds it, so that a fan-out takes one allocation.
//
// A round is used by one goroutine at a time: first by the goroutine that serves the client's request and then, for a
// write, by the background goroutine that collects late acks.
type Round struct {
	Options
	Dispatcher *Dispatcher
	Route      *placement.Route
	Ctx        context.Context // for the RPCs; in a write it outlives the request, to collect late acks
	Deadline   time.Time       // the request's deadline; each RPC carries the time left, so that replicas give up too
	Calls      []*Call         // the calls so far, in the order of the plan's; each call's index is its RPC tag

	handler        Handler
	spans          []string  // the traceparent of each call, if the request is traced
	processedUntil time.Time // every reply that arrived before this time has been processed
	hasProbed      bool      // see AvoidSilentNodes
	isLargePut     bool      // AwaitQuorum counts the round in Dispatcher.LargePutBytes
	inbox          replyInbox
	timer          roundTimer
	staleCall      *Call // the RPC that a replica rejected because it has a newer layout for the partition; or nil
	inline         struct {
		calls   [inlineCalls]Call
		list    [inlineCalls]*Call
		planned [inlineCalls]*quorum.Call
		spares  [inlineCalls]quorum.Member
	}
}

// Options configure a round.
type Options struct {
	Method      rpc.Method
	Class       rpc.Class
	Plan        quorum.Round
	Size        int           // approximate bytes sent to each node; the round adds those of concurrent large puts
	HedgeDelay  time.Duration // how long a read waits before it contacts one more primary; 0 disables hedging
	ExpectSlow  bool          // the RPCs are expensive (scan pages), so a slow response does not suggest that a node is down
	AcceptsLate bool          // a quorum that was complete when the request ended still counts, because nothing follows it
}

// Dispatcher holds what all rounds of a node share.
type Dispatcher struct {
	*datapath.Node
	Locator *placement.Locator
	// HasQueued reports whether client requests have waited for admission within the last period.
	HasQueued func(period time.Duration) bool

	// Large puts queue on the same connections, so the replica timeout of each must cover all that await their quorum.
	LargePutBytes atomic.Int64
}

// Handler supplies the parts of a round that depend on the kind of request: read, write, prepare, scan or forward.
// Each kind embeds Round, and implements at least the first three methods. The others have defaults on Round.
type Handler interface {
	// EncodeRequest returns the request for one node. It returns nil if it has completed the call itself and nothing is
	// to be sent.
	EncodeRequest(*Call) []byte
	// HandleResponse decodes a node's response. If it returns an error, the call counts as failed.
	HandleResponse(*Call, []byte) error
	// ServeLocal performs this node's part without an RPC, and completes the call with the given tag.
	ServeLocal(tag int)

	// CountRequest counts a request that is about to be sent.
	CountRequest(*Call)
	// RetryCall reports whether it has arranged to send a call again after the given error, so that it stays pending.
	RetryCall(*Call, error) bool
	// ClassifyFailure returns the result to report for a failed call.
	ClassifyFailure(*Call, error) (result request.Result, detail string)
	// ReportUnresponsive is called when a node has exceeded the replica timeout.
	ReportUnresponsive(*Call)
	// AvoidSilentNodes is called next, unless the call has failed, to revise the order of the remaining candidates.
	AvoidSilentNodes(*Call)
	// ShouldStopWaiting reports whether to fail a round whose quorum depends on nodes that have timed out.
	ShouldStopWaiting() bool
	// WaitsForDistantPeer reports whether the round cannot end without a response from another region.
	WaitsForDistantPeer() bool
	// SpanName returns the name of the span of a call to the given node.
	SpanName(node string) string
}

// CountRequest implements Handler.
func (r *Round) CountRequest(*Call) { r.Dispatcher.Counters.Messages.Add(1) }

// RetryCall implements Handler.
func (r *Round) RetryCall(*Call, error) bool { return false }

// WaitsForDistantPeer reports whether the round's quorum needs a replica in another region. Such a wait uses no local
// resource, so admission control must not mistake it for overload.
func (r *Round) WaitsForDistantPeer() bool {
	return r.Route.Placement.NeedsDistantReplica(r.Plan.Serving.Quorum)
}

// SpanName implements Handler.
func (r *Round) SpanName(node string) string { return replicaSpanName(node) }

// Init initializes the fan-out of a request, and limits its number of calls to one each for this node, the replicas
// (old and new, during a rebalance) and the fallbacks.
func (r *Round) Init(ctx context.Context, d *Dispatcher, handler Handler, route *placement.Route, o *Options) {
	now := d.Clock.Now()
	*r = Round{
		Options: *o, Dispatcher: d, Route: route, Ctx: ctx, Deadline: now.Add(route.Params.Timeout),
		handler: handler, processedUntil: now, timer: roundTimer{clock: d.Clock},
	}

	n := len(r.Route.Placement.Replicas)
	r.Plan.Self = r.Dispatcher.Self
	r.Plan.Down = r.Route.Placement.Down
	r.Plan.MaxCalls = 1 + n + len(r.Route.Placement.State.Entry(r.Route.Placement.Partition).Second()) + peers.MaxFallbacks(n)

	r.Calls = r.inline.list[:0]
	r.Plan.Calls = r.inline.planned[:0]
	r.Plan.Spares = r.inline.spares[:0]
	r.inbox.prepare()
}

// OfferReplicas makes the other live replicas the candidates for a read. Only as many of them are contacted as the read
// quorum needs.
func (r *Round) OfferReplicas() {
	p, silent := &r.Route.Placement, r.Route.SilentCoordinator
	for _, id := range p.Up {
		if id != r.Dispatcher.Self && id != silent {
			r.Plan.Spares = append(r.Plan.Spares, p.MemberFor(id))
		}
	}

	// After a failover there is no time to wait for the same node again. The order of p.Up does not prevent that, because
	// the replicas that wait for a stalled node count as slow too.
	if silent != r.Dispatcher.Self && slices.Contains(p.Up, silent) {
		r.Plan.Spares = append(r.Plan.Spares, p.MemberFor(silent))
	}
}

// SendRequests contacts further nodes until enough calls are in flight to reach the quorum, or no candidate is left.
func (r *Round) SendRequests() {
	for step := r.Plan.Next(r.processedUntil); step.Action == quorum.Send || step.Action == quorum.FindSpares; step = r.Plan.Next(r.processedUntil) {
		r.runStep(step)
	}
}

// runStep carries out a non-blocking action that the quorum state machine has chosen: sending a request, finding more
// candidate nodes, reporting a node as unresponsive, or hedging.
func (r *Round) runStep(step quorum.Step) {
	switch step.Action {
	case quorum.Send:
		r.SendTo(step.Member, step.HintedFor)
	case quorum.FindSpares:
		r.Plan.AddSpares(r.SpareNodes())
	case quorum.Suspect:
		r.Dispatcher.Counters.Silent.Add(1)
		r.handler.ReportUnresponsive(r.Calls[step.CallIndex])
		r.handler.AvoidSilentNodes(r.Calls[step.CallIndex])
	case quorum.Hedge:
		if r.Dispatcher.Peers.Hedging.TryAcquire() {
			r.Dispatcher.Counters.Hedges.Add(1)
			r.Plan.RequestExtraCall()
		}
	case quorum.Wait, quorum.Done, quorum.Abort:
	}
}

// SendTo registers a call to the node m and sends the request to it.
func (r *Round) SendTo(m quorum.Member, hintedFor []ring.NodeID) {
	r.SendCall(r.AddCall(m, hintedFor))
}

// AddCall registers a call to the node m, so that it counts towards the quorum, without sending anything.
func (r *Round) AddCall(m quorum.Member, hintedFor []ring.NodeID) *Call {
	var call *Call
	if n := len(r.Calls); n < inlineCalls {
		call = &r.inline.calls[n]
	} else {
		call = new(Call)
	}

	call.Tag = len(r.Calls)
	call.Started = r.Dispatcher.Clock.Now()
	call.Call = quorum.Call{Member: m, HintedFor: hintedFor, LastActivity: call.Started}
	if m.Node != r.Dispatcher.Self { // like ReplicaTimeout, leave time for two more nodes
		call.ExtraTimeout = min(r.Dispatcher.extraTimeout(m.Node)+r.busyAllowance(call), max(0, r.Deadline.Sub(call.Started)/3-r.Plan.ReplicaTimeout))
	}

	r.Calls = append(r.Calls, call)
	r.Plan.AddCall(&call.Call)
	return call
}

// extraTimeout returns how much longer a node may be silent than one on a local link.
func (d *Dispatcher) extraTimeout(id ring.NodeID) time.Duration {
	return d.Health.Timeout(id) - health.MinTimeout
}

// FarthestReplica returns the longest distance from this node to a replica, as a round-trip time.
func (d *Dispatcher) FarthestReplica(p *placement.List) (farthest time.Duration) {
	for _, id := range p.Replicas {
		farthest = max(farthest, d.Peers.Distance(id))
	}
	return farthest
}

// SendCall sends or resends the request of a call.
func (r *Round) SendCall(call *Call) {
	if call.Node == r.Dispatcher.Self {
		r.handler.ServeLocal(call.Tag)
		return
	}

	body := r.handler.EncodeRequest(call)
	if body == nil {
		return
	}
	r.handler.CountRequest(call)
	call.sends++

	req := rpc.Call{
		Method: r.Method, Class: r.Class, Body: body, Trace: r.traceparentFor(call.Tag),
		Within: max(r.Deadline.Sub(r.Dispatcher.Clock.Now()), time.Microsecond), Pieces: &call.fragments,
		Document: r.Route.Placement.State.Version, // the cluster state that chose this node, so that it can reject stale routing
	}
	call.Pending = r.Dispatcher.RPC.Send(r.Dispatcher.Health.Target(call.Node), req, call.Tag, func(reply rpc.Reply) {
		if reply.Err == nil {
			r.Dispatcher.Health.RecordActivity(call.Node, health.Responded)
		}
		r.inbox.deliver(reply)
	})
}

// AwaitQuorum waits for the round's quorum. If a replica reports that the partition's replicas have changed, it fetches
// that newer cluster state and returns placement.ErrStaleLayout. If the fetch fails or the request has no retries left, that
// replica counts as failed and the round continues.
func (r *Round) AwaitQuorum(ctx context.Context) error {
	r.isLargePut = message.ClassOf(r.Size) == rpc.Bulk
	if r.isLargePut {
		r.Dispatcher.LargePutBytes.Add(int64(r.Size))
		defer r.Dispatcher.LargePutBytes.Add(-int64(r.Size))
	}

	for {
		err := r.RunUntilQuorum(ctx)
		if !errors.Is(err, placement.ErrStaleLayout) || r.staleCall == nil { // without one, this node has the newer state
			return err
		}
		if r.FetchNewerState(ctx, r.staleCall.Node) {
			return err
		}
		r.clearStale()
	}
}

// FetchNewerState reports whether the request can be retried under a newer cluster state, which it fetches from the
// given node if necessary. It uses at most half of the time left until the request's deadline, to leave
// the rest for other replicas.
func (r *Round) FetchNewerState(ctx context.Context, from ring.NodeID) bool {
	d, state := r.Dispatcher, r.Route.Placement.State
	if !r.Route.CanRetryStale() {
		return false
	}
	if d.Peers.ClusterState().Version > state.Version {
		return true
	}
	ctx, cancel := clock.WithTimeout(ctx, d.Clock, r.Deadline.Sub(d.Clock.Now())/2)
	defer cancel()
	if err := d.Agent.Pull(ctx, from); err != nil {
		d.Log.Warn("cannot fetch newer cluster state", slog.String("from", state.NameOf(from)), datapath.AttrErr(err))
	}
	return d.Peers.ClusterState().Version > state.Version
}

// clearStale turns a replica's rejection of our outdated cluster state into an ordinary failure of that call, so that
// the request can go on to reach its quorum with other nodes.
func (r *Round) clearStale() {
	if call := r.staleCall; call != nil {
		r.staleCall = nil
		call.Replaced = false
	}
}

// RunUntilQuorum runs the round until the quorum is met or has become impossible. Unlike AwaitQuorum, it does not
// fetch a newer cluster state.
func (r *Round) RunUntilQuorum(ctx context.Context) error {
	if r.HedgeDelay > 0 {
		r.Plan.HedgeAt = r.Dispatcher.Clock.Now().Add(r.HedgeDelay)
		r.HedgeDelay = 0 // a resumed round does not hedge again
	}

	defer r.timer.stop()
	for !r.Plan.IsMet() {
		// Check for cancellation before processing the replies. Cancellation also fails the outstanding RPCs, and those
		// errors would otherwise be blamed on the replicas.
		if ctx.Err() != nil || r.Dispatcher.Lifecycle.Context().Err() != nil {
			r.drainSuccesses()
			if r.AcceptsLate && r.Plan.IsMet() {
				return nil // the quorum was reached in time, and only this goroutine was scheduled late
			}
			err := r.Dispatcher.Lifecycle.ContextErr(ctx)
			r.MarkUnfinished(err)
			return err
		}

		if r.staleCall != nil {
			return placement.ErrStaleLayout
		}
		if r.isLargePut { // other large puts may have begun or ended
			r.Size = int(r.Dispatcher.LargePutBytes.Load())
			r.Plan.ReplicaTimeout = r.Route.Params.ReplicaTimeout(r.Size)
		}

		switch step := r.Plan.Next(r.processedUntil); step.Action {
		case quorum.Wait:
			if step.Stalled && r.awaitsFormerLayout() {
				return placement.ErrStaleLayout
			}
			if step.Stalled && r.handler.ShouldStopWaiting() {
				r.MarkUnfinished(request.ErrTimeout)
				return request.ErrQuorum
			}
			if step.Stalled && step.Deadline.IsZero() {
				step.Deadline = r.Dispatcher.Clock.Now().Add(RecoveryCheckInterval)
			}
			r.AwaitResponse(ctx, step, r.Plan.MissingResponses())
		case quorum.Abort:
			if !r.Dispatcher.Clock.Now().Before(r.Deadline) {
				return request.ErrTimeout // the RPCs failed at the request's deadline, just before ctx expired
			}
			return request.ErrQuorum
		default:
			r.runStep(step)
		}
	}
	return nil
}

// WakeOnEveryReply makes AwaitResponse process each reply as it arrives, instead of waiting for several successes.
const WakeOnEveryReply = 1

// AwaitResponse processes one queued reply if a call has failed, or if at least the given number of successful replies
// are queued. Otherwise it blocks until that is the case, step.Deadline is reached or ctx is done.
func (r *Round) AwaitResponse(ctx context.Context, step quorum.Step, needed int) {
	isDistant := r.handler.WaitsForDistantPeer() && r.Dispatcher.HasClearLongLink(&r.Route.Placement)
	if step.Stalled && !r.waitsForBacklog() || isDistant {
		r.Route.Slot.Yield()
	}
	if reply, ok := r.inbox.nextReply(needed); ok {
		r.ProcessReply(reply)
		return
	}

	if r.SleepUntil(ctx, step.Deadline) {
		// Record all progress up to now, against which the plan measures its timeouts.
		r.drainSuccesses()
		r.processedUntil = r.Dispatcher.Clock.Now()
		for _, call := range r.Calls {
			call.idleTime(r.processedUntil)
		}
	}
}

// drainSuccesses processes the successful replies that are still queued because they were too few to complete the
// quorum, and so did not wake the waiting goroutine.
func (r *Round) drainSuccesses() {
	for _, reply := range r.inbox.takeSuccesses() {
		r.ProcessReply(reply)
	}
}

// ProcessReply records the result of a call. After a broken connection the node may still be healthy, so the request is
// resent once on another connection. That is safe because replica reads and writes are idempotent.
func (r *Round) ProcessReply(reply rpc.Reply) {
	call := r.Calls[reply.Tag]
	if errors.Is(reply.Err, rpc.ErrBroken) && !call.Resent {
		call.Resent = true
		r.SendCall(call)
		return
	}
	if reply.Err != nil && r.handler.RetryCall(call, reply.Err) {
		return
	}

	call.Elapsed = reply.Elapsed
	if call.sends > 1 { // reply.Elapsed covers only the last RPC
		call.Elapsed = r.Dispatcher.Clock.Now().Sub(call.Started)
	}

	err := reply.Err
	if err == nil {
		err = r.handler.HandleResponse(call, reply.Body)
	}
	if err == nil {
		call.State = quorum.OK
		return
	}

	call.State = quorum.Failed
	call.TimedOut = message.IsTimeout(err)
	call.Result, call.Detail = r.handler.ClassifyFailure(call, err)
	if message.IsStale(err) { // the caller retries with the new layout, so no substitute is needed
		r.staleCall = call
		call.Replaced = true
	}
}

// ClassifyFailure returns the result to report for a failed call, and passes the failure on to the failure detector.
func (r *Round) ClassifyFailure(call *Call, err error) (result request.Result, detail string) {
	r.Dispatcher.Health.ObserveResult(call.Node, err)
	var remote *rpc.RemoteError
	switch {
	case errors.As(err, &remote), errors.Is(err, message.ErrMalformed), errors.Is(err, storage.ErrQuarantined),
		errors.Is(err, rpc.ErrTooLarge), errors.Is(err, rpc.ErrBusy), call.Node == r.Dispatcher.Self:
		return request.ResultRefused, err.Error()
	case errors.Is(err, rpc.ErrUnreachable), errors.Is(err, rpc.ErrBroken), errors.Is(err, rpc.ErrRefused):
		r.Dispatcher.Health.MarkDown(call.Node, err.Error())
		return request.ResultUnreachable, err.Error()
	case r.Ctx.Err() != nil && !errors.Is(err, context.DeadlineExceeded):
		return request.ResultPending, "" // the caller canceled, which says nothing about the node's health
	}
	r.handler.ReportUnresponsive(call)
	return request.ResultTimeout, ""
}

// ReportUnresponsive tells the failure detector about a call that has exceeded the replica timeout.
func (r *Round) ReportUnresponsive(call *Call) {
	late := r.ObserveLateCall(call)
	late.IsOverdue = r.IsOverdue(call)
	r.Dispatcher.ApplyReport(call.Node, late.Decide().Report)
}

// LocalCounts reports whether this node's own response counts towards the quorum.
func (r *Round) LocalCounts() bool {
	local := r.Plan.LocalCall()
	return local != nil && local.State == quorum.OK
}

// MarkSlowReplicas marks the nodes that have not responded although a node that was contacted later has, so that later
// reads prefer other replicas.
func (r *Round) MarkSlowReplicas() {
	for i, call := range r.Calls {
		late := (call.State == quorum.Pending || call.State == quorum.Unresponsive) && call.Node != r.Dispatcher.Self
		if late && slices.ContainsFunc(r.Calls[i+1:], func(b *Call) bool { return b.State == quorum.OK }) {
			r.Dispatcher.Peers.SlowReplicas.Penalize(call.Node, r.Dispatcher.Clock.Now())
		}
	}
}

// AwaitOutstanding runs the round until no call is outstanding.
func (r *Round) AwaitOutstanding() {
	defer r.emitSpans()
	defer r.timer.stop()
	for r.Plan.HasOutstanding() {
		ctx := r.Ctx
		if ctx.Err() != nil {
			r.Plan.StopSending() // the context is done, so a call to another node would fail immediately
			cancelCalls(r.Calls, context.Cause(ctx))
			ctx = context.Background() // canceled calls reply promptly, so wait for them without a deadline
		}

		switch step := r.Plan.Next(r.processedUntil); step.Action {
		case quorum.Wait, quorum.Done, quorum.Abort:
			r.AwaitResponse(ctx, step, WakeOnEveryReply)
			r.clearStale()
		default:
			r.runStep(step)
		}
	}
}

// Abort ends the round without waiting for the outstanding responses.
func (r *Round) Abort(err error) {
	cancelCalls(r.Calls, err)
	r.emitSpans()
}

// Detach waits for a write's outstanding acks with callbacks, which saves a goroutine per put. In the common case that
// all acks succeed, it calls onAllAcked. If any call fails, times out or needs further handling, it instead runs the
// function collect on a new goroutine.
func (r *Round) Detach(onAllAcked, collect func()) {
	if r.spans != nil { // AwaitOutstanding must emit them
		go collect()
		return
	}

	outstanding := 0
	for _, call := range r.Calls {
		switch call.State {
		case quorum.Pending:
			outstanding++
		case quorum.OK:
		case quorum.Unresponsive, quorum.Failed:
			go collect()
			return
		}
	}
	if outstanding == 0 {
		onAllAcked()
		return
	}

	// Unless a timeout, a failure or Close comes first, the last reply completes the write.
	timer := r.Dispatcher.Clock.AfterFunc(r.Plan.ReplicaTimeout, r.inbox.stopWaiting)
	stopOnClose := context.AfterFunc(r.Dispatcher.Lifecycle.Context(), r.inbox.stopWaiting)
	r.inbox.detach(outstanding, func(replies []rpc.Reply) {
		timer.Stop()
		stopOnClose()
		if len(replies) < outstanding || slices.ContainsFunc(replies, func(reply rpc.Reply) bool { return !r.isCleanAck(reply) }) {
			go collect()
			return
		}
		onAllAcked()
	})
}

// isCleanAck reports whether reply is a successful ack that can be recorded without blocking. It returns false if the
// ack announces a GC epoch that is new to this node, because recording that can block.
func (r *Round) isCleanAck(reply rpc.Reply) bool {
	call := r.Calls[reply.Tag]
	if reply.Err != nil || call.Node == r.Dispatcher.Self {
		return reply.Err == nil
	}
	_, p, epochs, err := message.CutEpochs(reply.Body)
	return err == nil && !r.Dispatcher.Peers.IsNewerEpoch(p, epochs) && r.handler.HandleResponse(call, reply.Body) == nil
}
