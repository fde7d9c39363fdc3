package replication

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// This file implements the quorum read, in the order in which a get passes through it. Any replica of the key can
// coordinate. It reads its own copy and completes the quorum in the cheapest way available:
//
//  1. with read leases from R-1 other replicas, which needs no message (package lease);
//  2. with batched digest checks, if all R-1 replicas confirm that they store the same object (get_batch.go);
//  3. with a readRound, in which replicas that differ return their whole object.
//
// It then merges the responses, and starts read repair if they differ (read_repair.go).

// Get reads a key and returns once R nodes have responded. If the key has no live value, Get returns
// request.ErrNotFound, together with a Value that still has the causal context and the replicas' results.
//
// Get fails immediately with request.ErrBadKey, ErrBadBucket, ErrNoBucket, ErrBadParam, ErrOverload, ErrNotReady or
// ErrClosed. If fewer than R nodes respond in time, it returns a *request.QuorumError.
func (c *Coordinator) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (_ request.Value, err error) {
	defer func() { c.Operator.RecordRequest(bucket, err) }()
	slot, err := c.Gate.admit(ctx, c.Gate.clients, bucket, &o.Timeout, 0)
	if err != nil {
		return request.Value{}, err
	}
	defer slot.release()
	started := c.clock.Now()
	q, err := c.locator.newReadRequest(bucketKey{bucket, key}, o)
	if err != nil {
		return request.Value{}, c.reads.confirmNoBucket(ctx, bucketKey{bucket, key}, err)
	}
	q.slot = slot
	admission.ShareOf(ctx).SetWait(slot.permit, c.clock, q.params.timeout/2)
	ctx, cancel := c.lifecycle.WithTimeout(ctx, q.params.timeout)
	defer cancel()
	value, err := readWithRetries(ctx, &c.locator, q, c.routeRead)
	elapsed := c.Gate.recordLatency(slot, background.Read, started, err)
	c.logSlow(opGet, q.key, o.Trace, elapsed, value.Answers.Replicas, err)
	return value, q.explainQuorumError(q.qualifyNotFound(value, err))
}

// qualifyNotFound adds request.ErrNoReplica to a miss in a bucket that this node does not know, unless a majority of
// the primaries confirm it. The bucket may have been created, as linearizable, on the other side of a network partition.
func (q *readRequest) qualifyNotFound(value request.Value, err error) error {
	isPlainMiss := errors.Is(err, request.ErrNotFound) && !errors.Is(err, request.ErrNoReplica)
	if isPlainMiss && q.bucket.Generation == 0 && value.Answers.Primary < ballot.Majority(q.placement.replicas) {
		return fmt.Errorf("%w: %w that knows the bucket", err, request.ErrNoReplica)
	}
	return err
}

// confirmNoBucket returns the error with which a request was rejected. Clients take request.ErrNoBucket to mean that the
// key is absent, so it is replaced unless a majority of the key's primaries confirm that; see qualifyNotFound.
func (rp *readPath) confirmNoBucket(ctx context.Context, key bucketKey, rejection error) error {
	if !errors.Is(rejection, request.ErrNoBucket) {
		return rejection
	}
	q := &readRequest{requestState: requestState{key: key}, options: request.ReadOptions{R: request.Quorum, Strict: request.On, NoValue: true}, isBucketProbe: true}
	if err := rp.locator.locateRead(q); err != nil {
		return err
	}
	q.placement.secondSetOnly = false // this node's copy does not count

	ctx, cancel := rp.lifecycle.WithTimeout(ctx, q.params.timeout)
	defer cancel()
	if _, err := rp.coordinateRead(ctx, q); err != nil {
		return noReplicaError(key, "a node that does not know the bucket")
	}
	return rejection
}

// readWithRetries calls run until the read succeeds, fails permanently or times out.
func readWithRetries[T any](ctx context.Context, loc *locator, q *readRequest, run func(context.Context, *readRequest) (T, error)) (T, error) {
	locate := func() error { return loc.locateRead(q) }
	return withRetries(ctx, loc, &q.requestState, locate, func() (T, error) { return run(ctx, q) })
}

// readRequest is a get in progress.
type readRequest struct {
	requestState
	options       request.ReadOptions
	isBucketProbe bool            // the read proceeds although its bucket is unknown; see confirmNoBucket
	grantors      []ring.NodeID   // replicas that granted us a read lease, and so count towards R without being contacted
	bypassDisk    bool            // the local disk is slow, so other replicas supply the whole quorum; see shouldBypassDisk
	proposer      ballot.Proposer // for a linearizable read that has to propose
}

// readPath coordinates reads, including read repair.
type readPath struct {
	self        ring.NodeID
	store       *storage.Store
	replica     *replica.Replica
	agent       *consensus.Agent
	peers       *peers.Peers
	locator     *locator
	dispatcher  *dispatcher
	digests     *digestBatcher
	leases      *lease.Holder
	antiEntropy *antientropy.Syncer // is notified of stale replicas that read repair has to skip
	clusterTime *clusterClock
	clock       clock.Clock
	lifecycle   *background.Lifecycle
	counters    *Counters
	log         *slog.Logger
	coalescers  [coalescerShards]coalescer[coalesceKey, request.Value] // sharded by partition
	probingDisk atomic.Bool                                            // see probeDisk

	// readRegister reads a key of a linearizable bucket. The write path supplies it, because such a read may write.
	readRegister func(context.Context, *readRequest) (request.Value, error)
}

// serveRead serves a read that this node coordinates. If read leases supply the rest of the quorum, it needs only the
// local copy; otherwise it may be coalesced with concurrent reads of the key.
func (rp *readPath) serveRead(ctx context.Context, q *readRequest) (request.Value, error) {
	q.grantors, q.bypassDisk = nil, rp.shouldBypassDisk(q)
	if others := q.params.quorum - 1; others > 0 && q.placement.isReplica && !q.params.strict {
		q.grantors = rp.leases.ValidGrantors(q.placement.state, q.placement.partition, q.key.bucket, q.placement.up, others)
	}
	read := rp.readCoalesced
	if q.isLocalQuorum() {
		read = rp.readValue
	}
	value, err := read(ctx, q)
	if err == nil && len(value.Siblings) == 0 {
		err = notFoundError(q.key, value.Answers)
	}
	return value, err
}

// isLocalQuorum reports whether the read needs no message to other nodes: this node's copy, plus one vote for each
// replica that has granted it a read lease, already makes R.
func (q *readRequest) isLocalQuorum() bool {
	return q.placement.isReplica && q.params.quorum == 1+len(q.grantors)
}

// readValue runs a quorum read and converts the object, which may be nil, to a Value.
func (rp *readPath) readValue(ctx context.Context, q *readRequest) (request.Value, error) {
	if q.bucket.Linearizable && !q.options.Conflicts { // renderConflicts rejects that option below
		return rp.readLinearizable(ctx, q)
	}

	noValue := q.options.NoValue
	res, err := rp.coordinateRead(ctx, q)
	// Siblings with identical values are returned to the client as one. A metadata-only read cannot compare the values,
	// so if some siblings may be identical, read again with values.
	if err == nil && noValue && res.object.NeedsValues(rp.clusterTime.Time()) {
		withValues := *q
		withValues.options.NoValue = false
		q = &withValues
		res, err = rp.coordinateRead(ctx, q)
	}
	if err != nil {
		return request.Value{}, err
	}
	value, err := rp.clusterTime.toValue(q.placement.state, q.bucket, q.key, res.object)
	if err == nil && q.options.Conflicts {
		err = renderConflicts(&value, q.bucket, res.object.Live(rp.clusterTime.Time()))
	}
	if err != nil {
		return request.Value{}, err
	}
	if res.repairing { // the caller may modify the value while read repair is still sending it
		value = value.Clone()
	}
	value.Answers = rp.summarizeResponses(q, res)
	if noValue {
		for i := range value.Siblings {
			value.Siblings[i].Data = nil
		}
	}
	return value, nil
}

// readResult is the state and outcome of one read attempt. Its object is the merge of exactly those responses that
// counted towards the quorum.
type readResult struct {
	object        *causal.Object
	calls         []*replicaCall // includes the local read, and calls that have not completed
	isLocalQuorum bool           // the local copy and read leases made the quorum, so there are no calls
	round         *readRound     // the read RPCs; nil if the local copy, read leases or batched digests made the quorum
	local         *causal.Object
	cached        storage.DigestLookup // the local copy's cached digest and metadata, looked up before contacting any replica
	digest        causal.Digest        // the digest that was sent to the other replicas, if hasDigest
	hasDigest     bool
	batched       batchedChecks // batched digest checks, which are tried before a readRound
	repairing     bool          // read repair is sending the merged object to a replica in the background
}

// coordinateRead runs one attempt of a quorum read. It reads the local copy and sends its digest to R-1 other replicas,
// each of which responds with "same" or with its whole object. It merges the responses, and starts read repair for the
// replicas that differ. It returns errStaleLayout if the partition's replicas have changed.
func (rp *readPath) coordinateRead(ctx context.Context, q *readRequest) (*readResult, error) {
	if q.placement.secondSetOnly {
		return nil, errStaleLayout // in a rebalance, this node receives the partition's writes but does not serve its reads
	}
	res := &readResult{}
	defer res.cancelRound()
	collect := rp.collectResponses
	if q.bypassDisk {
		collect = rp.collectBypassingDisk
	}
	if err := collect(ctx, q, res); err != nil {
		return nil, err
	}
	res.object = res.mergeResponses(q.minGeneration())
	switch {
	case q.bucket.Generation == 0 && res.object != nil:
		return nil, rp.fetchUnknownBucket(ctx, q, res)
	case q.bucket.Generation != 0 && !q.options.NoValue:
		rp.readRepair(q, res)
	}
	return res, nil
}

// collectResponses reads the local copy and completes the quorum with leases, digest checks or a readRound.
func (rp *readPath) collectResponses(ctx context.Context, q *readRequest, res *readResult) error {
	if q.placement.isReplica {
		res.cached = rp.store.CachedDigest(q.key.storageKey())
	}

	// Contact the other replicas first, so that the round trip overlaps the local read. Traced reads are not batched,
	// so that each call has a span.
	if !q.isLocalQuorum() && (rp.dispatcher.tracer.Wants(q.options.Trace) || !rp.sendDigestChecks(q, res)) {
		rp.startRoundEarly(ctx, q, res)
	}

	err := rp.readLocal(ctx, q, res)
	if errors.Is(err, request.ErrOverload) {
		return err // the memory budget cannot hold the local value, so it cannot hold a replica's copy either
	}
	if rp.peers.LayoutChangedSince(q.placement.state, q.placement.partition) {
		return errStaleLayout // this node may no longer be a replica, so its copy must not count towards R
	}

	// Complete the quorum in the cheapest way that applies.
	if err == nil && rp.canServeLocally(q) {
		res.isLocalQuorum = true
		rp.counters.ReadsLeased.Add(int64(boolToInt(len(q.grantors) > 0)))
		return nil
	}
	if rp.awaitDigestChecks(q, res) {
		return nil
	}
	return rp.awaitReadQuorum(ctx, q, res, err)
}

// startRoundEarly sends the local copy's digest to the other replicas before reading that copy from disk, so that the
// two overlap. That is possible only if the digest is cached, and the result reports whether it was sent. It is safe
// because the copy that is read afterwards is at least as new as the digest, so a replica that confirms the digest has
// no write that we lack.
func (rp *readPath) startRoundEarly(ctx context.Context, q *readRequest, res *readResult) bool {
	if !q.placement.isReplica || q.params.quorum < 2 {
		return false
	}
	res.digest, res.hasDigest = res.cached.Digest, res.cached.Known
	if !res.hasDigest {
		return false
	}
	res.round = rp.newReadRound(ctx, q, res)
	res.round.addCall(q.placement.memberFor(rp.self), nil)
	res.round.sendRequests()
	return true
}

// readLocal reads this node's copy into res.local: the object if it is a replica, or the hint if it is a fallback.
func (rp *readPath) readLocal(ctx context.Context, q *readRequest, res *readResult) error {
	var object *causal.Object
	var err error
	if q.placement.isReplica {
		object, err = rp.store.ReadCached(ctx, q.key.storageKey(), res.cached)
	} else {
		object, _, err = rp.replica.ReadLocal(ctx, q.key.storageKey(), false)
	}
	if err != nil {
		if errors.Is(err, request.ErrOverload) {
			return err
		}
		if ctx.Err() != nil { // a canceled or expired request is not a storage error
			return context.Cause(ctx)
		}
		// Log the error unless it is corruption or an out-of-service (quarantined) partition. Those are reported once
		// when they are detected, and would otherwise flood the log.
		if !errors.Is(err, storage.ErrCorrupt) && !errors.Is(err, storage.ErrQuarantined) {
			rp.log.Error("local read failed", attrKey(q.key), attrErr(err))
		}
		return message.ToClientError(err)
	}
	if object != nil && object.Generation < q.minGeneration() {
		object = nil
	}
	res.local = object
	return nil
}

// canServeLocally reports whether the local copy, which the caller has read, completes the read quorum together with
// the replicas that have granted read leases. It rechecks that the partition has not been taken out of service
// (quarantined) after a disk rollback, because a read from the cache bypasses the store's own check.
func (rp *readPath) canServeLocally(q *readRequest) bool {
	return q.isLocalQuorum() && !rp.peers.IsQuarantined(q.placement.partition)
}

// awaitReadQuorum sends the read to the other replicas, unless startRoundEarly already has, and waits for R responses.
// localErr is the error from reading the local copy.
func (rp *readPath) awaitReadQuorum(ctx context.Context, q *readRequest, res *readResult, localErr error) error {
	// Start the read RPCs unless they are already in flight. If the local read found no object, first cancel any RPCs
	// that carried the object's cached digest: a replica that matched that digest would return no data, and this node
	// no longer has the data either.
	if res.local == nil || res.round == nil && !rp.startRoundEarly(ctx, q, res) {
		res.cancelRound()
		res.hasDigest = false
		res.round = rp.newReadRound(ctx, q, res)
	}
	r := res.round
	rp.countLocalCopy(r, localErr)
	r.sendRequests()
	err := r.awaitQuorum(ctx, &q.requestState)
	if errors.Is(err, errStaleLayout) {
		return err
	}
	// A replica's response can reveal that our disk was rolled back, which takes our copy of the partition out of
	// service. That copy must then not count towards R.
	if err == nil && r.localCounts() && rp.peers.IsQuarantined(q.placement.partition) {
		return message.ToClientError(storage.ErrQuarantined)
	}
	if err != nil {
		return r.quorumError(opGet, q.key, request.None, err)
	}
	r.markSlowReplicas()
	res.calls = r.calls
	return nil
}

// readRound is the fan-out of one quorum read: it sends the digest of the local copy to other replicas, and collects
// their responses.
type readRound struct {
	round
	req       *readRequest
	result    *readResult
	epochs    storage.Epochs
	objects   perCall[*causal.Object] // what each replica returned, unless its result is request.ResultSame
	encoded   []byte                  // the request, encoded on first use and shared by all calls
	localErr  error                   // the error from reading the local hint, if this node is a fallback
	readLocal func() error            // reads the local copy, if the read has bypassed it so far; otherwise nil
}

// newReadRound prepares the fan-out of a quorum read, which contacts the nearest primaries first, and fallbacks only if
// too few primaries respond.
func (rp *readPath) newReadRound(ctx context.Context, q *readRequest, res *readResult) *readRound {
	r := &readRound{req: q, result: res, epochs: rp.store.Epochs.Of(q.placement.partition), round: round{
		dispatcher: rp.dispatcher, ctx: ctx, method: message.MethodRead, class: rpc.Small, trace: q.options.Trace,
		placement: &q.placement, acceptsLate: true,
		plan: quorum.Round{
			Serving: quorum.Need{Quorum: q.params.quorum, Target: q.params.quorum}, Strict: q.params.strict,
			// Deduct from the per-replica timeout the time already spent waiting for batched digest checks. Keep at
			// least a fifth of it, because a pause of this process, rather than a slow replica, may have caused that
			// wait.
			ReplicaTimeout: max(q.params.replicaTimeout(0)-res.batched.waited, q.params.replicaTimeout(0)/5),
		},
		deadline: rp.clock.Now().Add(q.params.timeout), slot: q.slot,
	}}

	// A read that bypasses the disk is not hedged, because the hedge could choose the local copy and block on the disk.
	if !q.bypassDisk {
		r.hedgeDelay = rp.hedgeDelay(&q.placement, q.params.quorum)
	}

	r.handler = r
	r.prepare()
	r.offerReplicas()
	return r
}

// hedgeDelay returns how long a read waits before it contacts one more replica: the distance of the farthest replica
// that it contacts at first, plus the time that most replicas need beyond their distance.
func (rp *readPath) hedgeDelay(p *placement, replicas int) time.Duration {
	var farthest time.Duration
	for _, id := range p.up[:min(replicas, len(p.up))] {
		farthest = max(farthest, rp.peers.Distance(id))
	}
	return farthest + rp.peers.Hedging.StartRead()
}

func (r *readRound) encodeRequest(*replicaCall) []byte {
	if r.encoded == nil {
		read := message.ReadRequest{Key: r.req.key.storageKey(), Digest: r.result.sentDigest(r.req), NoValue: r.req.options.NoValue}
		r.encoded = message.AppendEpochs(read.Encode(), r.req.placement.partition, r.epochs)
	}
	return r.encoded
}

func (r *readRound) handleResponse(call *replicaCall, raw []byte) error {
	d := r.dispatcher
	if call.Node == d.self {
		if r.readLocal == nil { // a bypassed copy did not supply the digest
			call.result = request.ResultSame
		}
		return nil
	}

	body, _, err := d.peers.ReceiveEpochs(r.ctx, raw)
	if err != nil {
		return err
	}
	resp, err := message.DecodeReadResponse(body)
	if err == nil && !r.req.options.NoValue {
		err = message.CheckHasValues(resp.Object)
	}
	if err != nil {
		return err
	}

	*r.objects.of(call) = resp.Object
	if resp.DigestMatches {
		call.result = request.ResultSame
	}
	if !call.resent {
		d.peers.Hedging.Observe(call.elapsed - d.peers.Distance(call.Node))
	}
	return nil
}

// objectFrom returns the object in a call's response. It is nil if the call has not succeeded, if the replica has
// confirmed our digest, or if it has no object.
func (res *readResult) objectFrom(call *replicaCall) *causal.Object {
	if call.State != quorum.OK || call.result == request.ResultSame {
		return nil
	}
	return *res.round.objects.of(call)
}

func (r *readRound) serveLocal(tag int) {
	if r.readLocal != nil {
		r.localErr = r.readLocal()
	}
	r.inbox.deliver(rpc.Reply{Tag: tag, Err: r.localErr})
}

// countLocalCopy records the local read as this node's response in the read quorum. If this node is a fallback, its
// local copy is a hint, which may lack writes that W primaries have acknowledged. Like any other hint, it then counts
// only in place of a primary that fails.
func (rp *readPath) countLocalCopy(r *readRound, err error) {
	if !r.req.placement.isReplica {
		r.localErr = err
		return
	}
	if len(r.calls) == 0 {
		r.addCall(r.placement.memberFor(rp.self), nil)
	}
	local := r.calls[0]
	if err != nil {
		local.State = quorum.Failed
		local.result = request.ResultRefused
		local.detail = err.Error()
		if r.ctx.Err() != nil {
			local.result = request.ResultTimeout
		}
		return
	}
	local.State = quorum.OK
	local.result = request.ResultSame
}

// sentDigest returns the digest to send to the other replicas, computing it on first use.
func (res *readResult) sentDigest(q *readRequest) causal.Digest {
	if !res.hasDigest {
		res.digest = q.digestOf(res.local)
		res.hasDigest = true
	}
	return res.digest
}

func (q *readRequest) digestOf(o *causal.Object) causal.Digest {
	return o.Digest(q.placement.state.Secret, q.key.bucket, q.key.key)
}

// cancelRound cancels the calls whose responses the read no longer needs.
func (res *readResult) cancelRound() {
	if res.round != nil {
		res.round.abort(context.Canceled)
	}
}

// mergeResponses merges the local object with every successful response. It ignores objects whose bucket generation
// (incarnation) is below the given one, because they belong to a dropped bucket of the same name.
func (res *readResult) mergeResponses(generation uint64) *causal.Object {
	joined := res.local
	for _, call := range res.calls {
		if object := res.objectFrom(call); object != nil && object.Generation >= generation {
			joined = causal.Join(joined, object)
		}
	}
	return joined
}

// minGeneration returns the lowest bucket generation that the read accepts, which filters out objects of a dropped
// bucket with the same name. A bucket's generation is the version of the cluster state that created it. If our cluster
// state does not list the bucket, only a generation newer than that state can be valid.
func (q *readRequest) minGeneration() uint64 {
	if q.bucket.Generation == 0 {
		return q.placement.state.Version + 1
	}
	return q.bucket.Generation
}

// fetchUnknownBucket handles a read that found an object in a bucket that its cluster state does not list, which means
// that a newer state exists. It fetches that state from a node that returned the object, and returns errStaleLayout so
// that the read is retried.
func (rp *readPath) fetchUnknownBucket(ctx context.Context, q *readRequest, res *readResult) error {
	listed := func() bool {
		_, is := rp.agent.ClusterState().Bucket(q.key.bucket)
		return is
	}
	if listed() {
		return errStaleLayout
	}
	for _, call := range res.calls {
		if res.objectFrom(call) == nil {
			continue
		}
		if err := rp.agent.Pull(ctx, call.Node); err != nil {
			rp.log.Warn("cannot fetch newer cluster state", attrKey(q.key), attrErr(err))
			continue
		}
		if listed() {
			return errStaleLayout
		}
	}
	return fmt.Errorf("%w: bucket %q was created in a newer cluster state, which this node cannot fetch now", request.ErrNotReady, q.key.bucket)
}

func (rp *readPath) summarizeResponses(q *readRequest, res *readResult) request.Answers {
	if res.isLocalQuorum {
		return rp.summarizeLocalQuorum(q)
	}

	responses := request.Answers{Need: q.params.quorum, Replicas: rp.locator.replicaResults(&q.placement, res.calls)}
	for _, call := range res.calls {
		if call.State == quorum.OK {
			responses.Got++
			responses.Primary += boolToInt(call.Role == request.Primary)
		}
	}
	return responses
}

// summarizeLocalQuorum reports this node, and each replica that granted it a read lease, as having the same object.
func (rp *readPath) summarizeLocalQuorum(q *readRequest) request.Answers {
	same := func(id ring.NodeID) request.ReplicaResult {
		return request.ReplicaResult{Node: id, Name: q.placement.state.NameOf(id), Role: request.Primary, Result: request.ResultSame}
	}
	n := q.params.quorum
	results := append(make([]request.ReplicaResult, 0, n), same(rp.self))
	for _, id := range q.grantors {
		results = append(results, same(id))
	}

	for _, down := range rp.locator.replicaResults(&q.placement, nil) {
		if down.Node != rp.self {
			results = append(results, down)
		}
	}
	return request.Answers{Need: n, Got: n, Primary: n, Replicas: results}
}

// notFoundError returns the error for a read that found no live value. If only fallbacks responded, the error also
// matches request.ErrNoReplica, because the primaries may have a value.
func notFoundError(key bucketKey, responses request.Answers) error {
	err := fmt.Errorf("%w: %q in bucket %q", request.ErrNotFound, key.key, key.bucket)
	if responses.Primary == 0 {
		err = fmt.Errorf("%w: %w", err, request.ErrNoReplica)
	}
	return err
}

// toValue converts an object to what a client sees: the live siblings, and the causal context of the whole object.
func (t *clusterClock) toValue(state *ring.State, bucket ring.Bucket, key bucketKey, o *causal.Object) (request.Value, error) {
	live := o.Live(t.Time())
	value := request.Value{Context: contextToken(state, bucket, key, o)}
	if len(live) == 0 {
		return value, nil
	}
	if bucket.Policy == ring.PolicyMerge {
		rendered, err := renderDocument(live)
		value.ETag = etagOf(live)
		value.Siblings = []request.Sibling{rendered}
		return value, err
	}

	value.Siblings = make([]request.Sibling, len(live))
	for i := range live {
		value.Siblings[i] = toSibling(&live[i])
	}
	value.ETag = value.Siblings[0].ID // the same as etagOf, without formatting the dot again
	if len(live) > 1 {
		value.ETag = etagOf(live)
	}
	return value, nil
}

// contextToken encodes an object's causal context as an authenticated token for clients. For a nil object the context
// is empty, so a put with that token is concurrent with every other write.
func contextToken(state *ring.State, bucket ring.Bucket, key bucketKey, o *causal.Object) request.Context {
	return request.Context(o.Seen().Token(state.Secret, key.bucket, bucket.Generation, key.key))
}

func toSibling(s *causal.Sibling) request.Sibling {
	sibling := request.Sibling{
		ID: s.Dot.ID(), Modified: s.Stamp.Time(), Size: s.Size, Data: s.Value, Expires: expiryTime(s.Expiry),
		ContentType: cmp.Or(strings.Trim(s.ContentType, " "), request.DefaultContentType), // as it would arrive in an HTTP header
	}
	if len(s.Meta) > 0 {
		sibling.Meta = make(map[string]string, len(s.Meta))
		for _, pair := range s.Meta {
			sibling.Meta[pair.Name] = pair.Value
		}
	}
	return sibling
}

// expiryTime converts an expiry in Unix milliseconds to a time. It returns the zero time for no expiry.
func expiryTime(expiry int64) time.Time {
	if expiry == 0 {
		return time.Time{}
	}
	return time.UnixMilli(expiry).UTC()
}

// etagOf returns the ETag of the live siblings: the dot of a single one, or a hash of the dots of several. It does not
// depend on the causal context, so replicas that return the same values return the same ETag.
func etagOf(live []causal.Sibling) string {
	switch len(live) {
	case 0:
		return ""
	case 1:
		return live[0].Dot.ID()
	}
	ids := make([]string, len(live))
	for i := range live {
		ids[i] = live[i].Dot.ID()
	}
	slices.Sort(ids)
	sum := sha256.Sum256([]byte(strings.Join(ids, ",")))
	return hex.EncodeToString(sum[:16])
}

// readQuorum returns a key's object, including tombstones, merged from a majority of its primaries.
func (rp *readPath) readQuorum(ctx context.Context, bucket, key string) (*causal.Object, error) {
	return rp.readObject(ctx, bucketKey{bucket, key}, request.ReadOptions{R: request.Quorum, Strict: request.On})
}

// readObject returns the merged object of a key, including its tombstones. It is for internal readers, and bypasses
// admission control and forwarding.
func (rp *readPath) readObject(ctx context.Context, key bucketKey, o request.ReadOptions) (*causal.Object, error) {
	q, err := rp.locator.newReadRequest(key, o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := rp.lifecycle.WithTimeout(ctx, q.params.timeout)
	defer cancel()
	res, err := readWithRetries(ctx, rp.locator, q, rp.coordinateRead)
	if err != nil {
		return nil, err
	}
	return res.object, nil
}
