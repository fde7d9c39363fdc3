package admin

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// standaloneAlarm qualifies the advice for members that are down, because a standalone node reports all of them as down.
const standaloneAlarm = "this node runs standalone, so the other members may well be running. If its directory is a copy, " +
	"do not force a layout or give it RPC and gossip addresses; restore a backup into a new node instead"

// Status returns this node's view of the cluster. It does not contact other nodes.
func (op *Operator) Status(ctx context.Context) request.Status {
	s := request.Status{Node: op.self, Name: op.opts.Name, Version: op.opts.Version, Exposed: op.opts.Exposed(), Secrets: op.opts.Secrets()}
	s.Work = op.opts.Workers.States()
	if err := op.opts.Gate.Ready(); err != nil {
		s.Waiting = err.Error()
		s.Expelled = errors.Is(err, request.ErrExpelled)
		if s.Expelled {
			s.Alarms = append(s.Alarms, request.ErrExpelled.Error())
		}
	} else {
		s.Ready = true
	}

	dirty := op.opts.AntiEntropy.Stats()
	s.Hints = op.hintStatus()
	s.Dirty = request.DirtyStatus{Segments: dirty.Dirty, Oldest: op.timeSince(dirty.DirtyOldest)}
	s.Room = op.diskSpaceLevel()
	s.LargestBuckets = op.largestBuckets()
	s.Indexes = op.indexStatuses()
	s.Disk = op.diskStatus()
	if s.Disk != nil {
		s.Disk.Store = op.storeSize(ctx)
	}
	s.Crashes = op.recentCrashes()
	s.Expiring = op.expiring()
	s.UnsupportedCommands = op.unsupportedCommands()
	s.DiskLatency = time.Duration(op.diskLatency.sustained.Load())
	s.Overload = op.overload.current.Load()
	s.Governor = new(op.GovernorStatus())
	s.Deletes = new(op.gcStatus())

	if alarm := op.opts.Agent.Alarm(); alarm != "" {
		s.Alarms = append(s.Alarms, alarm)
	}
	s.Alarms = append(append(s.Alarms, op.diskAlarms()...), hintAlarm(s.Hints)...)
	if alarm := op.opts.ForeignSeedAlarm(); alarm != "" {
		s.Alarms = append(s.Alarms, alarm)
	}

	state := op.opts.Agent.ClusterState()
	if state == nil {
		return s
	}
	s.Alarms = slices.Concat(s.Alarms, op.opts.Skew.Alarms(), op.quarantineAlarms(state), singleVoterAlarm(state), op.quotaAlarms(state))
	if op.opts.IsStandalone && len(state.Members) > 1 {
		s.Alarms = append(s.Alarms, standaloneAlarm)
	}
	op.addMembershipStatus(&s, state)
	s.Rebuilding = len(op.opts.Quarantiner.States()) > 0 || len(op.opts.Store.Repair.Corruptions()) > 0
	var err error
	if s.SetAside, err = op.quarantineTotals(); err != nil {
		s.Alarms = append(s.Alarms, "cannot list quarantined data: "+err.Error())
	}

	s.Cluster = state.Cluster
	s.Document = state.Name()
	s.Replicas = state.MinReplicas()
	s.Parts = state.Partitions
	s.Level = state.Format
	s.LastBackup = state.LastBackup()
	s.HeldBack = formatLevelNotice(state, op.opts.Members.Peers())
	s.LevelRisesAt = state.LevelRisesAt()
	s.Changing = state.Change != nil
	s.Forced = state.Forced
	s.Aside = op.opts.Agent.DiscardedStates()
	s.Kept = op.orphanedBuckets(state)
	s.Strangers = op.nonMembers(state)
	s.Links = op.linkStatus(state)
	s.Ending = op.countTokensEnding(s.Expiring)
	s.Members = op.memberStatuses(state)
	for _, b := range state.Buckets {
		s.Buckets = append(s.Buckets, b.Name)
	}
	return s
}

func (op *Operator) memberStatuses(state *ring.State) (members []request.MemberStatus) {
	partitionCounts := make(map[ring.NodeID]int, len(state.Members))
	for _, entry := range state.Layout {
		for _, id := range entry.Serving {
			partitionCounts[id]++
		}
	}

	var parts map[ring.NodeID]transferCounts
	if state.Change != nil {
		parts = countTransfers(state)
	}

	for _, m := range state.Members {
		status := op.memberStatus(state, m, partitionCounts[m.ID])
		status.Votes = slices.Contains(state.Voters, m.ID)
		status.Awaited = m.Going != ring.Expelled && (parts[m.ID].incoming+parts[m.ID].outgoing > 0 || m.Going == ring.Leaves)
		members = append(members, status)
	}
	return members
}

func (op *Operator) unsupportedCommands() []request.UnsupportedCommand {
	if op.opts.UnsupportedCommands == nil {
		return nil
	}
	return op.opts.UnsupportedCommands()
}

func (op *Operator) diskSpaceLevel() request.Room {
	switch op.opts.Store.Space.State().Level {
	case storage.SpaceLow:
		return request.RoomLow
	case storage.SpaceFull:
		return request.RoomNone
	default:
		return ""
	}
}

// memberStatus returns the status of one member. Addresses from gossip take precedence over those in the cluster state,
// because the member may have moved.
func (op *Operator) memberStatus(state *ring.State, m ring.Member, partitions int) request.MemberStatus {
	status := request.MemberStatus{
		ID: m.ID, Name: m.Name, Zone: m.Zone, Weight: m.Weight, HTTP: m.HTTP, RPC: m.RPC,
		Health: op.opts.Health.State(m.ID), Partitions: partitions, Going: m.Going, Level: state.LevelOf(m.ID),
	}
	// The failure detector has the other members' gossip entries by ID, whereas Peers copies and sorts all of them.
	known := op.opts.Health.Node(m.ID)
	if m.ID == op.self {
		status.Document = state.Name()
		for _, p := range op.opts.Members.Peers() {
			if p.ID == m.ID {
				status.HTTP, status.RPC = p.HTTP, p.RPC
			}
		}
	} else if known.InGossip {
		status.HTTP = known.Peer.HTTP
		status.RPC = known.Peer.RPC
		status.Document = known.Peer.Doc
	} else if op.opts.IsStandalone {
		status.HTTP = "" // or the clients of a copied directory would discover the live members, and write to them
	}
	if status.Health != request.HealthUp {
		status.Reason = known.DownReason()
		status.Cause = known.Cause
		status.Since = known.Since
	}
	return status
}

// gcStatus returns this node's progress in garbage-collecting deleted keys.
func (op *Operator) gcStatus() request.Deletes {
	r := op.opts.GC.Report()
	return request.Deletes{
		Keys: r.DeletedOrExpiring, Wide: r.Prunable, Reaped: r.Purged, Narrowed: r.Pruned, Waiting: r.Blockers, Oldest: op.timeSince(r.Oldest),
		ReclaimableBytes: r.GarbageBytes, ExpiredBytes: r.ExpiredBytes, ExpiredBucket: r.ExpiredBucket,
	}
}

// timeSince returns the time elapsed since t, or 0 if t is zero.
func (op *Operator) timeSince(t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(0, op.opts.Clock.Now().Sub(t))
}

// hintStatus counts this node's hints by target, and estimates their delivery time.
func (op *Operator) hintStatus() request.HintStatus {
	stats := op.opts.Store.Hints.Stats()
	status := request.HintStatus{Count: stats.Count, MajorityLag: new(op.opts.Handoff.MajorityLag())}
	if oldest, ok := op.opts.Handoff.Oldest(); ok {
		status.Oldest = max(0, op.opts.Store.Clock.Time().Sub(oldest.Time()))
	}
	state := op.opts.Agent.ClusterState()
	due := int64(0)
	for id, n := range stats.ByTarget {
		if op.opts.Health.Up(id) {
			due += n
		}
	}
	for _, id := range slices.Sorted(maps.Keys(stats.ByTarget)) {
		target := request.HintTarget{Node: id, Count: stats.ByTarget[id]}
		if op.opts.Health.Up(id) {
			// Base each target node's estimated hint delivery time on the backlog for all live targets, because hinted
			// handoff interleaves the targets, so that they all finish together.
			target.Left = op.opts.Handoff.EstimateRemaining(due)
		}
		if state != nil {
			target.Name = state.NameOf(id)
		}
		status.Targets = append(status.Targets, target)
	}
	return status
}

// nonMembers returns the live peers that are not members and need an operator's attention. It omits nodes that will
// auto-join and nodes that have left.
func (op *Operator) nonMembers(state *ring.State) (found []request.Stranger) {
	peers := op.opts.Members.Peers()
	for _, p := range peers {
		if _, member := state.Member(p.ID); member || p.Leaving || p.Cluster != "" && p.Cluster != state.Cluster || slices.Contains(state.Left, p.ID) {
			continue
		}
		s := request.Stranger{ID: p.ID, Name: p.Name, State: request.StrangerWaits}
		switch old, lost := findFormerSelf(state, p); {
		case slices.Contains(state.Expelled, p.ID):
			if slices.ContainsFunc(peers, func(next ring.Peer) bool { return next.ID != p.ID && next.RPC == p.RPC }) {
				continue // skip the stale gossip entry of an expelled node whose address another process now uses
			}
			s.State = request.StrangerExpelled
		case checkFormatLevel(state, p) != nil:
			s.State = request.StrangerOld
		case lost && op.opts.Health.Up(old.ID):
			continue // either the member is back on its old directory and gossip is stale, or we will soon find it down
		case lost:
			s.State = request.StrangerEmpty
			s.Former = old.ID
		case addsNodes(state) && !op.displacesMember(state, p):
			continue
		}
		found = append(found, s)
	}
	return found
}

// findFormerSelf returns the member that p was before it lost its disk: one with p's name and RPC address but a different
// ID. With the setting auto_manage, names are unique and so suffice. That member may still count as up, because failure
// detection takes time.
func findFormerSelf(state *ring.State, p ring.Peer) (ring.Member, bool) {
	i := slices.IndexFunc(state.Members, func(m ring.Member) bool {
		isSameNode := m.Name == p.Name && (m.RPC == p.RPC || state.Settings.AutoManage)
		return m.ID != p.ID && m.Going == "" && isSameNode
	})
	if i < 0 || p.Name == "" || p.RPC == "" {
		return ring.Member{}, false
	}
	return state.Members[i], true
}

// countTokensEnding counts the tokens that expire within a week, for Status.Ending.
func (op *Operator) countTokensEnding(expiring []request.Expiry) (n int) {
	for _, e := range expiring {
		if e.Kind == request.ExpiryToken && e.At.Sub(op.opts.Clock.Now()) < 7*24*time.Hour {
			n++
		}
	}
	return n
}

const (
	// diskForecastHorizon limits how far the growth of the last few hours is extrapolated to predict a full disk.
	diskForecastHorizon = 3 * 24 * time.Hour
	// maxExtrapolation limits that to a multiple of the uptime, because growth just after a start says little.
	maxExtrapolation = 24
)

// forecastFull returns the time until free bytes are used up at a rate in bytes per second, or 0 if that is beyond the
// horizon.
func forecastFull(free, rate float64, uptime time.Duration) time.Duration {
	horizon := min(diskForecastHorizon.Seconds(), maxExtrapolation*uptime.Seconds())
	if free <= 0 || free >= rate*horizon {
		return 0
	}
	return time.Duration(free / rate * float64(time.Second))
}

// diskStatus returns this node's disk space, or nil if the file system does not report it.
func (op *Operator) diskStatus() *request.Disk {
	s := op.opts.Store.Space.State()
	if !s.Known {
		return nil
	}
	disk := &request.Disk{Free: int64(s.Free), Total: int64(s.Total), Mark: int64(s.Low)}
	disk.FullIn = forecastFull(float64(disk.Free-disk.Mark), s.Loss, op.timeSince(op.started))
	return disk
}

// storeSizeTimeout bounds the wait for Pebble's mutex, because a node whose disk hangs must still report its status.
const storeSizeTimeout = 100 * time.Millisecond

// storeSize returns the size of the store's files. It returns 0 if the store has failed or hangs, which the status
// reports elsewhere.
func (op *Operator) storeSize(ctx context.Context) int64 {
	ctx, cancel := context.WithTimeout(ctx, storeSizeTimeout)
	defer cancel()
	stats, err := op.opts.Store.Stats(ctx)
	if err != nil {
		return 0
	}
	return int64(stats.DiskBytes)
}
