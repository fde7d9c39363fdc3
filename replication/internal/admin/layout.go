package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/rebalance"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Cluster returns the cluster ID, or "" if this node has no cluster state yet.
func (op *Operator) Cluster() string {
	if state := op.opts.Agent.ClusterState(); state != nil {
		return state.Cluster
	}
	return ""
}

// Layout returns the replicas of each partition, which lets clients route requests directly to a replica. It is zero if
// this node has no cluster state yet.
func (op *Operator) Layout() request.Layout {
	return op.buildLayout(op.opts.Agent.ClusterState())
}

func (op *Operator) buildLayout(state *ring.State) request.Layout {
	if state == nil {
		return request.Layout{}
	}
	l := request.Layout{Cluster: state.Cluster, Document: state.Name(), Level: state.Format, Partitions: state.Partitions}
	for _, b := range state.Buckets {
		if b.Coordinator == "" {
			continue
		}
		if l.Coordinators == nil {
			l.Coordinators = make(map[string]string)
		}
		l.Coordinators[b.Name] = b.Coordinator
	}

	for _, ix := range state.Indexes {
		if ix.Fields[0] != ring.PartitionField {
			continue
		}
		if l.PartitionIndexes == nil {
			l.PartitionIndexes = make(map[string][]string)
		}
		l.PartitionIndexes[ix.Bucket] = append(l.PartitionIndexes[ix.Bucket], ix.Name)
	}

	index := make(map[ring.NodeID]int, len(state.Members))
	for i, m := range state.Members {
		index[m.ID] = i
		status := op.memberStatus(state, m, 0)
		l.Nodes = append(l.Nodes, request.LayoutNode{ID: m.ID, Name: m.Name, Zone: m.Zone, HTTP: status.HTTP, Up: status.Health == request.HealthUp})
	}
	for p := range state.Layout {
		replicas := state.Primaries(ring.Partition(p))
		row := make([]int, len(replicas))
		for i, id := range replicas {
			row[i] = index[id]
		}
		l.Replicas = append(l.Replicas, slices.Clip(row))
	}
	for _, p := range op.opts.Members.Peers() {
		if slices.Contains(state.Left, p.ID) {
			l.Left = append(l.Left, p.Name)
		}
	}
	l.LeftNames = slices.Clone(state.LeftNames)
	l.Staged = describeSteps(state, state.Staged)
	l.Change = changeStatus(state)
	return l
}

// changeStatus summarizes the layout change (rebalance) in progress from the cluster state alone, or returns nil if
// there is none. A partition counts as part of the change if its replica assignment was modified in or after the
// cluster state version that started the change.
func changeStatus(state *ring.State) *request.ChangeStatus {
	if state.Change == nil {
		return nil
	}
	s := &request.ChangeStatus{
		Applied: state.Change.Applied, Steps: describeSteps(state, state.Change.Steps), Paused: state.Change.Paused, Reverting: state.Change.Reverting,
		Phases: make(map[ring.Phase]int), Nodes: []request.ChangeNode{},
	}
	for _, entry := range state.Layout {
		if entry.Changed >= state.Change.Applied {
			s.Partitions++
			s.Phases[entry.Phase]++
		}
	}
	return s
}

// describeSteps converts layout steps to their API form, with node names in place of IDs.
func describeSteps(state *ring.State, steps []ring.Step) []request.LayoutStep {
	var converted []request.LayoutStep
	for _, s := range steps {
		step := request.LayoutStep{Verb: s.Verb, Node: state.NameOf(s.Node), Expel: s.Going == ring.Expelled, Weight: s.Weight, Zone: s.Zone, AllowFewerCopies: s.AllowFewerCopies}
		switch {
		case s.Verb == ring.VerbReplicas:
			step = request.LayoutStep{Verb: s.Verb, Replicas: s.Replicas}
		case s.Member != nil && s.Verb == ring.VerbAdd:
			step.Node = s.Member.Name
			step.Weight = s.Member.Weight
			step.Zone = &s.Member.Zone
		case s.Member != nil:
			step.With = s.Member.Name
			step.Weight = s.Member.Weight
			step.Zone = &s.Member.Zone
		}
		converted = append(converted, step)
	}
	return converted
}

// LayoutProgress is like Layout, but adds each member's progress in the current layout change and the reasons why the
// change is blocked. It queries all members and waits at most a second.
func (op *Operator) LayoutProgress(ctx context.Context) request.Layout {
	state := op.opts.Agent.ClusterState()
	l := op.buildLayout(state)
	if l.Change == nil {
		return l
	}
	v := changeView{op: op, state: state, transfers: countTransfers(state)}
	v.reports = op.opts.Rebalancer.QuickReports(ctx, state.Members)
	v.typical = v.typicalBytes()
	for _, m := range state.Members {
		if n := v.memberProgress(m); n.Partitions > 0 || n.Going != "" || n.Silent || n.Sent > 0 || len(n.Waiting) > 0 {
			l.Change.Nodes = append(l.Change.Nodes, n)
		}
	}
	l.Change.Waiting = v.waitReasons()
	return l
}

// changeView combines the cluster state with the members' progress reports for a layout change.
type changeView struct {
	op        *Operator
	state     *ring.State
	transfers map[ring.NodeID]transferCounts
	reports   map[ring.NodeID]*rebalance.Report // each member's rebalance progress; unresponsive members have no entry
	typical   int64                             // estimated bytes per partition; 0 if unknown
}

// transferCounts counts the partitions that a layout change moves to or from a node.
type transferCounts struct {
	incoming int // partitions that the node has yet to receive
	outgoing int // partitions that the node has yet to hand over to other nodes
	serving  int // partitions that have already moved, and that the node now serves
	kept     int // incoming partitions that the node stores already, and only compares because their set shrinks
}

func countTransfers(state *ring.State) map[ring.NodeID]transferCounts {
	parts := make(map[ring.NodeID]transferCounts)
	count := func(ids, except []ring.NodeID, give, serves int) {
		for _, id := range ids {
			if !slices.Contains(except, id) {
				p := parts[id]
				parts[id] = transferCounts{p.incoming, p.outgoing + give, p.serving + serves, p.kept}
			}
		}
	}
	for _, e := range state.Layout {
		if e.Changed < state.Change.Applied {
			continue
		}
		switch e.Phase {
		case ring.PhaseWait, ring.PhaseCopy:
			for _, id := range rebalance.Copiers(e) {
				p := parts[id]
				p.incoming++
				if slices.Contains(e.Serving, id) {
					p.kept++
				}
				parts[id] = p
			}
			count(e.Serving, e.Next, 1, 0)
		case ring.PhaseBack:
			// The rebalance is being reverted, so the partition's new replicas hand their data back to the old
			// replicas.
			count(e.Next, e.Serving, 1, 0)
		case ring.PhaseSwitch, ring.PhaseDrop:
			count(e.Former, e.Serving, 1, 0)
			count(e.Serving, nil, 0, 1)
		case ring.PhaseSteady:
			count(e.Serving, nil, 0, 1)
		}
	}
	return parts
}

// typicalBytes estimates the size of a partition from the transfers that have started, or from the local partitions if
// none has.
func (v *changeView) typicalBytes() int64 {
	bytes, partitions := int64(0), 0
	for _, r := range v.reports {
		bytes = bytes + r.Fetched + r.Remaining
		partitions = partitions + r.Received + r.Copying
	}
	if partitions == 0 {
		return v.op.averageBytes(v.state)
	}
	return bytes / int64(partitions)
}

func (v *changeView) memberProgress(m ring.Member) request.ChangeNode {
	n := request.ChangeNode{ID: m.ID, Name: m.Name, Going: m.Going, Waiting: v.memberWaitReasons(m)}
	part, taken := v.transfers[m.ID], 0
	if v.state.IsJoining(m.ID) {
		taken = part.serving // it has received all of them in this rebalance
	}
	r := v.reports[m.ID]
	n.Silent = r == nil && m.Going != ring.Expelled
	if r == nil {
		r = &rebalance.Report{}
	}
	taken = max(taken, r.Received)
	n.Partitions = part.incoming + part.outgoing + taken + r.HandedOver
	n.Done = taken + r.HandedOver
	n.Moved = r.Fetched
	n.Sent = r.Sent
	n.Holds = part.outgoing
	n.Leftovers = r.Leftovers
	n.Hints = r.Hints
	n.Rate = r.RateIn
	if part.incoming+taken == 0 {
		n.Rate = r.RateOut
	}
	unbegun := max(0, part.incoming-part.kept-r.Copying)
	if remaining := r.Remaining + int64(unbegun)*v.typical; unbegun == 0 || v.typical > 0 {
		n.Bytes = n.Moved + remaining
		if n.Rate > 0 && remaining > 0 {
			n.Left = time.Duration(float64(remaining) / float64(n.Rate) * float64(time.Second))
		}
	}
	return n
}

// maxReasonBytes bounds the length of an error text received from another node.
const maxReasonBytes = 300

// amendAdviceDelay is how long a node must be unresponsive during a rebalance before the status advises the operator to
// expel it. The delay keeps an ordinary restart from triggering that advice.
const amendAdviceDelay = time.Minute

// waitReasons returns one sentence for each thing that blocks the layout change, or nil if it is making progress.
func (v *changeView) waitReasons() []string {
	var reasons []string
	add := func(format string, args ...any) { reasons = append(reasons, fmt.Sprintf(format, args...)) }
	if v.state.Change.Paused {
		add("paused; to continue, run henge layout resume")
	}
	responsive := 0
	for _, id := range v.state.Voters {
		if v.reports[id] != nil {
			responsive++
		}
	}
	if driver := v.reports[v.op.layoutLeader(v.state)]; responsive <= len(v.state.Voters)/2 {
		add("waiting for a majority of voters: %d of %d are reachable", responsive, len(v.state.Voters))
	} else if driver != nil && driver.ProposalError != "" {
		add("cannot commit the next phase: %s", truncateReason(driver.ProposalError))
	}
	if n := v.countWithoutMajority(); n > 0 {
		add("waiting for a majority of the old replicas of %s", humanize.Count(n, "partition"))
	}
	for _, m := range v.state.Members {
		for _, why := range v.memberWaitReasons(m) {
			add("%s %s", m.Name, why)
		}
	}
	return reasons
}

// countWithoutMajority counts the moving partitions that cannot advance to their next rebalance phase because no
// majority of their old replicas responds.
func (v *changeView) countWithoutMajority() int {
	n := 0
	for _, e := range v.state.Layout {
		var old []ring.NodeID
		switch e.Phase {
		case ring.PhaseCopy:
			old = e.Serving
		case ring.PhaseSwitch:
			old = e.Former
		case ring.PhaseBack:
			old = e.Next
		case ring.PhaseSteady, ring.PhaseWait, ring.PhaseDrop:
		}
		responsive := len(slices.DeleteFunc(slices.Clone(old), func(id ring.NodeID) bool { return v.reports[id] == nil }))
		if responsive < v.state.MajorityOf(old) {
			n++
		}
	}
	return n
}

// memberWaitReasons returns the reasons why a member is holding up the layout change, each phrased to follow the
// member's name.
func (v *changeView) memberWaitReasons(m ring.Member) []string {
	r := v.reports[m.ID]
	switch {
	case m.Going == ring.Expelled:
		return nil // a layout change never waits for an expelled member
	case r == nil:
		return []string{v.describeUnresponsive(m)}
	}
	var reasons []string
	add := func(format string, args ...any) { reasons = append(reasons, fmt.Sprintf(format, args...)) }
	if r.Space.Low {
		add("is low on disk space: %s free (watermark %s)", request.Size(r.Space.Free), request.Size(r.Space.Watermark))
	}
	if r.Error != "" && !v.isAboutDownMember(r.Error) {
		add("is retrying: %s", truncateReason(r.Error))
	}
	if m.Going == ring.Leaves && v.transfers[m.ID].outgoing == 0 && (r.Hints > 0 || r.Leftovers > 0) {
		add("can leave once it has handed over %s and %s", humanize.Count(r.Hints, "hint"), formatLeftovers(r.Leftovers))
	}
	return reasons
}

// isAboutDownMember reports whether a transfer's error only repeats that a member is down, which has its own reason.
func (v *changeView) isAboutDownMember(text string) bool {
	return slices.ContainsFunc(v.op.observeMembers(v.state).Down(), func(m ring.Member) bool {
		return strings.Contains(text, m.ID.String()) || strings.Contains(text, m.RPC+":")
	})
}

// describeUnresponsive reports how long a member has been unresponsive, and whether that blocks the layout change.
func (v *changeView) describeUnresponsive(m ring.Member) string {
	text := "did not respond within a second"
	if v.op.opts.Health.Up(m.ID) { // the failure detector has the member as up, so only its progress report is late
		text = "has not reported its progress yet"
	}
	since := v.op.opts.Rebalancer.UnresponsiveSince(m.ID)
	if downSince := v.op.opts.Health.Node(m.ID).Since; !downSince.IsZero() && (since.IsZero() || downSince.Before(since)) {
		since = downSince
	}
	downtime := time.Duration(0)
	if !since.IsZero() {
		downtime = v.op.opts.Clock.Now().Sub(since).Round(time.Second)
	}
	if downtime > time.Second {
		text = fmt.Sprintf("has not answered for %s", downtime)
	}
	if p := v.transfers[m.ID]; p.incoming+p.outgoing > 0 || m.Going == ring.Leaves {
		text += ", and the change is waiting for it"
		if downtime > amendAdviceDelay && !v.state.Settings.AutoManage { // with that setting, the status says whether to act
			text += "; if it is permanently lost, henge status says how to continue without it"
		}
	}
	return text
}

// formatLeftovers formats the number of objects that a node stores for partitions that it no longer replicates. The
// count stops at request.MaxLeftovers.
func formatLeftovers(n int) string {
	if n >= request.MaxLeftovers {
		return fmt.Sprintf("%d objects or more", n)
	}
	return humanize.Count(n, "object")
}

func truncateReason(reason string) string {
	if len(reason) > maxReasonBytes {
		reason = reason[:maxReasonBytes] + "..."
	}
	return strings.ToValidUTF8(reason, "?")
}
