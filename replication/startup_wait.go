package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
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
