package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Adopt installs an encoded cluster state that was decided elsewhere. The state is persisted before it becomes visible.
// When Adopt returns nil, this node has that state or a newer one, and the Options.Adopted callback has returned for
// it.
//
// Adopt returns ErrWrongCluster for a state of another cluster. If the state and the current one cannot both have been
// decided, it disables cluster changes (see Alarm) and returns ErrConflict.
func (a *Agent) Adopt(ctx context.Context, raw []byte) error {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	return a.adoptEncoded(ctx, bytes.Clone(raw))
}

// Bootstrap creates a cluster: it installs the first cluster state without a vote and broadcasts it to the members. It
// returns ErrBootstrapped if this node already has a state.
func (a *Agent) Bootstrap(ctx context.Context, first *ring.State) error {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	sealed, err := first.Seal()
	if err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	if sealed.Version != 1 {
		return fmt.Errorf("bootstrap: %w: the first version must be 1, not %d", ErrInvalidEdit, sealed.Version)
	}
	if err := a.installAndWait(ctx, sealed, installIfFirst); err != nil {
		return fmt.Errorf("bootstrap: %w", err)
	}
	a.broadcastDecision(ring.Name{}, sealed)
	return nil
}

// adoptEncoded implements Adopt. The caller must have called beginCall, and must not modify raw afterwards.
func (a *Agent) adoptEncoded(ctx context.Context, raw []byte) error {
	if current := a.ClusterState(); current != nil && bytes.Equal(raw, current.Raw()) {
		return a.waitInstalled(ctx) // a state often arrives twice, and decoding it is slow
	}
	state, err := a.decodeState(raw)
	if err != nil {
		return fmt.Errorf("adopt cluster state: %w", err)
	}
	if err := a.installAndWait(ctx, state, installIfNewer); err != nil {
		return fmt.Errorf("adopt cluster state %s: %w", state.Name(), err)
	}
	return nil
}

// decodeState is ring.Decode with a cache of one entry, because the state that a node has just proposed or accepted is
// usually the next that it adopts, and decoding is the largest cost of a decision.
func (a *Agent) decodeState(raw []byte) (*ring.State, error) {
	if last := a.lastDecoded.Load(); last != nil && bytes.Equal(raw, last.Raw()) {
		return last, nil
	}
	state, err := ring.Decode(raw)
	if err == nil {
		a.lastDecoded.Store(state)
	}
	return state, err
}

// installMode is the precondition for installing a cluster state.
type installMode int

const (
	installIfNewer installMode = iota // install the cluster state if it is newer than the current one and has not diverged from it
	installIfFirst                    // install the cluster state only if the node has none yet
	// installIfForkPoint is the mode for Force: install the new cluster state only if the one that it was derived from
	// is still current.
	installIfForkPoint
)

// installAndWait persists and publishes a cluster state if it is newer than the current one. Whether or not it was
// newer, installAndWait then waits until the Options.Adopted callback has returned for the current state.
func (a *Agent) installAndWait(ctx context.Context, state *ring.State, mode installMode) error {
	installed, err := a.installState(ctx, state, mode)
	if err != nil {
		return err
	}
	select {
	case <-installed:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (a *Agent) installState(ctx context.Context, state *ring.State, mode installMode) (installed <-chan struct{}, err error) {
	if err := a.stepMu.lock(ctx); err != nil {
		return nil, err
	}
	defer a.stepMu.unlock()

	if mode == installIfFirst && a.local.Current != nil {
		return nil, fmt.Errorf("%w: %s", ErrBootstrapped, a.local.Name())
	}
	if mode == installIfForkPoint && a.local.Name() != state.Forced.From {
		return nil, fmt.Errorf("%w: %s was decided concurrently", ErrInvalidEdit, a.local.Name())
	}

	next, newer, err := a.local.Adopt(state)
	if err != nil || !newer {
		// If Adopt found that the new cluster state conflicts with the current one, it has set an alarm, which must be
		// published.
		a.setLocalLocked(next)
		return a.installed, err
	}

	// Persist the state before it becomes visible.
	if err := a.archiveDiscardedLocked(ctx, state); err != nil {
		return nil, err
	}
	if err := a.opts.Log.SaveState(ctx, state); err != nil {
		return nil, fmt.Errorf("persist cluster state: %w", err)
	}

	a.history.add(state)
	a.setLocalLocked(next)
	a.opts.Logger.Debug("cluster state adopted", slog.String("document", state.Name().String()))
	a.notifyAdoptedLocked(state)
	return a.installed, nil
}

// notifyAdoptedLocked calls Options.Adopted in the background, after all earlier calls have returned. The caller holds
// stepMu.
func (a *Agent) notifyAdoptedLocked(state *ring.State) {
	prev := a.installed
	done := make(chan struct{})
	a.installed = done
	a.spawn(func() {
		<-prev
		a.opts.Adopted(state)
		close(done)
	})
}

// reportConflict handles a peer's claim that its cluster state has diverged from ours (split brain). If the claim holds
// for our current state, it disables cluster changes (see Alarm). It always returns an ErrConflict.
func (a *Agent) reportConflict(ctx context.Context, other ring.Name, at ring.NodeID) error {
	if err := a.stepMu.lock(ctx); err != nil {
		return fmt.Errorf("%w: %s at %s: %w", ErrConflict, other, at, err)
	}
	defer a.stepMu.unlock()
	if namesConflict(a.local.Name(), other) {
		a.setLocalLocked(a.local.withAlarm(other, at))
	}
	return fmt.Errorf("%w: %s at %s", ErrConflict, other, at)
}

// pullTimeout bounds one fetch of a peer's cluster state. It allows for a 32 MiB state on a slow link; callers can stop
// waiting earlier through their own context.
const pullTimeout = 10 * time.Second

// Pull fetches another node's cluster state and adopts it if it is newer. Concurrent calls for the same node are
// coalesced, but a call never joins a fetch that started before it. When Pull returns nil, this node has that state or
// a newer one, and Options.Adopted has returned for it.
func (a *Agent) Pull(ctx context.Context, from ring.NodeID) error {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	return a.pullFrom(ctx, from)
}

// fetchTable tracks the cluster state fetches in progress, by peer.
type fetchTable struct {
	mu     sync.Mutex
	byPeer map[ring.NodeID]*fetchQueue
}

// fetchQueue holds the running fetch of one peer's cluster state, and the fetch queued behind it. A new caller waits
// for the queued fetch, because the running fetch may return a state that predates the call.
type fetchQueue struct{ running, next *fetchCall }

type fetchCall struct {
	done chan struct{}
	err  error // set before done is closed
}

// pullFrom implements Pull. The caller must have called beginCall.
func (a *Agent) pullFrom(ctx context.Context, from ring.NodeID) error {
	f := a.joinFetch(from)
	select {
	case <-f.done:
		return f.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// joinFetch returns a fetch of the peer's cluster state that has not been sent yet, so that its result cannot predate
// this call. It starts or queues one if necessary.
func (a *Agent) joinFetch(from ring.NodeID) *fetchCall {
	a.fetches.mu.Lock()
	defer a.fetches.mu.Unlock()
	if p, ok := a.fetches.byPeer[from]; ok {
		if p.next == nil {
			p.next = &fetchCall{done: make(chan struct{})}
		}
		return p.next
	}
	if a.fetches.byPeer == nil {
		a.fetches.byPeer = make(map[ring.NodeID]*fetchQueue)
	}
	p := &fetchQueue{running: &fetchCall{done: make(chan struct{})}}
	a.fetches.byPeer[from] = p
	a.spawn(func() { a.runFetches(from, p) })
	return p.running
}

// runFetches executes the queued fetches of one peer's cluster state, one at a time, until none is left.
func (a *Agent) runFetches(from ring.NodeID, p *fetchQueue) {
	for {
		p.running.err = a.fetchOnce(from)
		close(p.running.done)
		a.fetches.mu.Lock()
		p.running = p.next
		p.next = nil
		if p.running == nil {
			delete(a.fetches.byPeer, from)
			a.fetches.mu.Unlock()
			return
		}
		a.fetches.mu.Unlock()
	}
}

func (a *Agent) fetchOnce(from ring.NodeID) error {
	ctx, cancel := clock.WithTimeout(a.ctx, a.opts.Clock, pullTimeout)
	defer cancel()
	resp, err := a.send(ctx, from, Message{Kind: KindFetch, Base: a.currentName(), PendingBuckets: a.localPendingBuckets()})
	if err != nil {
		return fmt.Errorf("pull from %s: %w", from, err)
	}
	switch resp.Kind {
	case KindState:
		return a.adoptEncoded(ctx, resp.State)
	case KindConflict:
		return fmt.Errorf("pull from %s: %w", from, a.reportConflict(ctx, resp.Current, from))
	case KindCurrent:
		return a.waitInstalled(ctx)
	default:
		return fmt.Errorf("pull from %s: %w: unexpected response %s to a fetch", from, ErrMalformedMessage, resp.Kind)
	}
}

// Settled waits until Options.Adopted has returned for the current cluster state, which ClusterState exposes before
// that callback runs.
func (a *Agent) Settled(ctx context.Context) error {
	ctx, done, err := a.beginCall(ctx)
	if err != nil {
		return err
	}
	defer done()
	return a.waitInstalled(ctx)
}

func (a *Agent) waitInstalled(ctx context.Context) error {
	if state := a.ClusterState(); state != nil {
		return a.installAndWait(ctx, state, installIfNewer)
	}
	return nil
}

func (a *Agent) send(ctx context.Context, to ring.NodeID, m Message) (Message, error) {
	body, err := m.Encode()
	if err != nil {
		return Message{}, err
	}
	return a.sendEncoded(ctx, to, body)
}

func (a *Agent) sendEncoded(ctx context.Context, to ring.NodeID, body []byte) (Message, error) {
	resp, err := a.opts.Peers.Send(ctx, to, body)
	if err != nil {
		return Message{}, err
	}
	m, err := DecodeMessage(resp)
	a.receivePendingBuckets(m)
	if err != nil || m.Kind != KindState {
		return m, err
	}
	m, err = a.history.expand(m)
	if err != nil && !m.Base.IsZero() {
		var whole Message
		whole, err = a.send(ctx, to, Message{Kind: KindFetch}) // without a base, the response cannot be a delta
		m.State = whole.State
		m.Delta = nil
	}
	return m, err
}

const (
	// maxBroadcastConcurrency limits the concurrent requests that announce a decided cluster state, and so the copies
	// of the state in flight. It still reaches a thousand members within seconds, even if some are unresponsive.
	maxBroadcastConcurrency = 8
	// broadcastTimeout bounds sending a decided cluster state to one member. A member that misses the broadcast catches
	// up later, because every request between nodes carries the sender's version, and idle nodes poll or gossip it.
	broadcastTimeout = 2 * time.Second
)

// broadcaster tracks the broadcast of a decided cluster state to the members. Broadcasting a newer state cancels the
// previous broadcast.
type broadcaster struct {
	mu   sync.Mutex // guards the fields below
	stop context.CancelFunc
	done chan struct{} // closed once every member has responded or failed; nil before the first broadcast
	// atMajority is closed once a majority of the members have the state, or else with done.
	atMajority chan struct{}
}

// WaitForBroadcast waits until the broadcast of this node's latest decision has finished, so that every reachable
// member has it, or until ctx is done.
func (a *Agent) WaitForBroadcast(ctx context.Context) { a.awaitLatest(ctx, &a.broadcaster.done) }

// WaitForMajority is like WaitForBroadcast, but returns as soon as a majority of the members have the decision.
func (a *Agent) WaitForMajority(ctx context.Context) { a.awaitLatest(ctx, &a.broadcaster.atMajority) }

// awaitLatest waits until the given channel of the broadcaster is closed for the latest broadcast.
func (a *Agent) awaitLatest(ctx context.Context, field *chan struct{}) {
	for last := a.broadcaster.load(field); last != nil && ctx.Err() == nil && a.ctx.Err() == nil; {
		select {
		case <-last:
		case <-ctx.Done():
		case <-a.ctx.Done():
		}
		now := a.broadcaster.load(field)
		if now == last {
			return
		}
		last = now // a newer cluster state is being broadcast, so wait for that broadcast instead
	}
}

func (b *broadcaster) load(field *chan struct{}) chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return *field
}

// broadcastDecision sends a decided state to all other members in the background, if possible as a delta from the
// state base. Delivery is best effort.
func (a *Agent) broadcastDecision(base ring.Name, state *ring.State) {
	body, err := a.history.compress(Message{Kind: KindDecided, Base: base, State: state.Raw()}).Encode()
	if err != nil {
		a.opts.Logger.Error("cannot encode cluster state for broadcast", slog.String("document", state.Name().String()), slog.Any("error", err))
		return
	}

	ctx, stop := context.WithCancel(a.ctx)
	a.broadcaster.mu.Lock()
	if a.broadcaster.stop != nil {
		a.broadcaster.stop()
	}
	done, atMajority := make(chan struct{}), make(chan struct{})
	a.broadcaster.stop = stop
	a.broadcaster.done = done
	a.broadcaster.atMajority = atMajority
	a.broadcaster.mu.Unlock()

	// A few senders share the queue of members, and the last one to finish closes done.
	members := make(chan ring.NodeID, len(state.Members))
	for _, m := range state.Members {
		if m.ID != a.opts.Self {
			members <- m.ID
		}
	}
	close(members)

	var senders, recipients atomic.Int64
	closeAtMajority := sync.OnceFunc(func() { close(atMajority) })
	senders.Store(int64(min(maxBroadcastConcurrency, len(members))))
	if senders.Load() == 0 {
		closeAtMajority()
		close(done)
	}
	for range senders.Load() {
		a.spawn(func() {
			for id := range members {
				if a.sendDecision(ctx, id, body) && recipients.Add(1) >= int64(len(state.Members)/2) {
					closeAtMajority()
				}
			}
			if senders.Add(-1) == 0 {
				closeAtMajority()
				close(done)
			}
		})
	}
}

// sendDecision reports whether the member has adopted the decided cluster state.
func (a *Agent) sendDecision(ctx context.Context, id ring.NodeID, body []byte) bool {
	if ctx.Err() != nil {
		return false
	}
	ctx, cancel := clock.WithTimeout(ctx, a.opts.Clock, broadcastTimeout)
	defer cancel()
	resp, err := a.sendEncoded(ctx, id, body)
	if err == nil && resp.Kind == KindConflict {
		err = a.reportConflict(ctx, resp.Current, id)
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		a.opts.Logger.Debug("cannot send new cluster state to member", slog.String("member", id.String()), slog.Any("error", err))
	}
	return err == nil
}
