package rebalance

import (
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

const (
	maxCopiesPerNode = 16 // partitions that one joining node copies concurrently
	// For partitions smaller than smallPartitionBytes, the consensus rounds that advance a rebalance take longer than
	// the copies, so a node copies up to maxSmallCopiesPerNode of them at a time.
	smallPartitionBytes   = 256 << 10
	maxSmallCopiesPerNode = 128
	proposeTimeout        = 10 * time.Second
	// takeoverDelay is how long a rebalance must stall before a second member helps to advance it. Normally only the
	// live member with the lowest ID proposes each partition's next phase to consensus. Each further member waits four
	// times as long as the previous one, so that only a few members compete even if copying a partition takes hours.
	// takeoverDelay exceeds proposeTimeout, so that one slow proposal does not count as a stall.
	takeoverDelay = 15 * time.Second
)

// sinceByNode records, for each node, since when some condition has held continuously.
type sinceByNode map[ring.NodeID]time.Time

// observe records whether the condition holds for a node now, and returns how long it has held.
func (s sinceByNode) observe(id ring.NodeID, holds bool, now time.Time) time.Duration {
	if !holds {
		delete(s, id)
		return 0
	}
	if s[id].IsZero() {
		s[id] = now
	}
	return now.Sub(s[id])
}

// phaseDriver advances a rebalance by proposing each partition's next phase. The live member with the lowest ID is the
// primary driver. If the rebalance stalls, other members join in as backups, because the primary may be responsive and
// still unable to reach a majority of the Paxos voters. Concurrent drivers are safe, because a proposed phase change is
// ignored if the partition's layout entry has changed in the meantime.
type phaseDriver struct {
	rb           *Rebalancer
	unresponsive sinceByNode // since when each joining node has failed to send progress reports
	// responsive tracks the members that "henge layout force" removed from the Paxos voters as permanently failed. It
	// records since when each has been responding again.
	responsive   sinceByNode
	version      uint64    // the last cluster state version seen
	lastProgress time.Time // when another node last changed the cluster state
}

func (d *phaseDriver) runOnce(background.Event) (time.Duration, error) {
	rb := d.rb
	state := rb.opts.Cluster.ClusterState()
	if state == nil || state.Change == nil || state.Change.Paused {
		clear(d.unresponsive)
		d.version = 0
		return rb.reinstateVoters(state, d.responsive)
	}

	now := rb.opts.Clock.Now()
	if state.Version != d.version {
		d.version = state.Version
		d.lastProgress = now
	}
	if !rb.shouldDrive(state, now.Sub(d.lastProgress)) {
		clear(d.unresponsive)
		return pollInterval, nil
	}

	err := rb.proposeStep(state, d.unresponsive)
	// Do not count our own cluster state change as progress by another node. A member that has taken over a stalled
	// rebalance would otherwise stop again after each of its own proposals.
	d.version = rb.opts.Cluster.ClusterState().Version
	return pollInterval, err
}

// shouldDrive reports whether this node should propose the phase changes of a rebalance that no other node has advanced
// for the given duration. The live member with the lowest ID always does, and the longer the rebalance stalls, the more
// members join in.
func (rb *Rebalancer) shouldDrive(state *ring.State, stalled time.Duration) bool {
	for _, m := range state.Members { // sorted by ID
		if m.Going == ring.Expelled || !rb.opts.Cluster.Up(m.ID) {
			continue
		}
		if m.ID == rb.self {
			return true
		}
		if stalled < takeoverDelay {
			return false
		}
		stalled /= 4
	}
	return false
}

// proposeStep collects rebalance progress reports from all members, and proposes the next cluster state edit that they
// allow.
func (rb *Rebalancer) proposeStep(state *ring.State, unresponsive sinceByNode) error {
	v := clusterView{state: state, up: rb.opts.Cluster.Up, reports: rb.collectReports(rb.Context(), activeMemberIDs(state.Members), requestHeader{Kind: kindReport})}

	// Only the live member with the lowest ID may remove an unresponsive joining node from the rebalance. Another
	// member drives the rebalance only after it has stalled, and may be the only one that cannot reach the joining
	// node.
	if id, ok := rb.findUnresponsiveJoiner(v, unresponsive); ok && rb.shouldDrive(state, 0) {
		return rb.propose(func(d *ring.State) (*ring.State, error) { return d.WithoutJoiner(id) })
	}
	if edit := NextEdit(state, v.up, v.reports); edit != nil {
		return rb.propose(edit)
	}
	return nil
}

// NextEdit returns the edit that advances or completes the layout change of state, or nil if the members' reports allow
// none. It has no side effects.
func NextEdit(state *ring.State, up func(ring.NodeID) bool, reports map[ring.NodeID]*Report) func(*ring.State) (*ring.State, error) {
	v := clusterView{state: state, up: up, reports: reports}
	if id, ok := v.findReplaceableExpelled(); ok {
		return func(d *ring.State) (*ring.State, error) { return d.Amended(id, nil) }
	}

	moves := v.readyMoves()
	switch {
	case len(moves) > 0:
		return func(d *ring.State) (*ring.State, error) { return d.Advance(moves) }
	case v.isChangeComplete():
		return func(d *ring.State) (*ring.State, error) {
			if d.Version != state.Version {
				// Do not mark the rebalance as complete yet: the cluster state has changed since the members' progress
				// reports were collected, so the reports may be out of date.
				return nil, nil
			}
			return d.Completed(v.unresponsiveMembers()...)
		}
	}
	return nil
}

// propose submits an edit to consensus and records any error for Report. A failed edit is recomputed in the next pass.
func (rb *Rebalancer) propose(edit func(*ring.State) (*ring.State, error)) error {
	ctx, cancel := clock.WithTimeout(rb.Context(), rb.opts.Clock, proposeTimeout)
	defer cancel()
	err := rb.opts.Cluster.Propose(ctx, edit)
	rb.mu.Lock()
	defer rb.mu.Unlock()
	rb.lastProposalErr = ""
	if err != nil && !rb.IsClosed() {
		rb.lastProposalErr = err.Error()
	}
	return err
}

// findUnresponsiveJoiner returns a joining node that has blocked the rebalance, by sending no progress report, for
// longer than ring.Settings.Silence.
func (rb *Rebalancer) findUnresponsiveJoiner(v clusterView, unresponsive sinceByNode) (ring.NodeID, bool) {
	limit := v.state.Settings.Silence()
	now := rb.opts.Clock.Now()
	for _, m := range v.state.Members {
		awaited := v.reports[m.ID] == nil && m.Going == "" && v.isJoining(m.ID)
		if unresponsive.observe(m.ID, awaited, now) >= limit {
			delete(unresponsive, m.ID)
			return m.ID, true
		}
	}
	return 0, false
}

// clusterView is the input for deciding a rebalance's next phase changes: the cluster state, liveness and the members'
// progress reports.
type clusterView struct {
	state   *ring.State
	up      func(ring.NodeID) bool
	reports map[ring.NodeID]*Report
}

// unresponsiveMembers returns the members that sent no progress report.
func (v clusterView) unresponsiveMembers() (ids []ring.NodeID) {
	for _, m := range v.state.Members {
		if v.reports[m.ID] == nil {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// isJoining reports whether a node was added by the rebalance in progress, is due to receive a partition, and does not
// serve any yet.
func (v clusterView) isJoining(id ring.NodeID) bool {
	next := false
	for _, e := range v.state.Layout {
		if slices.Contains(e.Serving, id) {
			return false
		}
		next = next || slices.Contains(e.Next, id)
	}
	return next && v.state.IsJoining(id)
}

// findReplaceableExpelled returns an expelled member that is still listed as a replica of some partition and can now be
// replaced there. Such a listing remains if the member was expelled while a rebalance was switching the partition's
// reads from its old replicas to its new ones, because the replica set is not changed during that phase.
func (v clusterView) findReplaceableExpelled() (ring.NodeID, bool) {
	for _, m := range v.state.Members {
		if m.Going != ring.Expelled {
			continue
		}
		if next, err := v.state.Amended(m.ID, nil); next != nil && err == nil {
			return m.ID, true
		}
	}
	return 0, false
}

// readyMoves returns the partitions that may enter their next rebalance phase (copy, switch, drop), because the
// members' progress reports show that the current phase is complete (rule R4 in docs/protocol.md).
func (v clusterView) readyMoves() []ring.Move {
	// Count the copies in progress on each node, to limit how many more may start.
	copying := map[ring.NodeID]int{}
	for i, e := range v.state.Layout {
		if e.Phase == ring.PhaseCopy && !v.isCopyComplete(ring.Partition(i), e) {
			for _, id := range Copiers(e) {
				copying[id]++
			}
		}
	}

	var moves []ring.Move
	for i, e := range v.state.Layout {
		p := ring.Partition(i)
		m := ring.Move{Partition: p, From: e.Phase, Changed: e.Changed}
		ready := false
		switch e.Phase {
		case ring.PhaseWait:
			ready = v.allReported(Copiers(e)) && v.reserveCopySlots(Copiers(e), copying)
		case ring.PhaseCopy:
			ready = v.isCopyComplete(p, e)
		case ring.PhaseSwitch:
			ready = v.hasInstalled(e.Former, e.Changed)
		case ring.PhaseBack:
			// The rebalance is being reverted, and reads have moved back to the partition's old replicas. Wait until
			// the new replicas have learned that they no longer serve reads.
			ready = v.hasInstalled(e.Next, e.Changed)
		case ring.PhaseDrop:
			m.Dropped = v.droppedBy(p, e)
			ready = len(m.Dropped) > 0
		}
		if ready {
			moves = append(moves, m)
		}
	}
	return moves
}

// allReported reports whether all the given nodes have sent a rebalance progress report. We check this before a
// partition starts to move, because its transfer would otherwise only wait for an unreachable node.
func (v clusterView) allReported(ids []ring.NodeID) bool {
	return !slices.ContainsFunc(ids, func(id ring.NodeID) bool { return v.reports[id] == nil })
}

// reserveCopySlots counts one more concurrent partition copy for each of the receiving nodes. It returns false, and
// counts nothing, if one of them is at its limit.
func (v clusterView) reserveCopySlots(copiers []ring.NodeID, copying map[ring.NodeID]int) bool {
	if slices.ContainsFunc(copiers, func(id ring.NodeID) bool { return copying[id] >= v.reports[id].maxConcurrentCopies() }) {
		return false
	}
	for _, id := range copiers {
		copying[id]++
	}
	return true
}

// maxConcurrentCopies returns how many partitions the node should copy at a time, based on the average size of those it
// has received.
func (r *Report) maxConcurrentCopies() int {
	if r.Received > 0 && r.Fetched/int64(r.Received) < smallPartitionBytes {
		return maxSmallCopiesPerNode
	}
	return maxCopiesPerNode
}

// EstimatePhaseOverhead estimates the overhead of phase transitions, excluding data transfer, for a layout change in
// which one node receives the given number of partitions and bytes.
func EstimatePhaseOverhead(partitions int, bytes int64) time.Duration {
	if partitions == 0 {
		return 0
	}
	const phases = 4 // poll intervals that the rebalance phases after the last copy take
	rest := max(0, partitions-maxCopiesPerNode)
	each := maxCopiesPerNode
	if bytes/int64(partitions) < smallPartitionBytes {
		each = maxSmallCopiesPerNode
	}
	return time.Duration(1+(rest+each-1)/each+phases) * pollInterval
}

// isCopyComplete reports whether a moving partition may leave the copy phase. The old replicas must have installed the
// cluster state that began the phase, and every receiving node must have merged the data of all live old replicas and
// of a majority of the old replica set.
func (v clusterView) isCopyComplete(p ring.Partition, e ring.Entry) bool {
	if !v.hasInstalled(e.Serving, e.Changed) {
		return false
	}
	for _, id := range Copiers(e) {
		r := v.reports[id]
		if r == nil {
			return false
		}
		i := slices.IndexFunc(r.Copied, func(c CopyReport) bool { return c.Partition == p && c.Changed == e.Changed })
		if i < 0 || !hasEnoughSources(v.state, e, id, r.Copied[i].Sources, v.up) {
			return false
		}
	}
	return true
}

// hasInstalled reports whether every live node in set, and a majority of set, has reported a cluster state of at least
// the given version.
func (v clusterView) hasInstalled(set []ring.NodeID, version uint64) bool {
	return allLiveAndMajority(v.state, set, v.up, func(id ring.NodeID) bool {
		r := v.reports[id]
		return r != nil && r.StateVersion >= version
	})
}

// droppedBy returns the former replicas of partition p that have reported deleting their copy.
func (v clusterView) droppedBy(p ring.Partition, e ring.Entry) []ring.NodeID {
	var ids []ring.NodeID
	for _, id := range e.Former {
		if r := v.reports[id]; r != nil && slices.Contains(r.Dropped, DropReport{p, e.Changed}) {
			ids = append(ids, id)
		}
	}
	return ids
}

// isChangeComplete reports whether the rebalance can be finalized: no partition is still moving, and every leaving
// member has handed over all its objects and hints.
func (v clusterView) isChangeComplete() bool {
	for _, e := range v.state.Layout {
		if e.Phase != ring.PhaseSteady {
			return false
		}
	}
	for _, m := range v.state.Members {
		if m.Going != ring.Leaves {
			continue
		}
		r := v.reports[m.ID]
		if r == nil || r.StateVersion < v.state.Version {
			return false
		}
		if r.Hints > 0 || r.Leftovers > 0 || r.RunningJobs > 0 {
			return false
		}
	}
	return true
}

const (
	// reinstateInterval is how often we poll the members that "henge layout force" removed from the Paxos voters as
	// permanently failed, to see whether they are back.
	reinstateInterval = 10 * time.Second
	// reinstateDelay is how long a member that "henge layout force" removed from the Paxos voters must respond
	// continuously before it becomes a voter again. A flapping voter would raise the quorum size without reliably
	// contributing a vote.
	reinstateDelay = time.Minute
)

// reinstateVoters restores the Paxos vote of members that "henge layout force" removed from the voters as permanently
// failed, once they have been responsive for reinstateDelay. A response counts only if the member has the current
// cluster state and no partition that is quarantined after a disk rollback. The result is the delay before the next
// call.
func (rb *Rebalancer) reinstateVoters(state *ring.State, responsive sinceByNode) (time.Duration, error) {
	var lost []ring.NodeID
	if state != nil && state.Change == nil && state.Forced != nil {
		for _, m := range state.Members {
			if state.IsLost(m.ID) {
				lost = append(lost, m.ID)
			}
		}
	}
	if len(lost) == 0 {
		clear(responsive)
		return background.UntilEvent, nil
	}
	// Only the primary driver polls them.
	if !rb.shouldDrive(state, 0) {
		clear(responsive)
		return reinstateInterval, nil
	}

	reports := rb.collectReports(rb.Context(), lost, requestHeader{Kind: kindReport})
	now := rb.opts.Clock.Now()
	var ready []ring.NodeID
	for _, id := range lost {
		r := reports[id]
		isCurrent := r != nil && !r.Quarantined && r.StateVersion >= state.Version
		if responsive.observe(id, isCurrent, now) >= reinstateDelay {
			ready = append(ready, id)
		}
	}
	if len(ready) == 0 {
		return reinstateInterval, nil
	}
	return reinstateInterval, rb.propose(func(d *ring.State) (*ring.State, error) { return d.Reinstated(ready...) })
}
