package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/replication/request"
)

// Retry limits of a call.
const (
	// maxAttempts limits attempts of all kinds, except that it limits only those in flight once a call revisits nodes. It
	// is high enough to get past several dead nodes.
	maxAttempts = 16
	// normalInFlight is the usual limit on concurrent attempts: the original and one hedge. If both are unresponsive,
	// the call hedges to further nodes with exponentially growing delays.
	normalInFlight = 2
	// initialBackoff is the first delay between retries, about the duration of one request. The delay doubles each
	// time, and the first few together are imperceptible to a user.
	initialBackoff = 20 * time.Millisecond
	maxBackoff     = time.Second
	// downProbeTimeout limits the ping of a node that is listed as down. It allows for connecting to another region.
	downProbeTimeout = 500 * time.Millisecond
)

// errLateSuccess is the result of a first attempt that has succeeded after a retry was sent.
var errLateSuccess = errors.New("the write was applied, but too late to be acknowledged without a successful retry")

// call holds the retry state of one operation.
type call struct {
	*nodePlan // that of op

	c         *Client
	op        *operation
	ctx       context.Context
	deadline  time.Time
	reordered bool // replicas is ordered by round-trip time, instead of beginning with the coordinator

	window       *sendWindow   // in which the call holds slots; or nil
	slots        int           // its cost there; 0 once its key has been found to lack a quorum
	reserve      time.Duration // the part of the call's time in which it does not wait for a window
	budget       *sendWindow   // from which it has taken a retry token; or nil
	writesHotKey bool          // see sendWindow.recordWrite

	results    chan attemptResult // buffered for maxAttempts, so senders never block
	attempts   []attemptState
	history    attemptHistory
	expiries   int
	superseded int // attempts that have expired after a later one was sent
	reloadedAt int // the number of attempts when the call reloaded its credentials; 0 if it has not
}

// attemptState records one attempt of a call.
type attemptState struct {
	attemptParams
	id        attemptID
	node      *node
	lifetime  time.Duration
	maxSample time.Duration // see call.maxSample
	latency   time.Duration // of its response; set by call.recordLoad
	progress  *attemptProgress
	err       error
	done      bool
	isStalled bool
}

type attemptResult struct {
	index int
	reply *reply
	err   error
}

// do runs an operation, with retries and hedging, until it has a final response or an error.
func (c *Client) do(ctx context.Context, o *operation) (*reply, error) {
	var ctxDeadline time.Time
	ctxDeadline, o.hasDeadline = ctx.Deadline()
	o.end = c.callDeadline(o, ctxDeadline)
	if shed.IsRenewal(ctx) {
		o.lane = laneRenewals
	}
	cl, firstFrame := o.newCall()
	cl.c = c
	cl.op = o
	cl.deadline = o.end
	cl.nodePlan = &o.plan
	cl.offset = c.callCount.Add(1)
	if o.hasDeadline && ctxDeadline.Before(o.end) {
		cl.deadline = ctxDeadline
	}

	c.checkAvoidedNodes()
	cl.loadTopology()
	defer cl.leaveWindow()
	if err := cl.enterWindow(ctx); err != nil {
		return nil, request.WithContextErr(ctx, cl.finalError(err))
	}
	cl.limitHedgeDelay()
	n := cl.pickNode(ctx)
	defer cl.measureReplicas(cl.attempts[0].began)

	// Most calls end with their first attempt, which runs on this goroutine and needs no context or channel.
	x := c.newFrameCall(ctx, o, n, cl.attempts[0].attemptParams, firstFrame)
	if r := cl.tryInline(ctx, n, x); r != nil {
		r.reusable = o.memory
		return r, nil
	}

	o.prepareHTTP()
	callCtx, cancel := context.WithDeadlineCause(ctx, o.end, request.ErrTimeout)
	defer o.body.release()
	defer cancel() // cancels attempts that are still in flight
	cl.ctx = callCtx
	cl.results = make(chan attemptResult, maxAttempts)
	if err := cl.startAttempt(n, x); err != nil {
		return nil, err
	}

	r, err := cl.conclude(cl.run())
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c.startCheck(n) // callers whose deadlines are shorter than the hedge delay would never detect a silent node
	}
	o.ambiguous = cl.mayHaveWritten()
	return r, request.WithContextErr(ctx, err)
}

// tryInline runs the first attempt, x, on the caller's goroutine, and returns its reply if it succeeds within the hedge
// delay. Otherwise it returns nil, and startAttempt continues the same attempt in the background.
func (cl *call) tryInline(ctx context.Context, n *node, x *frameCall) *reply {
	if x == nil {
		return nil
	}
	until := time.Now().Add(cl.hedgeDelay())
	if cl.deadline.Before(until) {
		until = cl.deadline
	}
	r := x.run(ctx, until)
	if r == nil || !cl.acceptReply(n, r) {
		return nil // startAttempt continues the attempt in the background, and reports any error
	}
	x.finish(true)
	cl.recordLoad(&cl.attempts[0])
	cl.c.learnTime(n, r)
	n.recordResponse(cl.c.now() - cl.attempts[0].began)
	return r
}

// acceptReply reports whether a successful response came from the expected cluster, and if so marks the node healthy.
func (cl *call) acceptReply(n *node, r *reply) bool {
	cl.c.learnClusterID(n, r)
	if cl.c.verifyCluster(n, cl.op, r, nil) != nil {
		return false
	}
	cl.c.maybeRefresh()
	n.recordSuccess()
	return true
}

// run waits for attempt results, retrying and hedging until one is final.
func (cl *call) run() (*reply, error) {
	timer := time.NewTimer(max(0, cl.hedgeDelay()-(cl.c.now()-cl.attempts[0].began))) // the hedge delay, minus the time that the first attempt has already taken
	defer timer.Stop()
	for {
		select {
		case a := <-cl.results:
			reply, final, err := cl.handleResult(a)
			if final {
				return reply, err
			}

			if cl.canResend(a) {
				err = cl.resend()
			} else {
				err = cl.retry(cl.attempts[a.index].err)
			}
			if err != nil {
				return nil, err
			}
			timer.Reset(cl.hedgeDelay())
		case <-timer.C:
			wait, err := cl.hedge()
			if err != nil {
				return nil, err
			}
			if wait > 0 {
				timer.Reset(wait)
			}
		case <-cl.ctx.Done():
			return nil, cl.finalError(context.Cause(cl.ctx))
		case <-cl.c.ctx.Done():
			return nil, cl.finalError(request.ErrClosed)
		}
	}
}

// loadTopology switches the call to the latest topology.
func (cl *call) loadTopology() {
	cl.topo = cl.c.topo.Load()
	if cl.op.seedsFirst {
		nodes := cl.c.seeds
		if !cl.op.seedsOnly {
			nodes = slices.Concat(nodes, slices.DeleteFunc(slices.Clone(cl.topo.nodes), func(n *node) bool { return n.isSeed }))
		}
		cl.topo = &topology{nodes: nodes}
		cl.offset = 0
	}
	cl.replicas = cl.topo.replicasOf(cl.op.bucket, cmp.Or(cl.op.key, cl.op.routingKey))
	if cl.topo.mayUseNearest(cl.op) {
		cl.replicas, cl.reordered = nearestFirst(cl.replicas)
	}

	// Start with the first healthy replica, because any other node would forward the request or is farther away. A scan
	// has no coordinator, so replicas that are equally near take turns.
	isRouted := len(cl.replicas) > 0 || cl.op.routingKey != ""
	if isRouted && cl.op.stream == nil || cl.reordered {
		cl.offset = 0
	}
}

// startNext starts an attempt on the next node, once the earlier ones can no longer be applied.
func (cl *call) startNext() error {
	if err := cl.awaitExpiry(); err != nil {
		return cl.finalError(err)
	}
	return cl.startAttempt(cl.pickNode(cl.ctx), nil)
}

// pickNode selects the next node and records an attempt for it.
func (cl *call) pickNode(ctx context.Context) *node {
	for {
		n, toPing := cl.next(cl.c.now())
		if toPing != nil {
			n = cl.pingAny(ctx, toPing)
		} else if n == nil {
			cl.startPass()
			cl.loadTopology()
		}

		if n != nil {
			cl.addAttempt(n)
			return n
		}
	}
}

// addAttempt records an attempt that is about to be sent to n.
func (cl *call) addAttempt(n *node) {
	n.claimProbe(cl.c.now())
	cl.markTried(n)
	cl.attempts = append(cl.attempts, cl.newAttempt(n))
}

// pingAny pings nodes concurrently, and returns the first that responds, or nil. Those that fail count as tried.
func (cl *call) pingAny(ctx context.Context, nodes []*node) *node {
	timeout := suspectHedgeDelay
	if slices.ContainsFunc(nodes, func(n *node) bool { return !n.isSuspect() }) {
		timeout = downProbeTimeout
	}
	pingCtx, cancel := context.WithTimeout(ctx, min(timeout, cl.timeLeft()/4))
	defer cancel()

	c := cl.c // the slower pings outlive cl; see keyOperationPool
	results := make(chan attemptResult, len(nodes))
	for i, n := range nodes {
		if !c.goTracked(func() { results <- attemptResult{index: i, err: c.pingOnce(pingCtx, n)} }) {
			return n // startAttempt reports that the client is closed
		}
	}

	for range nodes {
		result := <-results
		n := nodes[result.index]
		if result.err == nil {
			return n
		}
		cl.markTried(n)
		cl.c.startCheck(n) // it has more time than the ping, which a distant node may need
	}
	return nil
}

// startResend runs the last entry of cl.attempts, which follows a rejection by a busy node. Unlike other retries it has
// no reason to distrust the pooled connections, which cost that node less.
func (cl *call) startResend(n *node) error {
	x := cl.c.newFrameCall(cl.ctx, cl.op, n, cl.attempts[len(cl.attempts)-1].attemptParams, new(frameCall))
	return cl.startAttempt(n, x)
}

// startAttempt runs the last entry of cl.attempts in a new goroutine. If x is not nil, that attempt uses a wire.Frame
// connection, on which tryInline may have started it.
func (cl *call) startAttempt(n *node, x *frameCall) error {
	i := len(cl.attempts) - 1
	progress := &attemptProgress{c: cl.c, x: x}
	params := cl.attempts[i].attemptParams
	cl.attempts[i].progress = progress
	cl.attempts[i].id = cl.history.recordSend(params.liveUntil)
	started := cl.c.goTracked(func() {
		if x != nil && !x.hasRun {
			x.run(cl.ctx, cl.deadline)
		}
		reply, err := cl.c.attempt(cl.ctx, cl.op, n, params, progress, x)
		cl.results <- attemptResult{i, reply, err}
	})
	if started {
		return nil
	}

	failure := failureRejected
	if x != nil && x.sent {
		failure = failureBroken
	}
	cl.history.recordFailure(cl.attempts[i].id, failure)
	return cl.finalError(request.ErrClosed)
}

// timeLeft returns the time that a node may spend on an attempt, leaving responseGrace for the response to arrive.
func (cl *call) timeLeft() time.Duration {
	return max(time.Until(cl.deadline)-responseGrace, time.Millisecond).Truncate(time.Millisecond)
}

// handleResult records the result of an attempt. The result is final if the attempt succeeded or its error is not
// retryable.
func (cl *call) handleResult(a attemptResult) (r *reply, final bool, err error) {
	t := &cl.attempts[a.index]
	t.done = true
	t.err = a.err

	// The request is resent if its connection breaks. Our own resends carry Retry-Age, but those of net/http do not.
	isResent := t.progress.dropped || t.progress.sends.Load() > 1
	t.isRetry = t.isRetry || t.progress.dropped
	if isResent || cl.mayHideCopy(t, a.reply) {
		cl.history.recordCopy(t.id)
	}

	if a.reply == nil {
		cl.handleNoResponse(t)
		return nil, false, nil
	}

	cl.c.maybeRefresh()
	cl.recordLoad(t)
	var p *problem.Error
	if !errors.As(a.err, &p) {
		t.node.recordSuccess()
		mayAcknowledge := cl.history.recordSuccess(t.id, t.attemptParams)
		if !mayAcknowledge {
			t.err = errLateSuccess
			cl.startPass() // this node is the most likely to succeed
			return nil, false, nil
		}
		cl.op.responder = t.node
		return a.reply, true, a.err
	}

	failure := failureRejected
	if p.WriteOutcome() == request.Unknown {
		failure = failureBroken
	}
	cl.history.recordFailure(t.id, failure)
	if errors.Is(p, request.ErrWrongCluster) {
		cl.c.markFailed(t.node, t.began)
		return nil, false, nil
	}

	// Every expiry extends the later attempts, because on a slow link each is reported only after its hedge was sent.
	hasExpired := errors.Is(p, request.ErrAttemptExpired)
	if hasExpired {
		cl.op.minLifetime = max(cl.op.minLifetime, lifetimeGrowth*t.lifetime)
	}
	if hasExpired && t.deadline == 0 { // it has only fetched the cluster time, and so had no lifetime
		cl.op.minLifetime = max(cl.op.minLifetime, t.latency*3/2)
	}

	// An attempt that has expired after its hedge was sent is no failure of its node, which may have just resumed.
	switch {
	case hasExpired && a.index < len(cl.attempts)-1:
		cl.superseded++
	case !cl.isCongested(p) && !cl.canResend(a):
		cl.recordRejection(p)
	}
	cl.updateHealth(t.node, p)
	cl.c.checkIfCutOff(t.node, p)

	if p.Retryable && !a.reply.isUnconfirmedMiss(p) {
		return nil, false, nil
	}

	if cl.reloadToken(a.index, p) {
		return nil, false, nil
	}

	// A miss among the fallbacks ends a read only if the client cannot reach the key's replicas either.
	if !cl.op.write && cl.mayReachReplica(p, cl.replicas) && len(cl.attempts) < cl.attemptLimit() {
		cl.recordUnreached(cl.replicas)
		return nil, false, nil
	}

	// If another attempt may have been applied, a rejection that wrote nothing is not the outcome of the call.
	if cl.mayHaveWritten() && p.WriteOutcome() != request.Unknown && !p.Final {
		if errors.Is(p, request.ErrPrecondition) && cl.op.writesKeys() { // that attempt may be why the condition failed
			return a.reply, true, cl.finalError(request.ErrWriteConflict)
		}
		return a.reply, true, cl.finalError(nil)
	}
	return a.reply, true, a.err
}

// reloadToken calls Options.Reload at the call's first rejected token, and reports whether the attempt was sent before
// that, so that a retry may succeed. It does not compare the tokens, because a concurrent call may have reloaded them.
func (cl *call) reloadToken(attempt int, err error) (shouldRetry bool) {
	if cl.c.reload == nil || !errors.Is(err, request.ErrUnauthenticated) {
		return false
	}

	if cl.reloadedAt == 0 {
		cl.c.reloadCredentials(err)
		cl.reloadedAt = len(cl.attempts)
	}
	return attempt < cl.reloadedAt
}

// handleNoResponse records an attempt that got no response. A write that was sent may have been stored. The node is not
// blamed if the attempt was canceled along with the call.
func (cl *call) handleNoResponse(t *attemptState) {
	switch {
	case neverSent(t.err) || cl.abortUpload(t):
		cl.history.recordFailure(t.id, failureRejected)
	case request.OutcomeOf(t.err) == request.Unknown:
		cl.history.recordFailure(t.id, failureBroken)
	default: // such as a response that exceeds maxResponseSize
		cl.history.recordFailure(t.id, failureUnreadable)
	}

	if cl.ctx.Err() == nil {
		cl.c.markFailed(t.node, t.began)
	}
}

// isCongested reports whether err is an overload that the call retries until its deadline. Streams have a limit of their
// own on each node, and may hold their places indefinitely, so waiting would not help them.
func (cl *call) isCongested(err error) bool {
	return errors.Is(err, request.ErrOverload) && cl.op.stream == nil
}

// updateHealth backs off from a node whose error shows that it cannot serve requests for now. Any other error response
// shows that the node is healthy.
func (cl *call) updateHealth(n *node, p *problem.Error) {
	switch {
	case errors.Is(p, request.ErrOverload) && n.isServing(cl.op.class(), cl.c.now()): // the window adapts to such a node
		n.recordSuccess()
	case errors.Is(p, request.ErrOverload) && !cl.isCongested(p): // the node may have room for other calls
		n.recordSuccess()
	case p.RetryAfter > 0:
		n.backOffFor(cl.c.now(), cl.c.jitter(min(p.RetryAfter, request.MaxTimeout)))
	case errors.Is(p, request.ErrFull), errors.Is(p, request.ErrStoreFailed), p.Code == "":
		n.backOffFor(cl.c.now(), cl.c.jitter(maxBackoff))
	default:
		n.recordSuccess()
	}
}

// mayHaveWritten reports whether an attempt of a write had an unknown outcome or is still in flight.
func (cl *call) mayHaveWritten() bool { return cl.op.write && cl.history.mayBeApplied() }

// finalError returns the error for a failed call. If the call made a single attempt and no separate cause (such as a
// timeout) is given, it returns the node's own error, unless that error would hide that the write may have been stored.
// Otherwise it returns an *Error that lists all attempts.
func (cl *call) finalError(cause error) error {
	outcome := request.None
	if cl.mayHaveWritten() {
		outcome = request.Unknown
	}
	if len(cl.attempts) == 1 && cause == nil && cl.attempts[0].done {
		if p := (*problem.Error)(nil); errors.As(cl.attempts[0].err, &p) && (outcome == request.None || p.WriteOutcome() == outcome) {
			return p
		}
	}
	e := &Error{Op: cl.op.name, Bucket: cl.op.bucket, Key: cl.op.key, Outcome: outcome, Cause: cause}
	for _, t := range cl.attempts {
		if t.progress != nil && t.progress.awaitsSlot.Load() {
			t.err = cl.c.connLimitError()
		}
		e.Tries = append(e.Tries, Try{URL: t.node.base.String(), Elapsed: cl.c.now() - t.began, Err: t.err})
	}
	if cause != nil && errors.Is(cause, context.DeadlineExceeded) {
		e.Cause = fmt.Errorf("%w: %w", request.ErrTimeout, cause)
	}
	return e
}

// retry starts the next attempt after a failed one, backing off first if an immediate retry would not help. It returns
// the call's error if no attempts are left. Overload errors are retried until the call's deadline.
func (cl *call) retry(last error) error {
	if errors.Is(last, errLateSuccess) && cl.canHedge() {
		if err := cl.awaitExpiry(); err != nil {
			return cl.finalError(err)
		}
		if len(cl.results) > 0 {
			return nil // the hedge has ended meanwhile, and the call could not return until a further attempt had expired
		}
		return cl.startNext() // the hedge's node may be cut off from the other replicas
	}
	if cl.history.inFlight > 0 {
		return nil // a hedged attempt is still in flight, so wait for it instead of retrying
	}
	isExhausted := cl.isExhausted() || len(cl.attempts) >= cl.attemptLimit()
	if isExhausted || cl.op.atMostOnce && cl.mayHaveWritten() {
		return cl.finalError(nil)
	}
	if err := cl.awaitRetryToken(last); err != nil {
		return cl.finalError(err)
	}

	if cl.isCongested(last) && cl.c.maxAttempts == maxAttempts { // forget earlier attempts, so that overload errors do not count toward the attempt limit
		cl.attempts = slices.DeleteFunc(cl.attempts, func(t attemptState) bool {
			return !errors.Is(t.err, last) && cl.history.expiryOf(t.id) <= cl.c.now()
		})
	}
	if cl.canFailOver(last) {
		return cl.startNext()
	}
	if err := cl.backoff(); err != nil {
		return err
	}
	if cl.window == nil || !errors.Is(last, request.ErrOverload) {
		return cl.startNext()
	}

	if err := cmp.Or(cl.awaitExpiry(), cl.reenterWindow()); err != nil {
		return cl.finalError(err)
	}
	return cl.startResend(cl.pickNode(cl.ctx))
}

// attemptLimit allows two attempts per node, the second after a backoff, but at least maxRejections and at most
// Options.Attempts.
func (cl *call) attemptLimit() int {
	return min(max(2*len(cl.topo.nodes), maxRejections)+cl.superseded, cl.c.maxAttempts)
}

// backoff waits before the next attempt. If every node sent Retry-After, it waits at least until the earliest of those
// times.
func (cl *call) backoff() error {
	d := max(cl.c.jitter(cl.nextBackoff(cl.slots)), cl.retryAfter())
	if err := cl.c.sleep(cl.ctx, d); err != nil {
		return cl.finalError(err)
	}
	return nil
}

// sleep waits for d, or returns an error if ctx is done or the client is closed first.
func (c *Client) sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-c.ctx.Done():
		return request.ErrClosed
	}
	return context.Cause(ctx) // nil unless ctx is done
}

// retryAfter returns the time until the earliest Retry-After of any node expires. It returns 0 if any node is available
// now or has failed, because a failed node has not requested a delay.
func (cl *call) retryAfter() time.Duration {
	now := cl.c.now()
	shortest := request.MaxTimeout
	for _, n := range cl.topo.nodes {
		if n.isSuspect() {
			return 0
		}
		shortest = min(shortest, time.Duration(n.backoffUntil.Load())-now)
	}
	return max(shortest, 0)
}
