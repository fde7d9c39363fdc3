package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/clock"
)

// This file implements the three waits that can precede a request: for an admission slot (Gate), for the node to finish
// starting (startupWait), and for the request's bucket to be auto-created on first use (bucketCreator).

// Gate is the node's admission control. It queues or rejects requests under overload, and reports whether the node is
// ready to serve.
type Gate struct {
	name      string // this node's name
	self      ring.NodeID
	store     *storage.Store
	agent     *consensus.Agent
	forming   func() string // returns why the node has no cluster state yet, or ""
	clock     clock.Clock
	lifecycle *background.Lifecycle
	governor  *background.Governor // throttles background work based on request latency
	startup   *startupWait
	bulk      *bulkPacer
	overloads *atomic.Int64 // counts requests rejected with ErrOverload
	traffic   background.Traffic

	clients *admission.Admission // requests received from clients
	// forwarded is a separate queue, so that forwarded requests never wait behind client requests that are
	// themselves waiting for another node.
	forwarded   *admission.Admission
	longRunning *admission.Admission // scans and administrative requests, which are few but slow

	leaving    atomic.Bool           // shutdown has begun: readiness checks fail, but requests are still served
	draining   atomic.Bool           // new requests are rejected
	shutReason atomic.Pointer[error] // the reason passed to Shut, or nil
}

func newGate(o *Options, l *background.Lifecycle, g *background.Governor, s *startupWait, overloads *atomic.Int64) *Gate {
	admit := func() *admission.Admission {
		return admission.New(admission.Options{Clock: o.Clock, Most: o.MaxInFlight})
	}
	return &Gate{
		name: o.Name, self: o.Store.NodeID(), store: o.Store, agent: o.Agent, forming: o.Forming, clock: o.Clock,
		lifecycle: l, governor: g, startup: s, overloads: overloads, clients: admit(), forwarded: admit(), longRunning: admit(),
		bulk: newBulkPacer(o, g, s.peers, l),
	}
}

// admit waits for a slot in the given admission queue, and deducts the time spent waiting from *timeout. For a write,
// size is the length of the value in bytes. The caller must release the slot, and closing the node blocks until it has.
func (d *Gate) admit(ctx context.Context, queue *admission.Admission, bucket string, timeout *time.Duration, size int) (*requestSlot, error) {
	var s ring.Settings
	if state := d.agent.ClusterState(); state != nil {
		s = state.Settings
	}
	total, isDefault := requestTimeout(*timeout, size, s), *timeout == 0
	if err := checkTimeout(total); err != nil {
		return nil, err
	}
	isBulk := queue == d.clients && request.IsBulk(ctx)
	if isBulk { // this wait does not count against the timeout
		if err := d.bulk.waitForRequest(ctx, size); err != nil {
			return nil, err
		}
	}
	permit, err := d.acquireSlot(ctx, queue, bucket, total)
	if err != nil {
		if queue == d.clients {
			d.traffic.Observe(0, err)
		}
		return nil, err
	}
	if permit.Waited > 0 {
		*timeout = max(total-permit.Waited, time.Millisecond)
	}
	if !d.lifecycle.Enter() {
		permit.Release()
		return nil, request.ErrClosed
	}
	return &requestSlot{permit: permit, lifecycle: d.lifecycle, defaultTimeout: isDefault, isBulk: isBulk}, nil
}

// acquireSlot waits for a slot in the bucket's queue; requests without a bucket use "". The name is validated first,
// because otherwise a client could create queues under arbitrary names and take capacity from real buckets.
func (d *Gate) acquireSlot(ctx context.Context, queue *admission.Admission, bucket string, timeout time.Duration) (*admission.Slot, error) {
	if err := d.checkServing(); err != nil {
		return nil, err
	}
	if bucket != "" {
		if err := request.CheckBucket(bucket); err != nil {
			return nil, err
		}
	}
	permit, err := queue.Enter(ctx, bucket, timeout)
	if errors.Is(err, admission.ErrOverload) {
		d.overloads.Add(1)
		return nil, fmt.Errorf("%w: %w", request.ErrOverload, err)
	}
	return permit, err
}

// checkServing returns an error if the node must reject all requests.
func (d *Gate) checkServing() error {
	shut := d.shutReason.Load()
	switch {
	case d.lifecycle.Context().Err() != nil:
		return fmt.Errorf("%w: %w", request.ErrNotReady, request.ErrClosed)
	case shut != nil:
		return fmt.Errorf("%w: %w", request.ErrNotReady, *shut)
	case d.draining.Load():
		return fmt.Errorf("%w: shutting down", request.ErrNotReady)
	case d.agent.ClusterState() == nil:
		return fmt.Errorf("%w: %s", request.ErrNotReady, cmp.Or(d.forming(), "waiting for the cluster state"))
	}
	if err := d.store.Fault.Err(); err != nil {
		return fmt.Errorf("%w: %w", request.ErrStoreFailed, err)
	}
	return nil
}

// requestSlot is the admission slot of a request in flight.
type requestSlot struct {
	permit         *admission.Slot
	lifecycle      *background.Lifecycle
	defaultTimeout bool // the client did not set a timeout
	isBulk         bool // the request is throttled by the latency of other requests, so its own must not count
}

// yieldSlot lets another request use the admission slot while this one is blocked only on unresponsive or distant
// nodes. It does nothing on a nil slot.
func (a *requestSlot) yieldSlot() {
	if a != nil {
		a.permit.Yield()
	}
}

func (a *requestSlot) release() {
	a.lifecycle.Done()
	a.permit.Release()
}

// recordLatency returns the latency of a request. If the request was served, it also reports the latency to the
// governor that throttles background work, and to admission control unless the request gave up its slot: the time spent
// waiting for distant or unresponsive nodes says nothing about this node's load.
func (d *Gate) recordLatency(slot *requestSlot, op background.Op, started time.Time, err error) time.Duration {
	now := d.clock.Now()
	elapsed := now.Sub(started)
	d.traffic.Observe(slot.permit.Waited+elapsed, err)
	if err != nil && (!errors.Is(err, request.ErrNotFound) || errors.Is(err, request.ErrPrecondition)) {
		return elapsed
	}
	if !slot.isBulk {
		d.governor.Observe(op, now, elapsed)
	}
	if !slot.permit.HasYielded() {
		d.clients.Observe(op == background.Write, now, elapsed)
	}
	return elapsed
}

// Begin admits a long-running request. The caller must call end when it has completed.
func (d *Gate) Begin(ctx context.Context) (end func(), err error) {
	slot, err := d.admit(ctx, d.longRunning, "", new(time.Duration), 0)
	if err != nil {
		return nil, err
	}
	return slot.release, nil
}

// Admission returns the admission control statistics for client requests.
func (d *Gate) Admission() admission.Stats { return d.clients.Stats() }

// Ready returns nil if clients should send requests to this node, and otherwise the reason why not.
func (d *Gate) Ready() error {
	if err := d.checkServing(); err != nil {
		return err
	}
	if d.leaving.Load() {
		return fmt.Errorf("%w: shutting down", request.ErrNotReady)
	}
	state := d.agent.ClusterState()
	if err := d.checkMembership(state); err != nil {
		return err
	}
	return d.startup.checkDone(state)
}

// checkMembership returns an error, with the remedy, if this node is not a member of the cluster. A non-member still
// forwards requests to members.
func (d *Gate) checkMembership(state *ring.State) error {
	if _, member := state.Member(d.self); member {
		return nil
	}
	if slices.Contains(state.Left, d.self) {
		return fmt.Errorf("%w: %w", request.ErrNotReady, request.ErrLeft)
	}
	if i := slices.IndexFunc(state.Members, func(m ring.Member) bool { return d.name != "" && m.Name == d.name }); i >= 0 {
		return fmt.Errorf("%w: another member is named %s. If this is the same node after it lost its disk: "+
			"henge layout stage replace %s %s --expel && henge layout apply", request.ErrNotReady, d.name, state.Members[i].ID, d.self)
	}
	return fmt.Errorf("%w: this node is not a member of the cluster yet: henge layout stage add %s && henge layout apply", request.ErrNotReady, cmp.Or(d.name, d.self.String()))
}

// Started returns a channel that is closed when the node has finished starting: it can reach a quorum for each of its
// partitions, or has waited 10 seconds for that.
func (d *Gate) Started() <-chan struct{} { return d.startup.done.Done() }

// Shut rejects new requests with the given reason until Reopen is called.
func (d *Gate) Shut(reason error) { d.shutReason.Store(&reason) }

// Reopen undoes Shut.
func (d *Gate) Reopen() { d.shutReason.Store(nil) }

// Leave makes Ready report that the node is shutting down. Requests are still served, so that clients have time to
// switch to another node.
func (d *Gate) Leave() { d.leaving.Store(true) }

// Leaving reports whether Leave was called.
func (d *Gate) Leaving() bool { return d.leaving.Load() }

// Drain rejects new requests with request.ErrNotReady, and waits until those in flight have completed or ctx is done.
func (d *Gate) Drain(ctx context.Context) error {
	d.draining.Store(true)
	for _, a := range []*admission.Admission{d.clients, d.forwarded, d.longRunning} {
		if err := a.Idle(ctx); err != nil {
			return fmt.Errorf("drain: %w", err)
		}
	}
	return nil
}

const (
	// startupTimeout limits how long a starting node waits to reach its peers before it reports ready. Nodes that start
	// together need only a moment, and a node that starts alone, for example after a power failure, must eventually
	// serve.
	startupTimeout = 10 * time.Second
	// startupProbeInterval is how often a starting node probes a replica that has not responded yet.
	startupProbeInterval = 50 * time.Millisecond
	// maxStartupProbes limits the replicas that a starting node probes at once. Each probe needs a TLS handshake, and
	// when a large cluster starts with all of them at once, they time out and are repeated without end. A probe counts
	// for at most startupSlotTimeout, so that dead replicas do not hold up the others for long.
	maxStartupProbes   = 4
	startupSlotTimeout = 500 * time.Millisecond
)

// startupWait keeps a newly started node from reporting ready until it can reach a quorum for each partition that it
// serves, because requests would fail before that. The wait happens only once: a node that later loses its peers stays
// ready.
type startupWait struct {
	self      ring.NodeID
	agent     *consensus.Agent
	peers     *peers.Peers
	clock     clock.Clock
	lifecycle *background.Lifecycle
	done      context.Context // canceled when the node has finished starting
	finish    func()
	slots     chan struct{} // semaphore of size maxStartupProbes

	mu        sync.Mutex // guards the fields below
	timer     clock.Timer
	probeErrs map[ring.NodeID]string // the last probe error of each replica, or "" once it has responded
}

func newStartupWait(o *Options, p *peers.Peers, l *background.Lifecycle) *startupWait {
	done, finish := context.WithCancel(context.Background())
	return &startupWait{
		self: o.Store.NodeID(), agent: o.Agent, peers: p, clock: o.Clock, lifecycle: l,
		done: done, finish: finish, slots: make(chan struct{}, maxStartupProbes), probeErrs: make(map[ring.NodeID]string),
	}
}

// startProbes begins to check, during node startup, whether the replicas that share a partition with this node are
// reachable. The local store must have installed the given cluster state.
func (s *startupWait) startProbes(state *ring.State) {
	if s.done.Err() != nil {
		return
	}
	s.mu.Lock()
	if s.timer == nil {
		s.timer = s.clock.AfterFunc(startupTimeout, s.finish)
	}
	for i := range state.Layout {
		p := ring.Partition(i)
		for _, id := range replicasIfServing(state, p, s.self) {
			if _, probed := s.probeErrs[id]; id == s.self || probed || !s.lifecycle.Enter() {
				continue
			}
			s.probeErrs[id] = "no response yet"
			s.clock.AfterFunc(0, func() {
				defer s.lifecycle.Done()
				s.probeUntilReady(id, p)
			})
		}
	}
	s.mu.Unlock()
	s.finishIfReady(state)
}

// probeUntilReady probes a replica until it responds or this node has finished starting.
func (s *startupWait) probeUntilReady(id ring.NodeID, p ring.Partition) {
	s.slots <- struct{}{} // holders release it promptly, even at shutdown
	release := sync.OnceFunc(func() { <-s.slots })
	defer release()
	defer s.clock.AfterFunc(startupSlotTimeout, release).Stop()
	for s.done.Err() == nil {
		reason := ""
		if err := s.probeReplica(id, p); err != nil {
			reason = err.Error()
		}
		s.mu.Lock()
		s.probeErrs[id] = reason
		s.mu.Unlock()
		if reason == "" {
			s.finishIfReady(s.agent.ClusterState())
			return
		}
		if clock.Sleep(s.lifecycle.Context(), s.clock, startupProbeInterval) != nil {
			return
		}
	}
}

// probeReplica requests the root of a replica's Merkle tree, which succeeds only once that replica has installed the
// cluster state and serves the partition. It opens the connection that client requests will use.
func (s *startupWait) probeReplica(id ring.NodeID, p ring.Partition) error {
	ctx, cancel := clock.WithTimeout(s.lifecycle.Context(), s.clock, health.ProbeTimeout)
	defer cancel()
	_, err := s.peers.CallWithEpochs(ctx, id, p, rpc.Call{Method: message.MethodAntiEntropy, Class: rpc.Small, Body: antientropy.RootRequest(p)})
	return err
}

// finishIfReady ends the startup wait if a majority of the replicas of each of this node's partitions has responded.
func (s *startupWait) finishIfReady(state *ring.State) {
	if len(s.missingReplicas(state)) > 0 {
		return
	}
	s.finish()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
}

// missingReplicas returns the unreachable replicas of the partitions that have no quorum yet.
func (s *startupWait) missingReplicas(state *ring.State) (missing []ring.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	absent := func(id ring.NodeID) bool {
		reason, probed := s.probeErrs[id]
		return id != s.self && (!probed || reason != "")
	}
	for i := range state.Layout {
		set := replicasIfServing(state, ring.Partition(i), s.self)
		unreachable := slices.DeleteFunc(slices.Clone(set), func(id ring.NodeID) bool { return !absent(id) })
		if len(set)-len(unreachable) < state.MajorityOf(set) {
			missing = append(missing, unreachable...)
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// replicasIfServing returns the replicas that serve a partition's reads, or nil if self is not one of them.
func replicasIfServing(state *ring.State, p ring.Partition, self ring.NodeID) []ring.NodeID {
	if replicas := state.Primaries(p); slices.Contains(replicas, self) {
		return replicas
	}
	return nil
}

// checkDone returns nil once the node has finished starting. Until then, it returns an error that names the replicas
// that the node has not reached yet.
func (s *startupWait) checkDone(state *ring.State) error {
	if s.done.Err() != nil {
		return nil
	}
	var waits []string
	missing := s.missingReplicas(state)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range missing {
		waits = append(waits, fmt.Sprintf("%s (%s)", state.NameOf(id), s.probeErrs[id]))
	}
	if len(waits) == 0 {
		return fmt.Errorf("%w: the cluster state is not installed yet", request.ErrNotReady)
	}
	return fmt.Errorf("%w: node has just started and cannot reach a quorum for some partitions; waiting up to %s for %s",
		request.ErrNotReady, startupTimeout, strings.Join(waits, ", "))
}

// bucketCreator auto-creates buckets on first use. It runs one consensus proposal at a time, for all pending buckets
// together, because proposals from different nodes compete and one per bucket would keep preempting the others.
type bucketCreator struct {
	agent     *consensus.Agent
	lifecycle *background.Lifecycle
	clock     clock.Clock

	mu        sync.Mutex
	pending   map[string]*pendingBucket
	remote    map[string]bool // buckets that other nodes are waiting to create
	proposing bool
	delegated bool // another node relies on this one to propose the buckets in remote
}

// pendingBucket is a bucket that is being auto-created while requests wait for it. err is valid once done is closed.
type pendingBucket struct {
	done chan struct{}
	err  error
}

// bucketProposalTimeout limits one Paxos proposal to auto-create buckets. The proposal serves many requests, so it
// cannot use the timeout of any one.
const bucketProposalTimeout = request.DefaultTimeout

// slowProposalTimeout replaces bucketProposalTimeout while the voters are known to be alive, so that a slow decision is
// not abandoned and started again. It is below maxBucketWait, so that a request that fails can report the cause.
const slowProposalTimeout = 4 * time.Second

// maxBucketWait is how long a request without an explicit timeout may wait for its bucket to be auto-created. It
// exceeds the default timeout because consensus can take more than a second on busy machines, and a client that timed
// out would only retry and wait again.
const maxBucketWait = 5 * time.Second

// create auto-creates the named bucket through Paxos and waits until the cluster state lists it, proposing again if a
// proposal times out. If canExtend is set, the wait may exceed the given timeout, up to maxBucketWait, as long as
// consensus can make progress: a quorum of voters is alive or responds, or the cluster state has changed.
func (b *bucketCreator) create(ctx context.Context, name string, timeout time.Duration, canExtend bool) error {
	started, maxWait, before := b.clock.Now(), timeout, b.agent.ClusterState()
	if canExtend {
		maxWait = max(timeout, maxBucketWait)
	}
	ctx, cancel := b.lifecycle.WithTimeout(ctx, maxWait)
	defer cancel()
	var err error // the last proposal's error, which is more informative than the request's timeout
	for {
		bucket := b.enqueue(name)
		select {
		case <-bucket.done:
			err = bucket.err
		case <-ctx.Done():
			err = cmp.Or(err, b.lifecycle.ContextErr(ctx))
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) &&
			(b.clock.Now().Sub(started) < timeout || hadVoterQuorum(err) || b.agent.ClusterState() != before || b.agent.ExpectsDecision()):
		default:
			return fmt.Errorf("%w: cannot create bucket %q now: %w", request.ErrNotReady, name, err)
		}
	}
}

// hadVoterQuorum reports whether a quorum of voters responded to the proposal that failed with err.
func hadVoterQuorum(err error) bool {
	undecided, is := errors.AsType[*consensus.UndecidedError](err)
	return is && undecided.Responded >= undecided.Majority()
}

// enqueue adds a bucket to those waiting to be auto-created, and starts proposeLoop if it is not running. The Paxos
// proposal continues even if the client gives up, so that the bucket exists when the client retries.
func (b *bucketCreator) enqueue(name string) *pendingBucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending == nil {
		b.pending = make(map[string]*pendingBucket)
	}
	bucket := b.pending[name]
	if bucket == nil {
		bucket = &pendingBucket{done: make(chan struct{})}
		b.pending[name] = bucket
	}
	b.startLocked()
	return bucket
}

func (b *bucketCreator) startLocked() {
	if !b.proposing {
		b.proposing = true
		b.lifecycle.Go(b.proposeLoop)
	}
}

// proposeLoop proposes new cluster states until no bucket is waiting to be auto-created.
func (b *bucketCreator) proposeLoop() {
	for again := true; again; {
		err := b.proposeOnce()
		again = b.finishProposal(b.agent.ClusterState(), err)
	}
}

// proposeOnce waits for one decision, proposed by a voter on this node's behalf or else by this node.
func (b *bucketCreator) proposeOnce() error {
	timeout, canWait := bucketProposalTimeout, b.agent.ExpectsDecision()
	if canWait {
		timeout = slowProposalTimeout
	}
	ctx, cancel := clock.WithTimeout(b.lifecycle.Context(), b.clock, timeout)
	defer cancel()
	b.mu.Lock()
	delegated := b.delegated
	b.mu.Unlock()
	if state := b.agent.ClusterState(); canWait && !delegated {
		// Try the edit here first, because the voter would not report why it is invalid.
		if next, err := b.addPending(state); next == nil || b.agent.DelegateBuckets(ctx, state) {
			return err
		}
	}
	_, err := b.agent.Propose(ctx, b.addPending)
	return err
}

// addPending returns the given cluster state plus every bucket that is waiting to be auto-created. If the result would
// be too large, it adds only one bucket, so that successive Paxos proposals create as many as fit.
func (b *bucketCreator) addPending(state *ring.State) (*ring.State, error) {
	b.mu.Lock()
	names := slices.Concat(slices.Sorted(maps.Keys(b.pending)), slices.Sorted(maps.Keys(b.remote)))
	b.mu.Unlock()
	slices.Sort(names)
	names = slices.Compact(names)
	var missing []ring.Bucket
	for _, name := range names {
		if _, exists := state.Bucket(name); !exists {
			missing = append(missing, ring.Bucket{Name: name, Policy: ring.PolicySiblings})
		}
	}
	if len(missing) == 0 {
		return nil, nil
	}
	next, err := state.WithBuckets(missing...)
	if err != nil && len(missing) > 1 {
		return state.WithBuckets(missing[0])
	}
	return next, err
}

// maxPendingNames limits the list of buckets awaiting auto-creation that nodes piggyback on Paxos messages. It applies
// both to the names that a node sends and to the names that it keeps from its peers.
const maxPendingNames = 256

// Pending returns the buckets that this node is waiting to auto-create. They are piggybacked on Paxos messages, so that
// whichever proposer wins creates them.
func (b *bucketCreator) Pending() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	names := slices.Sorted(maps.Keys(b.pending))
	return names[:min(len(names), maxPendingNames)]
}

// AddRemote records buckets that another node is waiting to auto-create, for inclusion in this node's next Paxos
// proposal.
func (b *bucketCreator) AddRemote(names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.proposing { // otherwise this node has no Paxos proposal that could preempt the other node's
		b.addRemoteLocked(names)
	}
}

// CreateRemote starts to create the buckets that another node has delegated to this one.
func (b *bucketCreator) CreateRemote(names []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delegated = true
	b.addRemoteLocked(names)
	b.startLocked()
}

func (b *bucketCreator) addRemoteLocked(names []string) {
	if b.remote == nil {
		b.remote = make(map[string]bool)
	}
	for _, name := range names {
		if len(b.remote) < maxPendingNames && request.CheckBucket(name) == nil {
			b.remote[name] = true
		}
	}
}

// onNewState wakes the requests that were waiting for a bucket to be auto-created, if the given cluster state lists it.
func (b *bucketCreator) onNewState(state *ring.State) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notifyLocked(state, nil)
}

// finishProposal is called after a Paxos proposal to auto-create buckets. It wakes the requests whose buckets exist in
// the given cluster state. If the proposal failed, it also fails all other waiting requests with err. It reports
// whether any bucket is still waiting to be created.
func (b *bucketCreator) finishProposal(state *ring.State, err error) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notifyLocked(state, err)
	b.delegated = b.delegated && err == nil && len(b.remote) > 0
	if b.proposing = len(b.pending) > 0 || b.delegated; !b.proposing {
		b.remote = nil
	}
	return b.proposing
}

func (b *bucketCreator) notifyLocked(state *ring.State, err error) {
	maps.DeleteFunc(b.remote, func(name string, _ bool) bool { return hasBucket(state, name) })
	maps.DeleteFunc(b.pending, func(name string, bucket *pendingBucket) bool {
		if !hasBucket(state, name) {
			bucket.err = err
		}
		done := hasBucket(state, name) || err != nil
		if done {
			close(bucket.done)
		}
		return done
	})
}

// hasBucket reports whether state, which may be nil, lists the bucket.
func hasBucket(state *ring.State, name string) bool {
	if state == nil {
		return false
	}
	_, listed := state.Bucket(name)
	return listed
}
