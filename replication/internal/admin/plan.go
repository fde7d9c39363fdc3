package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/rebalance"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Plan returns what applying the staged layout steps would do. Data sizes are estimated from this node's partitions,
// and free disk space is queried from each node.
//
// It returns request.ErrUnsafe if nothing is staged or the steps are invalid, and request.ErrChanging if a layout
// change is in progress.
func (op *Operator) Plan(ctx context.Context) (request.Plan, error) {
	if _, err := op.clusterState(); err != nil {
		return request.Plan{}, err
	}
	op.catchUpWithMembers(ctx) // fetch the newest cluster state, because a layout step may just have been staged through another node
	return op.planStaged(ctx, op.opts.Agent.ClusterState())
}

func (op *Operator) planStaged(ctx context.Context, state *ring.State) (request.Plan, error) {
	pruned := withoutObsoleteSteps(state, nil)
	staged, err := pruned.Plan()
	if err != nil {
		return request.Plan{}, err
	}
	p := planBuilder{op: op, state: state, steps: pruned.Staged, staged: staged, nodes: make(map[ring.NodeID]*request.PlanNode)}
	p.size = op.partitionBytes(state)
	p.reports = op.opts.Rebalancer.QuickReports(ctx, staged.Members)
	p.running = op.findRunningLeavers(ctx, pruned.Staged)
	return p.build(), nil
}

// findRunningLeavers returns those of the nodes that the steps remove that can hand over their data. That includes a
// slow node, which the failure detector has marked down but which responds when given more time.
func (op *Operator) findRunningLeavers(ctx context.Context, steps []ring.Step) (running []ring.NodeID) {
	responds := make([]bool, len(steps))
	var pings sync.WaitGroup
	for i, s := range steps {
		if s.Going == "" {
			continue
		}
		health := op.opts.Health.State(s.Node)
		responds[i] = health == request.HealthUp
		if health == request.HealthDown {
			pings.Go(func() { _, responds[i] = op.ping(ctx, s.Node) })
		}
	}
	pings.Wait()
	for i, s := range steps {
		if responds[i] {
			running = append(running, s.Node)
		}
	}
	return running
}

// planBuilder holds the intermediate state for computing a rebalance plan (Operator.Plan).
type planBuilder struct {
	op     *Operator
	state  *ring.State
	steps  []ring.Step // the staged layout steps that are still applicable
	staged *ring.Plan
	nodes  map[ring.NodeID]*request.PlanNode
	size   []int64 // estimated bytes per partition

	reports map[ring.NodeID]*rebalance.Report // for each node's free disk space; unresponsive nodes have no entry
	running []ring.NodeID                     // the result of findRunningLeavers
}

func (p *planBuilder) build() request.Plan {
	plan := request.Plan{Hash: p.staged.Hash, Document: p.state.Name(), Steps: describeSteps(p.state, p.steps)}
	for _, m := range p.staged.Members {
		p.nodes[m.ID] = &request.PlanNode{ID: m.ID, Name: m.Name, Zone: m.Zone, Weight: m.Weight, Going: m.Going}
	}

	plan.LowestReplicas = p.minReplicas()
	plan.LowestZones = p.minReplicas()
	replicas := p.state.Replicas
	for i, entry := range p.state.Layout {
		p.addPartition(&plan, ring.Partition(i), entry.Serving, p.staged.Sets[i])
		replicas = min(replicas, len(entry.Serving))
	}
	plan.ReplicationBefore = p.describeReplication(replicas)
	plan.ReplicationAfter = p.describeReplication(len(p.staged.Sets[0]))

	var slowest, steps time.Duration
	keys := p.op.averageKeys(p.state)
	for _, m := range p.staged.Members {
		n := p.nodes[m.ID]
		if refusal := p.checkDiskSpace(n); refusal != "" {
			plan.Refusals = append(plan.Refusals, refusal)
		}
		plan.Nodes = append(plan.Nodes, *n)
		slowest = max(slowest, p.estimateTransfers(n, keys))
		copies := n.Gains
		if plan.ReplicationAfter.Replicas < replicas { // the remaining replicas copy too; see rebalance.Copiers
			copies = n.After
		}
		steps = max(steps, rebalance.EstimatePhaseOverhead(copies, n.BytesIn))
	}
	plan.Time = steps + slowest
	plan.Before = computeBalance(p.state.Members, p.nodes, func(n *request.PlanNode) int { return n.Before })
	plan.After = computeBalance(remainingMembers(p.staged.Members), p.nodes, func(n *request.PlanNode) int { return n.After })
	plan.Survives = len(remainingMembers(p.staged.Members)) > 2
	plan.Refusals = append(plan.Refusals, p.checkLeavingNodes()...)
	if err := p.op.checkJoiningNodes(p.state, p.steps); err != nil { // the member may have failed after the steps were staged
		plan.Refusals = append(plan.Refusals, strings.TrimPrefix(err.Error(), request.ErrUnsafe.Error()+": "))
	}
	plan.Warnings = p.collectWarnings(plan)
	return plan
}

// minReplicas returns the lower of the replication factors before and after the change.
func (p *planBuilder) minReplicas() int { return min(p.state.Replicas, p.staged.Replicas) }

// estimateTransfers estimates how long a node takes to send and receive its partitions, each with the given number of
// keys, under the current client load. Any member's clients count, because a transfer runs at the rate of its slower end.
func (p *planBuilder) estimateTransfers(n *request.PlanNode, keys int64) time.Duration {
	rate := p.state.Settings.TransferRate()
	objects := int64(n.Gains) * keys
	unthrottled := max(rebalance.EstimateTransfer(objects, n.BytesIn, rate), rebalance.EstimateTransfer(0, n.BytesOut, rate))
	for _, report := range p.reports {
		if report != nil && report.HasClients {
			return background.EstimateThrottled(unthrottled, rate)
		}
	}
	return unthrottled
}

// addPartition adds one partition's move from its old replica set to its new one to the totals of the rebalance plan.
func (p *planBuilder) addPartition(plan *request.Plan, at ring.Partition, before, after []ring.NodeID) {
	for _, id := range before {
		p.nodes[id].Before++
	}
	moves := 0
	size := p.size[at]
	for _, id := range after {
		n := p.nodes[id]
		if n.After++; slices.Contains(before, id) {
			continue
		}
		n.Gains++
		n.BytesIn += size
		moves++
		if from := p.sourceNode(before); from != nil {
			from.BytesOut += size
		}
	}
	for _, id := range before {
		if !slices.Contains(after, id) {
			p.nodes[id].Loses++
		}
	}
	if moves == 0 && len(before) == len(after) {
		return
	}
	plan.Partitions++
	plan.Moves += moves
	plan.Bytes += int64(moves) * size
	for _, set := range [][]ring.NodeID{before, after} {
		up := slices.DeleteFunc(slices.Clone(set), func(id ring.NodeID) bool { return !p.isOnline(id) })
		zones := make(map[string]bool)
		for _, id := range up {
			zones[cmp.Or(p.nodes[id].Zone, id.String())] = true
		}
		plan.LowestReplicas = min(plan.LowestReplicas, len(up))
		plan.LowestZones = min(plan.LowestZones, len(zones))
	}
}

// isOnline reports whether a node is up and has responded to this plan's query. The failure detector alone can take
// several seconds to notice the crash of a node that receives no requests.
func (p *planBuilder) isOnline(id ring.NodeID) bool {
	wasQueried := p.state.IsMember(id) && p.nodes[id].Going != ring.Expelled
	return p.op.opts.Health.Up(id) && (!wasQueried || p.reports[id] != nil)
}

// sourceNode returns the replica that is expected to send a partition: the first one that is up, or nil.
func (p *planBuilder) sourceNode(before []ring.NodeID) *request.PlanNode {
	for _, id := range before {
		if p.isOnline(id) {
			return p.nodes[id]
		}
	}
	return nil
}

// checkDiskSpace records a node's free space in n, and returns a reason to reject the rebalance plan if the incoming
// partitions would push the node below its low-space watermark, where it rejects puts. Outgoing partitions are not
// subtracted, because they are deleted only at the end of the rebalance.
func (p *planBuilder) checkDiskSpace(n *request.PlanNode) string {
	r := p.reports[n.ID]
	if r == nil || !r.Space.Known {
		return ""
	}
	n.Free = r.Space.Free
	n.Mark = r.Space.Watermark
	if n.Gains == 0 {
		return ""
	}
	return describeShortfall(n.Name, n.BytesIn, r.Space)
}

// describeShortfall returns why a node cannot receive the given bytes, or "".
func describeShortfall(name string, incoming int64, space rebalance.Space) string {
	shortfall := incoming + space.Watermark - space.Free
	if !space.Known || shortfall <= 0 {
		return ""
	}
	return fmt.Sprintf("%s needs %s more disk space: it would receive about %s, has %s free, and rejects puts below %s",
		name, request.Size(shortfall), request.Size(incoming), request.Size(space.Free), request.Size(space.Watermark))
}

// computeBalance returns the extremes of the members' deviation from their weighted share of partitions.
func computeBalance(members []ring.Member, nodes map[ring.NodeID]*request.PlanNode, partitionCount func(*request.PlanNode) int) request.Balance {
	weight, total := 0, 0
	for _, m := range members {
		weight += m.Weight
		total += partitionCount(nodes[m.ID])
	}
	var b request.Balance
	for i, m := range members {
		off := float64(partitionCount(nodes[m.ID])) - float64(total)*float64(m.Weight)/float64(max(weight, 1))
		if i == 0 {
			b = request.Balance{Low: off, High: off}
		}
		b.Low = min(b.Low, off)
		b.High = max(b.High, off)
	}
	return b
}

// remainingMembers returns the members that are neither leaving nor expelled.
func remainingMembers(members []ring.Member) []ring.Member {
	return slices.DeleteFunc(slices.Clone(members), func(m ring.Member) bool { return m.Going != "" })
}

// checkLeavingNodes returns a reason to reject the rebalance plan for each leaving node that is down, because the
// rebalance would wait indefinitely for its data, and for a leave that would block the removal of a member that is down.
func (p *planBuilder) checkLeavingNodes() (refusals []string) {
	if slices.ContainsFunc(p.steps, func(s ring.Step) bool { return s.Verb == ring.VerbRemove && s.Going == ring.Leaves }) {
		if obstacle := p.op.observeMembers(p.state).CheckLeave(remainingMembers(p.staged.Members)); obstacle != nil {
			refusals = append(refusals, obstacle.Cause+"; start or replace the members that are down first")
		}
	}

	for _, s := range p.steps {
		if s.Going != ring.Leaves || slices.Contains(p.running, s.Node) {
			continue
		}
		args := []string{"henge", "layout", "stage", string(s.Verb), s.Node.String()}
		if s.Member != nil {
			args = append(args, s.Member.ID.String())
		}
		refusals = append(refusals, fmt.Sprintf("%s is down and cannot hand over its data; start it or, if it is permanently lost, run %s",
			p.state.NameOf(s.Node), humanize.ShellCommand(append(args, "--expel")...)))
	}
	return refusals
}

// collectWarnings returns the risks of a rebalance plan that do not prevent applying it.
func (p *planBuilder) collectWarnings(plan request.Plan) []string {
	var warnings []string
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	for _, m := range p.staged.Members {
		if !p.state.IsMember(m.ID) {
			continue
		}
		switch up := slices.Contains(p.running, m.ID); {
		case m.Going == ring.Expelled && up:
			warn("%s is up, and expelling it loses any data that only it has; omit --expel so that it hands over its data", m.Name)
		case m.Going == ring.Expelled:
			warn("%s can never rejoin, and the hints that it stores for other nodes will be lost", m.Name)
		}
	}
	for _, n := range plan.Nodes {
		switch r := p.reports[n.ID]; {
		case n.Gains == 0:
		case r == nil:
			warn("%s did not respond, so it is unknown whether it has disk space for %s", n.Name, request.Size(n.BytesIn))
		case !r.Space.Known:
			warn("%s cannot read its free disk space, so it is unknown whether %s will fit", n.Name, request.Size(n.BytesIn))
		}
	}
	if i := slices.IndexFunc(p.state.Buckets, func(b ring.Bucket) bool { return ring.HasPartitionKeys(b.Name) }); i >= 0 {
		warn("the sizes in this plan can be too low, because bucket %s has partition keys, and a large one makes its partition larger than the others", p.state.Buckets[i].Name)
	}
	after := len(remainingMembers(p.staged.Members))
	if after < 3 {
		warn("with only %d members left, the cluster state cannot be changed while one is down", after)
	}
	if p.state.Partitions < 8*after {
		warn("%d partitions are too few for %d members, so data will be distributed unevenly; to get more, move to a new cluster with henge backup and henge restore", p.state.Partitions, after)
	}
	if plan.LowestReplicas < p.minReplicas() {
		warn("during the change, some partitions have only %d of %d replicas online", plan.LowestReplicas, p.minReplicas())
	}
	return append(warnings, p.replicationWarnings(plan.ReplicationBefore.Replicas, plan.ReplicationAfter.Replicas)...)
}

// partitionBytes estimates the size of each partition. It uses the size on disk for local partitions, and their average
// for the rest.
func (op *Operator) partitionBytes(state *ring.State) []int64 {
	sizes := make([]int64, len(state.Layout))
	served := int64(0)
	sum := int64(0)
	for i := range state.Layout {
		at := ring.Partition(i)
		if !state.IsPrimary(at, op.self) {
			continue
		}
		n, err := op.opts.Store.Partitions.Bytes(at)
		if err != nil {
			op.opts.Logger.Warn("cannot read partition size", slog.Int("partition", i), slog.String("error", err.Error()))
			continue
		}
		sizes[i] = int64(n)
		served, sum = served+1, sum+sizes[i]
	}
	for i := range sizes {
		if served > 0 && !state.IsPrimary(ring.Partition(i), op.self) {
			sizes[i] = sum / served
		}
	}
	return sizes
}

// averageKeys returns the average number of objects in this node's partitions, or 0 if it is unknown.
func (op *Operator) averageKeys(state *ring.State) int64 {
	var partitions, sum int64
	for i := range state.Layout {
		if counts, known := op.opts.Store.Trees.Residue(ring.Partition(i)); known {
			partitions = partitions + 1
			sum = sum + int64(counts.Objects)
		}
	}
	return sum / max(partitions, 1)
}

// averageBytes returns the estimated average size of a partition, or 0 if it is unknown.
func (op *Operator) averageBytes(state *ring.State) int64 {
	sum := int64(0)
	for _, n := range op.partitionBytes(state) {
		sum += n
	}
	return sum / int64(len(state.Layout))
}
