package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// startupTimeout limits how long a starting node waits to reach its peers before it reports ready. Nodes that start
	// together need only a moment, and a node that starts alone, for example after a power failure, must eventually
	// serve.
	startupTimeout = 10 * time.Second
	// startupProbeInterval is how often a starting node probes a replica that has not responded yet.
	startupProbeInterval = 50 * time.Millisecond
	// lateProbeInterval replaces it after startupTimeout, because the node may stay cut off for days.
	lateProbeInterval = time.Second
	// maxStartupProbes limits the replicas that a starting node probes at once. Each probe needs a TLS handshake, and
	// when a large cluster starts with all of them at once, they time out and are repeated without end. A probe counts
	// for at most startupSlotTimeout, so that dead replicas do not hold up the others for long.
	maxStartupProbes   = 4
	startupSlotTimeout = 500 * time.Millisecond
)

var errStateNotInstalled = fmt.Errorf("%w: the cluster state is not installed yet", request.ErrNotReady)

// startupWait keeps a newly started node from reporting ready until it can reach a quorum for each partition that it
// serves, because requests would fail before that. The wait happens only once: a node that later loses its peers stays
// ready.
//
// The wait for Gate.Ready ends after startupTimeout. The wait for Gate.CheckJoined has no timeout, so the probes continue
// until it has ended too.
type startupWait struct {
	self      ring.NodeID
	agent     *consensus.Agent
	peers     *peers.Peers
	clock     clock.Clock
	lifecycle *background.Lifecycle
	done      context.Context // canceled when the node has finished starting
	finish    func()
	slots     chan struct{} // semaphore of size maxStartupProbes
	hasJoined atomic.Bool   // checkJoinedIn has succeeded once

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

// startProbes begins to check, during node startup, whether the peers on which this node depends are reachable. The
// local store must have installed the given cluster state.
func (s *startupWait) startProbes(state *ring.State) {
	if s.hasJoined.Load() {
		return
	}

	s.mu.Lock()
	if s.timer == nil {
		s.timer = s.clock.AfterFunc(startupTimeout, s.finish)
	}
	for _, set := range s.joinQuorums(state) {
		for _, id := range set {
			if _, probed := s.probeErrs[id]; id == s.self || probed || !s.lifecycle.Enter() {
				continue
			}
			s.probeErrs[id] = "no response yet"
			s.clock.AfterFunc(0, func() {
				defer s.lifecycle.Done()
				s.probeUntilReady(id)
			})
		}
	}
	s.mu.Unlock()

	s.finishIfReady(state)
}

// probeUntilReady probes a replica until it responds or this node has joined.
func (s *startupWait) probeUntilReady(id ring.NodeID) {
	s.slots <- struct{}{} // holders release it promptly, even at shutdown
	release := sync.OnceFunc(func() { <-s.slots })
	defer release()
	defer s.clock.AfterFunc(startupSlotTimeout, release).Stop()

	for !s.hasJoined.Load() {
		reason := ""
		if err := s.probeReplica(id); err != nil {
			reason = err.Error()
		}
		s.mu.Lock()
		s.probeErrs[id] = reason
		s.mu.Unlock()
		if reason == "" {
			s.finishIfReady(s.agent.ClusterState())
			return
		}

		interval := startupProbeInterval
		if s.isDone() {
			interval = lateProbeInterval
		}
		if clock.Sleep(s.lifecycle.Context(), s.clock, interval) != nil {
			return
		}
	}
}

// probeReplica requests the root of a replica's Merkle tree, which succeeds only once that replica has installed the
// cluster state and serves the partition. It opens the connection that client requests will use.
func (s *startupWait) probeReplica(id ring.NodeID) error {
	// The partition is chosen anew for each probe, because a layout change may have moved the last one.
	layout := s.agent.ClusterState().Layout
	i := slices.IndexFunc(layout, func(e ring.Entry) bool { return slices.Contains(e.Serving, id) && slices.Contains(e.Serving, s.self) })
	if i < 0 {
		i = slices.IndexFunc(layout, func(e ring.Entry) bool { return slices.Contains(e.Serving, id) })
	}
	if i < 0 {
		return errors.New("it serves no partition")
	}
	p := ring.Partition(i)

	ctx, cancel := clock.WithTimeout(s.lifecycle.Context(), s.clock, health.ProbeTimeout)
	defer cancel()
	_, err := s.peers.CallWithEpochs(ctx, id, p, rpc.Call{Method: message.MethodAntiEntropy, Class: rpc.Small, Body: antientropy.RootRequest(p)})
	return err
}

// finishIfReady ends the waits whose conditions hold in the given cluster state.
func (s *startupWait) finishIfReady(state *ring.State) {
	if s.describeMissing(state, s.replicaSets(state)) != "" {
		return
	}
	s.finish()
	if s.checkJoinedIn(state) == nil {
		s.hasJoined.Store(true)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer.Stop()
}

// replicaSets returns the replicas of each partition whose reads this node serves.
func (s *startupWait) replicaSets(state *ring.State) (sets [][]ring.NodeID) {
	for p := range state.Layout {
		if replicas := state.Primaries(ring.Partition(p)); slices.Contains(replicas, s.self) {
			sets = append(sets, replicas)
		}
	}
	return sets
}

// joinQuorums returns the sets of nodes of which this node must reach a majority before it has joined. With a
// replication factor of 1 they include the voters, because even an isolated node has a quorum of its replicas.
func (s *startupWait) joinQuorums(state *ring.State) [][]ring.NodeID {
	sets := s.replicaSets(state)
	if state.MinReplicas() == 1 {
		sets = append(sets, state.Voters)
	}
	return sets
}

// describeMissing names the unreachable nodes of the sets in which no majority has responded yet, each with its last
// error. It returns "" if there are none.
func (s *startupWait) describeMissing(state *ring.State, sets [][]ring.NodeID) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasResponded := func(id ring.NodeID) bool {
		reason, probed := s.probeErrs[id]
		return id == s.self || probed && reason == ""
	}

	var missing []ring.NodeID
	for _, set := range sets {
		unreachable := slices.DeleteFunc(slices.Clone(set), hasResponded)
		if len(set)-len(unreachable) < state.MajorityOf(set) {
			missing = append(missing, unreachable...)
		}
	}
	slices.Sort(missing)

	var waits []string
	for _, id := range slices.Compact(missing) {
		waits = append(waits, fmt.Sprintf("%s (%s)", state.NameOf(id), s.probeErrs[id]))
	}
	return strings.Join(waits, ", ")
}

func (s *startupWait) isDone() bool { return s.done.Err() != nil }

// checkDone returns nil once the node has finished starting. Until then, it returns an error that names the replicas
// that the node has not reached yet.
func (s *startupWait) checkDone(state *ring.State) error {
	if s.isDone() {
		return nil
	}
	missing := s.describeMissing(state, s.replicaSets(state))
	if missing == "" {
		return errStateNotInstalled
	}
	return fmt.Errorf("%w: node has just started and cannot reach a quorum for some partitions; waiting up to %s for %s",
		request.ErrNotReady, startupTimeout, missing)
}

// checkJoined returns nil if the node has joined at any time since its start, and otherwise what it is waiting for.
func (s *startupWait) checkJoined(state *ring.State) error {
	if s.hasJoined.Load() {
		return nil
	}
	return cmp.Or(s.checkJoinedIn(state), errStateNotInstalled)
}

// checkJoinedIn returns nil if the node is an established member in the given cluster state, and has reached a quorum.
//
// A new member waits for its whole layout change, and not only for its own copies, because that change may still need
// the node that a rollout would stop next.
func (s *startupWait) checkJoinedIn(state *ring.State) error {
	if _, isMember := state.Member(s.self); !isMember || state.IsJoining(s.self) {
		return fmt.Errorf("%w: the layout change that adds this node is not complete; henge layout wait shows its progress", request.ErrNotReady)
	}
	if missing := s.describeMissing(state, s.joinQuorums(state)); missing != "" {
		return fmt.Errorf("%w: node has not reached a quorum since it started; waiting for %s", request.ErrNotReady, missing)
	}
	return nil
}
