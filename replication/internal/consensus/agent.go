package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Agent runs the Paxos proposer, acceptor and learner of one node. It is safe for concurrent use. After Close, every
// method that can fail returns ErrClosed.
type Agent struct {
	opts Options

	current        atomic.Pointer[ring.State]     // copy of the current cluster state (local.Current) for lock-free readers
	alarm          atomic.Pointer[string]         // copy of the alarm about conflicting cluster states (local.Alarm) for lock-free readers
	pendingBuckets atomic.Pointer[PendingBuckets] // nil until SetPendingBuckets is called
	// discarded names the cluster states that a recovery without a Paxos vote (Force) has replaced. It is written under
	// stepMu.
	discarded atomic.Pointer[[]string]

	stepMu     ctxMutex
	local      LocalState    // guarded by stepMu
	installed  chan struct{} // guarded by stepMu; closed once the Options.Adopted callback has returned for local.Current
	recovering bool          // guarded by stepMu; the goroutine that completes stalled Paxos instances is running

	proposeMu ctxMutex // serializes this node's proposals
	// forceMu serializes calls of Force. It is separate from proposeMu, because a Paxos proposal that cannot reach a
	// majority holds proposeMu indefinitely.
	forceMu         ctxMutex
	lastWinTime     time.Time     // guarded by proposeMu; when this node's last proposal was decided
	lastWinDuration time.Duration // guarded by proposeMu; how long this node's last successful Paxos proposal took
	lastFailure     atomic.Pointer[UndecidedError]
	// competitor is the last Paxos proposal by another node that this node promised or accepted.
	competitor atomic.Pointer[competingProposal]

	lastDecoded atomic.Pointer[ring.State] // see decodeState

	history     history
	fetches     fetchTable
	broadcaster broadcaster

	ctx     context.Context // canceled by Close, with cause ErrClosed
	cancel  context.CancelCauseFunc
	closeMu sync.RWMutex // guards closed; read-locked while a call is added to tasks
	closed  bool
	tasks   sync.WaitGroup // calls in progress and background goroutines
}

// New returns an Agent whose state is restored from opts.Log. It returns ErrBadRecord if the persisted records are
// unusable, and passes on errors from the log.
func New(opts Options) (*Agent, error) {
	opts.EnsureDefaults()
	if err := opts.Validate(); err != nil {
		return nil, err
	}

	rawState, err := opts.Log.LoadState()
	if err != nil {
		return nil, fmt.Errorf("load cluster state: %w", err)
	}
	saved, err := opts.Log.LoadAcceptor()
	if err != nil {
		return nil, fmt.Errorf("load acceptor: %w", err)
	}
	discarded, err := opts.Log.LoadDiscarded()
	if err != nil {
		return nil, fmt.Errorf("load discarded cluster states: %w", err)
	}
	local, err := Restore(opts.Self, rawState, saved)
	if err != nil {
		return nil, err
	}

	a := &Agent{
		opts: opts, local: local, stepMu: newCtxMutex(), proposeMu: newCtxMutex(), forceMu: newCtxMutex(), installed: make(chan struct{}),
	}

	// Options.Adopted is not called for the restored state, so there is no callback to wait for.
	close(a.installed)
	a.history.add(local.Current)
	a.current.Store(local.Current)
	a.alarm.Store(&local.Alarm)
	a.discarded.Store(&discarded)
	a.ctx, a.cancel = context.WithCancelCause(context.Background())
	return a, nil
}

// ClusterState returns the newest decided cluster state that this node has persisted, or nil if there is none. It never
// blocks. It may return a state for which Options.Adopted has not returned yet; Adopt, Pull and Propose wait for that
// callback.
func (a *Agent) ClusterState() *ring.State { return a.current.Load() }

// Alarm returns a description of the conflict if this node has seen two cluster states that cannot both have been
// decided, and otherwise "". After such a conflict the node neither proposes nor votes, but it keeps serving data
// requests.
func (a *Agent) Alarm() string { return *a.alarm.Load() }

// Undecided reports whether this node has accepted a Paxos proposal for the next cluster state without learning the
// outcome. A majority may already have chosen the proposal. If no other node completes the Paxos instance, this node
// does so within seconds.
func (a *Agent) Undecided(ctx context.Context) (bool, error) {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return false, err
	}
	defer done()
	if err := a.stepMu.lock(ctx); err != nil {
		return false, err
	}
	defer a.stepMu.unlock()
	// This node may have accepted a Paxos proposal before it restarted, in which case no goroutine is completing that
	// Paxos instance yet.
	a.startRecoveryLocked()
	return a.local.Acceptor.Accepted != Ballot{}, nil
}

// Close cancels all proposals and waits for calls and goroutines in progress, including Options.Adopted. A second Close
// returns ErrClosed.
func (a *Agent) Close() error {
	a.closeMu.Lock()
	alreadyClosed := a.closed
	a.closed = true
	a.closeMu.Unlock()
	if alreadyClosed {
		return ErrClosed
	}
	a.cancel(ErrClosed)
	a.tasks.Wait()
	return nil
}

// beginCall registers a call with the Agent. Close cancels the returned context and waits until done is called.
func (a *Agent) beginCall(ctx context.Context) (_ context.Context, done func(), err error) {
	a.closeMu.RLock()
	defer a.closeMu.RUnlock()
	if a.closed {
		return nil, nil, ErrClosed
	}
	a.tasks.Add(1)
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(a.ctx, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(context.Canceled)
		a.tasks.Done()
	}, nil
}

// spawn runs f in a goroutine that Close waits for. The caller must have called beginCall, or be a spawned goroutine
// itself. The goroutine is started by a zero-delay timer, so that in tests the simulated clock, which fires timers one
// at a time, starts goroutines in a deterministic order.
func (a *Agent) spawn(f func()) {
	a.tasks.Add(1)
	a.opts.Clock.AfterFunc(0, func() {
		defer a.tasks.Done()
		f()
	})
}

// setLocalLocked replaces this node's Paxos state, and publishes its cluster state and conflict alarm to lock-free
// readers. The caller holds stepMu and has already persisted whatever part of next must be durable.
func (a *Agent) setLocalLocked(next LocalState) {
	if next.Alarm != a.local.Alarm {
		a.alarm.Store(&next.Alarm)
		a.opts.Logger.Error("conflicting cluster states; cluster changes are disabled", slog.String("alarm", next.Alarm))
	}
	a.local = next
	a.current.Store(next.Current)
}

// ctxMutex is a mutex whose waiters give up when their context is done. The Agent needs that because it holds stepMu
// across an fsync. Readers never take the lock, so a slow disk delays only votes.
type ctxMutex chan struct{}

func newCtxMutex() ctxMutex { return make(ctxMutex, 1) }

func (m ctxMutex) lock(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m ctxMutex) unlock() { <-m }

// Log is the Agent's durable storage. A load returns nil if nothing has been saved. A save returns nil only after an
// fsync. A failed save may still take effect, but never after a later save of the same record.
type Log interface {
	LoadAcceptor() ([]byte, error)
	SaveAcceptor(ctx context.Context, record []byte) error
	LoadState() ([]byte, error)
	SaveState(ctx context.Context, state *ring.State) error // saves state.Raw()
	// LoadDiscarded returns the names of the archived cluster states. When a recovery from a lost majority
	// (Agent.Force) replaces a cluster state and may lose some of its changes, the replaced state is archived.
	// SaveDiscarded archives a state permanently, for manual inspection, and is idempotent.
	LoadDiscarded() ([]string, error)
	SaveDiscarded(ctx context.Context, name string, raw []byte) error
}

// Peers is the transport between Agents. Send delivers a request to Agent.Handle on another node and returns the
// response. It must return promptly when ctx is done.
type Peers interface {
	Send(ctx context.Context, to ring.NodeID, body []byte) ([]byte, error)
}

// Options configure an Agent. Self, Log, Peers and Rand are required.
type Options struct {
	Self   ring.NodeID
	Log    Log
	Peers  Peers
	Clock  clock.Clock   // defaults to the system clock
	Rand   func() uint64 // for backoff jitter only; must be safe for concurrent use
	Logger *slog.Logger  // nil disables logging

	// Adopted, if set, is called for each adopted cluster state, but not for the one that New loads from the Log. Calls
	// are made in order, one at a time, on a background goroutine with no lock held, after the state has become visible
	// through Agent.ClusterState. The callback must not call Adopt, Pull or Propose, which wait for it to return.
	Adopted func(*ring.State)

	// Abstain, if set, returns a reason why this node must not vote now, for example because its disk may have been
	// rolled back. It returns "" if the node may vote.
	Abstain func() string

	// Alive, if set, reports whether a node's process appears to be running, however slowly.
	Alive func(ring.NodeID) bool
}

// EnsureDefaults fills in the optional fields.
func (o *Options) EnsureDefaults() {
	o.Clock = cmp.Or[clock.Clock](o.Clock, clock.System{})
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Adopted == nil {
		o.Adopted = func(*ring.State) {}
	}
	if o.Alive == nil {
		o.Alive = func(ring.NodeID) bool { return true }
	}
	if o.Abstain == nil {
		o.Abstain = func() string { return "" }
	}
}

// Validate reports all missing required fields.
func (o *Options) Validate() error {
	var errs []error
	want := func(set bool, name string) {
		if !set {
			errs = append(errs, fmt.Errorf("consensus.Options: %s is not set", name))
		}
	}
	want(o.Self != 0, "Self")
	want(o.Log != nil, "Log")
	want(o.Peers != nil, "Peers")
	want(o.Rand != nil, "Rand")
	return errors.Join(errs...)
}

// Errors returned by an Agent, for use with errors.Is.
var (
	ErrClosed       = errors.New("consensus agent is closed")
	ErrNoState      = errors.New("this node has no cluster state yet")
	ErrBootstrapped = errors.New("this node already has a cluster state")
	ErrWrongCluster = errors.New("cluster state belongs to another cluster")
	ErrConflict     = errors.New("two different cluster states have the same version; cluster changes are disabled")
	ErrNotMember    = errors.New("this node is not a cluster member and cannot make changes; send the request to a member")
	ErrInvalidEdit  = errors.New("edit does not produce a valid successor of the cluster state")
	ErrBadRecord    = errors.New("persisted consensus state is unusable")
	ErrUndecided    = errors.New("consensus was not reached")
)

// UndecidedError describes a proposal that ended without a decision. With errors.Is it matches ErrUndecided, the cause
// of the context's cancellation, and the error of each unresponsive voter.
type UndecidedError struct {
	Base         ring.Name    // identifies the cluster state whose successor was proposed
	Voters       int          // number of Paxos voters
	Responded    int          // number of voters that responded, including rejections
	Unresponsive []VoterError // the voters that did not respond, sorted by node ID
	Pending      bool         // a voter may have accepted the proposal, so the proposal may still take effect
	Cause        error        // why the proposer gave up
}

// VoterError is the error of a request to a voter that did not respond.
type VoterError struct {
	Node ring.NodeID
	Err  error
}

// Majority returns the size of a majority of the voters.
func (e *UndecidedError) Majority() int { return e.Voters/2 + 1 }

// Error reports how many voters responded, and the error for each one that did not.
func (e *UndecidedError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "cannot change cluster state %s: %d of %d voters responded, %d needed", e.Base, e.Responded, e.Voters, e.Majority())
	for _, s := range e.Unresponsive {
		fmt.Fprintf(&b, "; %s: %v", s.Node, s.Err)
	}
	if e.Responded >= e.Majority() {
		b.WriteString("; preempted by other proposals")
	}
	if e.Pending {
		b.WriteString("; the change may still take effect")
	}
	fmt.Fprintf(&b, ": %v", e.Cause)
	return b.String()
}

// Unwrap returns ErrUndecided, e.Cause and the voters' errors.
func (e *UndecidedError) Unwrap() []error {
	errs := []error{ErrUndecided, e.Cause}
	for _, s := range e.Unresponsive {
		errs = append(errs, s.Err)
	}
	return errs
}
