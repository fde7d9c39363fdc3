package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file prepares a request for coordination: it validates the request, locates its key, and resolves its quorum,
// timeout, deadline and expiry. The logging and tracing of completed requests are at the end.

// Operation names, which appear in forwarded requests, operation IDs, errors and logs.
const (
	opGet    = "get"
	opPut    = "put"
	opDelete = "delete"
	opMerge  = "merge"
	opRenew  = "renew"
	opUpdate = "update"
)

// requestState is the state that reads, writes and scan pages have in common.
type requestState struct {
	key           bucketKey
	slot          *requestSlot // the admission slot; nil for an internal request that needs none
	forwarded     bool         // another node forwarded this request, and retries it if replicas are unavailable
	atCoordinator bool         // see AtCoordinator; set only for writes
	keyLocation
	staleRetries int // attempts that failed because the layout changed
	backoff      time.Duration
	quorumErr    error // the error of the last attempt that failed because nodes were unavailable
}

// keyLocation is everything about a request that depends on the cluster state. It is recomputed for each attempt.
type keyLocation struct {
	bucket    ring.Bucket
	placement placement
	params    requestParams
	// referenceHintsFor lists the primaries that are down and have no fallback. For each of them the coordinator stores
	// a reference hint: a hint that holds no data, but tells hinted handoff to send the coordinator's own copy of the
	// key.
	referenceHintsFor []ring.NodeID
	hintedFor         []ring.NodeID // if the coordinator is a fallback, the primaries that its hint is for
}

type bucketKey struct{ bucket, key string }

func (k bucketKey) storageKey() storage.Key { return storage.Key{Bucket: k.bucket, Key: k.key} }

func (k bucketKey) validate() error {
	if err := request.CheckBucket(k.bucket); err != nil {
		return err
	}
	return request.CheckKey(k.key)
}

// newWriteRequest validates a write and resolves its options. It auto-creates the bucket only after validation, so that
// an invalid request does not create one.
func (c *Coordinator) newWriteRequest(ctx context.Context, slot *requestSlot, op string, key bucketKey, value []byte, o request.WriteOptions) (*writeRequest, error) {
	if err := request.CheckWrite(o); err != nil {
		return nil, err
	}
	if err := key.validate(); err != nil {
		return nil, err
	}
	w := &writeRequest{
		requestState: requestState{key: key, slot: slot, atCoordinator: isAtCoordinator(ctx)},
		writeIntent:  writeIntent{op: op, options: o, value: value, isDelete: op == opDelete, isRepeatable: o.OpID != "" && op != opUpdate},
	}
	if w.isDelete && (o.TTL != 0 || !o.ExpiresAt.IsZero()) {
		return nil, fmt.Errorf("%w: a delete cannot have a TTL or expiry", request.ErrBadValue)
	}

	// Check the write against the bucket's settings and the cluster's.
	if err := c.locator.locateWrite(w); err != nil {
		return nil, err
	}
	if err := w.checkPolicy(); err != nil {
		return nil, err
	}
	if limit := MaxValue(w.placement.state.Settings); int64(len(value)) > limit && op != opUpdate { // a command is no value
		return nil, fmt.Errorf("%w: %d bytes; the limit is %d", request.ErrTooLarge, len(value), limit)
	}
	if len(value) > request.WarnValue {
		c.log.Warn("large value", attrKey(key), slog.Int("bytes", len(value)))
	}

	var err error
	if w.deadline, err = c.clusterTime.newDeadline(ctx, w.params.timeout); err != nil {
		return nil, err
	}
	if w.bucket.Generation == 0 {
		// The bucket is not in our cluster state. If the client's causal context shows that it exists, our state is
		// behind, and we must not auto-create it.
		if o.Context != "" && !w.contextPredatesBucket() {
			return nil, fmt.Errorf("%w: the causal context refers to bucket %q, which this node does not know yet", request.ErrNotReady, key.bucket)
		}
		if err := c.autoCreateBucket(ctx, w); err != nil {
			return nil, err
		}
	}

	// The expiry and the causal context depend on the bucket, which exists from here on.
	if !w.isDelete {
		if w.expiry, err = c.clusterTime.expiryOf(o, w.bucket); err != nil {
			return nil, err
		}
		if o.TTL == request.NoTTL && w.update != nil && w.update.Empty() {
			w.expiry = c.clusterTime.Time() + request.MaxTTL.Milliseconds() // in a JSON CRDT, expiry 0 would keep the old TTL
		}
	}
	if err := w.parseContext(); err != nil {
		return nil, err
	}
	w.assignOpID(c.rand)
	if w.bucket.Linearizable || w.bucket.Generation == 0 { // a delete may yet learn that its bucket is linearizable
		w.setStart(c.clusterTime.now())
		w.isRetry = w.isRetry || request.HasDerivedCondition(ctx)
	}
	return w, nil
}

// locateWrite computes a write's preference list, bucket and effective options from the current cluster state. It runs
// before every attempt.
func (loc *locator) locateWrite(w *writeRequest) (err error) {
	w.placement = loc.writePlacementFor(loc.agent.ClusterState(), w.key.storageKey().Position())
	if w.bucket, err = lookupBucket(w.placement.state, w.key.bucket, w.bucket.Generation); err != nil {
		return err
	}
	w.applyCoordinatorSetting()

	w.params, err = resolveWrite(w.bucket, w.placement.state.Settings, len(w.placement.replicas), len(w.value), w.options)

	// A bucket that sets a coordinator has a low W to keep plain writes local, which must not exempt conditions.
	if majority := len(w.placement.replicas)/2 + 1; w.bucket.Coordinator != "" && w.options.W == 0 && w.params.quorum < majority {
		inherited := w.params
		w.params.count = request.Quorum
		w.params.quorum = majority
		if !w.needsOneWinner() && (!w.params.strict || !w.needsVotes()) {
			w.params = inherited
		}
	}
	w.params.strict = w.params.strict || w.needsOneWinner()
	return err
}

// MaxValue returns the maximum size of a value under the given settings, in bytes.
func MaxValue(s ring.Settings) int64 {
	if s.MaxValueBytes > 0 {
		return s.MaxValueBytes
	}
	return request.MaxValue
}

// autoCreateBucket creates the bucket of a write on first use. Deletes and writes with If-Match cannot store anything
// in a new bucket, so they do not create one.
func (c *Coordinator) autoCreateBucket(ctx context.Context, w *writeRequest) error {
	switch {
	case w.isDelete:
		return nil
	case w.options.IfMatch != "":
		return c.probeUnknownBucket(ctx, w)
	case request.HungUp(ctx):
		return errClientDisconnected
	}

	// A write that is about to be rejected must not leave a bucket behind.
	expiry, err := c.clusterTime.expiryOf(w.options, w.bucket)
	if err == nil {
		err = c.clusterTime.checkNotExpired(expiry)
	}
	if err != nil {
		return err
	}

	// Creating a bucket takes consensus, which must not use up a timeout that the client did not choose.
	canExtend := w.slot != nil && w.slot.defaultTimeout
	if err := c.bucketCreator.create(ctx, w.key.bucket, w.params.timeout, canExtend); err != nil {
		return err
	}
	if canExtend {
		if w.deadline, err = c.clusterTime.newDeadline(ctx, w.params.timeout); err != nil {
			return err
		}
	}
	return c.locator.locateWrite(w)
}

// probeUnknownBucket handles a write with If-Match to a bucket that our cluster state does not list. It reads the key
// from its replicas to find out whether that state is merely stale, and returns nil only if this node has learned of
// the bucket as a result.
func (c *Coordinator) probeUnknownBucket(ctx context.Context, w *writeRequest) error {
	ctx, cancel := c.lifecycle.WithTimeout(ctx, w.params.timeout)
	defer cancel()

	options := request.ReadOptions{NoValue: true, Strict: request.SwitchOf(w.params.strict), Timeout: w.params.timeout, Trace: w.options.Trace}
	q := &readRequest{requestState: requestState{key: w.key}, options: options}
	if err := c.locator.locateRead(q); err != nil {
		return err
	}
	value, err := readWithRetries(ctx, &c.locator, q, c.routeRead)
	switch {
	case errors.Is(q.qualifyNotFound(value, err), request.ErrNoReplica):
		return noReplicaError(w.key, "a minority of the replicas")
	case errors.Is(err, request.ErrNotFound):
		return w.checkPreconditions(nil)
	case err != nil:
		return err
	}

	// The key has a value, so the bucket exists.
	if err := c.locator.locateWrite(w); err != nil || w.bucket.Generation != 0 {
		return err
	}
	return fmt.Errorf("%w: bucket %q was created in a newer cluster state, which this node has not received yet", request.ErrNotReady, w.key.bucket)
}

// parseContext decodes the client's causal context into w.clientContext, or enforces the bucket's RequireContext if
// there is none.
func (w *writeRequest) parseContext() error {
	if w.options.Context == "" {
		if w.bucket.RequireContext && w.op == opPut && w.options.IfNoneMatch != "*" {
			return fmt.Errorf("%w: %s requires a causal context from a read with every put, or If-None-Match: * for a new key",
				request.ErrContextRequired, admin.DescribeBucket(w.bucket))
		}
		return nil
	}

	seen, err := w.parseToken(w.bucket.Generation)
	switch {
	case err == nil:
	case w.contextPredatesBucket(): // replace the token with an empty context that the key's coordinator accepts for the new bucket
		w.options.Context = contextToken(w.placement.state, w.bucket, w.key, nil)
	default:
		return fmt.Errorf("%w: %w", request.ErrBadContext, err)
	}

	if !w.isDelete || seen.Context.Len() > 0 { // a delete with an empty causal context is handled like one without; see readBeforeWrite
		w.clientContext = &seen
	}
	return nil
}

// parseToken decodes and authenticates the client's causal context token. The token is valid only for one generation of
// the bucket, which changes if the bucket is dropped and recreated.
func (w *writeRequest) parseToken(generation uint64) (causal.Seen, error) {
	return causal.ParseToken(string(w.options.Context), w.placement.state.Secret, w.key.bucket, generation, w.key.key)
}

// contextPredatesBucket reports whether the write's context comes from a read before the bucket was created, and is
// therefore empty.
func (w *writeRequest) contextPredatesBucket() bool {
	_, err := w.parseToken(0)
	return err == nil
}

// assignOpID sets the operation ID that makes retries idempotent, generating one if the client sent none, and sorts the
// metadata. The stored ID is a hash that includes the operation and the value, so a client that reuses an ID for a
// different write gets a separate operation.
func (w *writeRequest) assignOpID(rand func() uint64) {
	w.clientOpID = w.options.OpID
	if w.clientOpID == "" {
		var text [32]byte
		w.clientOpID = string(appendHex64(appendHex64(text[:0], rand()), rand()))
	}
	w.opID = causal.NewOpID(string(w.placement.state.Secret), w.clientOpID, w.op, w.value)
	w.meta = sortedMeta(w.options.Meta)
}

func sortedMeta(meta map[string]string) (pairs []causal.Pair) {
	for name, value := range meta {
		pairs = append(pairs, causal.Pair{Name: name, Value: value})
	}
	slices.SortFunc(pairs, func(a, b causal.Pair) int { return strings.Compare(a.Name, b.Name) })
	return pairs
}

// appendHex64 appends n as 16 hexadecimal digits.
func appendHex64(dst []byte, n uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], n)
	return hex.AppendEncode(dst, raw[:])
}

// newReadRequest validates a get and resolves its options. A read never creates a bucket; in one that does not exist
// yet, it finds nothing.
func (loc *locator) newReadRequest(key bucketKey, o request.ReadOptions) (*readRequest, error) {
	if err := key.validate(); err != nil {
		return nil, err
	}
	q := &readRequest{requestState: requestState{key: key}, options: o}
	return q, loc.locateRead(q)
}

// newReadForWrite returns a read of w's key that runs as part of the write w and shares its admission slot.
func (loc *locator) newReadForWrite(w *writeRequest, o request.ReadOptions) (*readRequest, error) {
	o.Strict = request.SwitchOf(w.params.strict)
	o.Trace = w.options.Trace
	q := &readRequest{requestState: requestState{key: w.key, slot: w.slot, keyLocation: keyLocation{bucket: w.bucket}, staleRetries: w.staleRetries}, options: o}
	return q, loc.locateRead(q)
}

// locateRead computes a read's preference list, bucket and effective options from the current cluster state. It runs
// before every attempt.
func (loc *locator) locateRead(q *readRequest) (err error) {
	q.placement = loc.placementFor(loc.agent.ClusterState(), q.key.storageKey().Position())
	if q.bucket, err = lookupBucket(q.placement.state, q.key.bucket, q.bucket.Generation); err != nil && !q.isBucketProbe {
		return err
	}

	q.params, err = resolveRead(q.bucket, q.placement.state.Settings, len(q.placement.replicas), q.options)
	if q.bucket.Generation == 0 { // see qualifyNotFound
		q.params.quorum = max(q.params.quorum, min(len(q.placement.up), len(q.placement.replicas)/2+1))
	}
	return err
}

// lookupBucket finds a bucket in the cluster state. A bucket's generation distinguishes it from dropped buckets of the
// same name. If the given generation is not 0 and differs from the bucket's, the bucket was dropped after the request
// began, which is an error. A bucket that has yet to be auto-created is returned with generation 0.
func lookupBucket(state *ring.State, name string, generation uint64) (ring.Bucket, error) {
	b, _ := state.Bucket(name)
	switch {
	case generation != 0 && b.Generation != generation:
		return ring.Bucket{}, fmt.Errorf("%w: bucket %q was dropped", request.ErrNoBucket, name)
	case b.Generation == 0 && !state.Settings.AutoBuckets:
		return ring.Bucket{}, admin.NoBucketError(name)
	}
	return b, nil
}

// requestParams are the effective options of a request. An option that the request does not set comes from the bucket,
// or else from the cluster settings.
type requestParams struct {
	count     request.Count // R or W as configured, which may be quorum or all
	quorum    int           // count, resolved for the replica set that serves the key
	strict    bool
	skipFsync bool
	timeout   time.Duration
}

func resolveRead(b ring.Bucket, s ring.Settings, replicas int, o request.ReadOptions) (requestParams, error) {
	params := requestParams{strict: o.Strict.Or(b.Strict || s.Strict)}
	if b.Linearizable { // the cluster's default quorum does not apply
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.R, request.Count(b.R)), replicas, requestTimeout(o.Timeout, 0, s))
	}
	return params.withQuorum(cmp.Or(o.R, request.Count(b.R), request.Count(s.R)), replicas, requestTimeout(o.Timeout, 0, s))
}

func resolveWrite(b ring.Bucket, s ring.Settings, replicas, size int, o request.WriteOptions) (requestParams, error) {
	params := requestParams{strict: o.Strict.Or(b.Strict || s.Strict), skipFsync: o.Unsynced.Or(b.Unsynced || s.Unsynced)}
	if b.Linearizable { // the cluster's defaults for the quorum and for fsync do not apply
		params.skipFsync = o.Unsynced.Or(false)
		return params.withLinearizableQuorum(b.Name, cmp.Or(o.W, request.Count(b.W)), replicas, requestTimeout(o.Timeout, size, s))
	}
	return params.withQuorum(cmp.Or(o.W, request.Count(b.W), request.Count(s.W)), replicas, requestTimeout(o.Timeout, size, s))
}

// requestTimeout returns the requested timeout, or else the cluster's default, extended for a large value.
func requestTimeout(requested time.Duration, size int, s ring.Settings) time.Duration {
	if requested != 0 {
		return requested
	}
	timeout := cmp.Or(time.Duration(s.TimeoutMillis)*time.Millisecond, request.DefaultTimeout)
	if size > request.WarnValue {
		timeout += request.Allowance(size)
	}
	return min(timeout, request.MaxTimeout)
}

// withQuorum validates the quorum and the timeout, and returns params with both set.
func (params requestParams) withQuorum(count request.Count, replicas int, timeout time.Duration) (requestParams, error) {
	need, err := count.Resolve(replicas)
	if err != nil {
		return requestParams{}, err
	}

	params.count = count
	params.quorum = need
	params.timeout = timeout
	return params, checkTimeout(timeout)
}

// quorumOf returns the quorum in a replica set of another size, which a rebalance has if it changes the effective
// replica count. A number that exceeds the size means the whole set.
func (params requestParams) quorumOf(replicas int) int {
	need, err := params.count.Resolve(replicas)
	if err != nil {
		return replicas
	}
	return need
}

func checkTimeout(timeout time.Duration) error {
	if timeout < time.Millisecond || timeout > request.MaxTimeout {
		return fmt.Errorf("%w: timeout %v; want 1ms to %v", request.ErrBadParam, timeout, request.MaxTimeout)
	}
	return nil
}

// replicaTimeout returns how long to wait for an unresponsive node after sending it the given number of bytes, before
// trying another. It is at most a third of the request's timeout, which leaves time for two more nodes. It assumes a
// local link; round.addCall adds what each node's measured round trip requires.
func (params requestParams) replicaTimeout(bytes int) time.Duration {
	return min(fullReplicaTimeout(bytes), params.timeout/3)
}

// fullReplicaTimeout returns how long a replica may take to respond to a message of the given size before it counts as
// unresponsive. Unlike replicaTimeout, it is not capped by the request's own timeout.
func fullReplicaTimeout(bytes int) time.Duration {
	return health.MinTimeout + transferTime(bytes)
}

func transferTime(bytes int) time.Duration {
	return time.Duration(bytes) * time.Second / minTransferRate
}

// minTransferRate is the bandwidth, in bytes per second, that is assumed when extending the per-replica timeout for a
// large message. It is about one replica's share of a 1 Gbit/s link (120 MiB/s) that carries all copies of a put, and
// adds 320 ms for a 16 MiB value. A lower rate would have little effect, because replicaTimeout is capped at a third of
// the request's timeout.
const minTransferRate = 50 << 20

// errClientDisconnected aborts a write whose client has gone, and may since have written a newer value through another
// node. A half-closed connection looks the same to the server, so the message explains the cause to a client that is
// still reading.
var errClientDisconnected = fmt.Errorf("%w: the client closed or half-closed its connection before the write was applied; keep it open until the response arrives", context.Canceled)

// notWrittenError marks the error of an attempt that stored nothing. If an earlier attempt may have stored the write,
// an ambiguousError wraps it.
type notWrittenError struct{ error }

func (e notWrittenError) Unwrap() error { return e.error }

// WriteOutcome reports that nothing was written. The wrapped timeout or cancellation alone would imply an unknown
// outcome.
func (notWrittenError) WriteOutcome() request.Outcome { return request.None }

var errDeadlinePassed error = notWrittenError{fmt.Errorf("%w: deadline exceeded before the write was applied", request.ErrTimeout)}

// logSlow logs a request that reached slowRequestThreshold, with the latency of each replica.
func (c *Coordinator) logSlow(op string, key bucketKey, trace string, elapsed time.Duration, results []request.ReplicaResult, err error) {
	if elapsed < slowRequestThreshold {
		return
	}
	c.Counters.Slow.Add(1)
	c.slowLog.record(elapsed, func() []any { return slowAttributes(op, key, trace, elapsed, results, err) })
	c.traceSlow(op, key, trace, elapsed, results, err)
}

func slowAttributes(op string, key bucketKey, trace string, elapsed time.Duration, results []request.ReplicaResult, err error) []any {
	attrs := []any{slog.String("verb", op), attrKey(key), slog.Duration("took", elapsed)}
	if trace != "" {
		attrs = append(attrs, slog.String("traceparent", trace))
	}
	if err != nil {
		attrs = append(attrs, attrErr(err))
	}
	for _, r := range results {
		attrs = append(attrs, slog.Group(r.Name, slog.String("result", string(r.Result)), slog.Duration("took", r.Elapsed)))
	}
	return attrs
}

// traceSlow reconstructs a trace for a slow request that was not sampled. The per-replica results do not record when
// each RPC started, so traceSlow assumes that all RPCs started together and that the request ended with the slowest
// one.
func (c *Coordinator) traceSlow(op string, key bucketKey, traceparent string, elapsed time.Duration, results []request.ReplicaResult, err error) {
	tracer := c.dispatcher.tracer
	if tracer == nil || tracer.Wants(traceparent) {
		return
	}

	if quorumErr, is := errors.AsType[*request.QuorumError](err); is {
		results = quorumErr.Replicas
	}
	var longest time.Duration
	for i := range results {
		longest = max(longest, results[i].Elapsed)
	}

	spanID := trace.Sampled(traceparent)
	ended := c.clock.Now()
	tracer.Record("", spanID, requestSpan(op, key, ended.Add(-elapsed), ended, err))
	for i := range results {
		tracer.Record(spanID, "", replicaSpan(&results[i], ended.Add(-longest)))
	}
}

// traceForwarded reports the span of a request that was forwarded to this node.
func (c *Coordinator) traceForwarded(parent string, header *message.Forward, started time.Time, err error) {
	if tracer := c.dispatcher.tracer; tracer.Wants(parent) {
		tracer.Record(parent, header.Trace, requestSpan(header.Op, bucketKey{header.Bucket, string(header.Key)}, started, c.clock.Now(), err))
	}
}

// traceDiskWrite reports the span of the local commit once that has completed.
func (wp *writePath) traceDiskWrite(parent string, local *localWrite, started time.Time) {
	if local.commit != nil {
		// The commit's error can be ignored here, because the write that waits for the same commit reports it.
		wp.lifecycle.Go(func() { _ = wp.replica.WaitDurableTraced(wp.lifecycle.Context(), parent, started, local.commit) })
	}
}

// requestSpan returns the span of a request on this node.
func requestSpan(op string, key bucketKey, started, ended time.Time, err error) trace.Span {
	s := trace.Span{Name: op, Kind: trace.Server, Start: started, End: ended, Facts: []slog.Attr{attrKey(key)}}
	if err != nil {
		s.Err = err.Error()
	}
	return s
}

func attrKey(k bucketKey) slog.Attr {
	return slog.Group("key", slog.String("bucket", k.bucket), slog.String("name", k.key))
}
func attrErr(err error) slog.Attr { return slog.String("error", err.Error()) }
