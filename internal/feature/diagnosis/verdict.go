package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Facts is the input of a diagnosis.
type Facts struct {
	Now     time.Time          // its location is the time zone of the output
	Nodes   []request.NodeView // Nodes[0] is the local node, whose Status must be set
	Layout  request.Layout
	Buckets []Bucket
	Timeout time.Duration // the cluster's request timeout; 0 means the default
}

// Bucket holds a bucket's effective default quorums.
type Bucket struct {
	Name         string
	R, W         request.Count
	Strict       bool
	Linearizable bool
}

// verdictBuilder accumulates the explanation and the advice of a verdict.
type verdictBuilder struct {
	Facts
	local         *request.Status
	statuses      map[ring.NodeID]*request.Status
	skipTolerance bool // omit the analysis of the next failure, whose cost is members times partitions
	outages       outages
	why           []string
	todo          []request.Todo
}

// Diagnose returns the verdict for a cluster.
func Diagnose(f Facts) request.Verdict { return (&verdictBuilder{Facts: f}).diagnose() }

// NeedsAttention reports whether some keys are unavailable or an operator should take action.
func NeedsAttention(f Facts) bool {
	v := (&verdictBuilder{Facts: f, skipTolerance: true}).diagnose()
	return !v.All || len(v.Todo) > 0
}

// MembershipAdvice returns the part of the verdict's advice that concerns missing members and nodes that are not
// members, for the log and for errors. The local node must have a cluster state.
func MembershipAdvice(f Facts) []request.Todo {
	vb := &verdictBuilder{Facts: f}
	vb.indexStatuses()
	vb.outages = vb.classifyOutages()

	vb.adviseRestarts()
	vb.adviseLayoutChanges()
	return vb.todo
}

func (vb *verdictBuilder) indexStatuses() {
	vb.local = vb.Nodes[0].Status
	vb.statuses = make(map[ring.NodeID]*request.Status, len(vb.Nodes))
	for _, n := range vb.Nodes {
		vb.statuses[n.ID] = n.Status
	}
}

func (vb *verdictBuilder) diagnose() request.Verdict {
	vb.indexStatuses()

	var v request.Verdict
	switch {
	case vb.local.Document.IsZero():
		v.Text = fmt.Sprintf("No key can be read or written yet: %s.", NotReadyReason(vb.local.Waiting))
		vb.addAlarms()
	case vb.local.Expelled:
		v.Text = fmt.Sprintf("%s is not serving and cannot report on the cluster: query another node.", vb.local.Name)
		vb.addAlarms()
	default:
		vb.outages = vb.classifyOutages()
		vb.explainAutoManage()

		// A member that only this node cannot reach still takes part in the majorities of other coordinators.
		running := vb.nodeCapabilities(func(m request.MemberStatus) bool { return !vb.hasFailed(m) })
		v.WithoutMajority = running.countWithoutMajority(vb.Layout)
		v.Text, v.All = vb.describeAvailability(v.WithoutMajority)
		if !vb.skipTolerance {
			vb.explainFaultTolerance(v)
			vb.explainZones(v)
		}
		vb.explainSingleCopy()
		vb.explainHintBacklog()
		for _, name := range vb.Layout.Left { // not a todo, because every decommission would then raise an alert
			vb.addReason("%s has left the cluster: stop it, or add it again (%s).", name, withApply([]string{humanize.ShellCommand("henge", "layout", "stage", "add", name)}))
		}
		if change := vb.Layout.Change; change != nil && change.Paused { // not a todo, because the operator chose it
			vb.addReason("The layout change is paused: to continue, run henge layout resume.")
		}
		vb.addRemedies()
		vb.adviseExpiries()
		vb.explainUnsupportedCommands()
		vb.explainIndexes()
		for _, g := range vb.outages.gray {
			v.Degraded = append(v.Degraded, g.Degraded)
		}
		vb.addAlarms()
	}

	v.Text = humanize.EscapeUnprintable(v.Text)
	v.Why = humanize.EscapeUnprintable(strings.Join(vb.why, " "))
	v.Todo = vb.todo
	for i := range v.Todo {
		v.Todo[i].Text = humanize.EscapeUnprintable(v.Todo[i].Text)
	}
	return v
}

// explainAutoManage says what the cluster is about to do by itself, or why it does nothing.
func (vb *verdictBuilder) explainAutoManage() {
	for _, n := range vb.Nodes {
		if s := n.Status; s != nil && s.AutoManage != "" && !slices.Contains(s.Alarms, s.AutoManage) {
			vb.addReason("%s.", s.AutoManage)
			break
		}
	}
	for _, n := range vb.Nodes {
		if n.Status != nil && n.Status.LeaveObstacle != "" {
			vb.addReason("%s waits to leave the cluster (%s).", n.Name, n.Status.LeaveObstacle)
		}
		if n.Status != nil && n.Status.StopObstacle != "" {
			vb.addReason("%s waits to shut down (%s).", n.Name, n.Status.StopObstacle)
		}
	}
}

// adviseOnMissing adds advice about missing members, and marks it as optional if the cluster is about to remove the
// only one by itself.
func (vb *verdictBuilder) adviseOnMissing(advise func()) {
	first := len(vb.todo)
	advise()

	missing := slices.Concat(vb.outages.down, vb.outages.unresponsive, vb.outages.wiped)
	isRemoving := func(n request.NodeView) bool { return n.Status != nil && n.Status.Removing == missing[0].ID }
	if len(missing) != 1 || !slices.ContainsFunc(vb.Nodes, isRemoving) {
		return
	}
	for i := first; i < len(vb.todo); i++ {
		vb.todo[i].Text = "Optional: " + humanize.LowerFirst(vb.todo[i].Text)
	}
}

// NotReadyReason extracts why a node is not ready from the Waiting field of its status.
func NotReadyReason(waiting string) string {
	return strings.TrimPrefix(waiting, request.ErrNotReady.Error()+": ")
}

// addReason appends a sentence to the explanation.
func (vb *verdictBuilder) addReason(format string, args ...any) {
	vb.why = append(vb.why, fmt.Sprintf(format, args...))
}

// addTodo appends a piece of advice. command may be empty.
func (vb *verdictBuilder) addTodo(command, format string, args ...any) {
	vb.todo = append(vb.todo, request.Todo{Text: fmt.Sprintf(format, args...), Command: command})
}

func (vb *verdictBuilder) addAlarms() {
	for _, text := range GroupByMessage(vb.Nodes, func(s *request.Status) []string { return s.Alarms }) {
		vb.addTodo("", "ALARM: %s", text)
	}
}

// GroupByMessage extracts messages from each node's status with the given function. It returns one line for each
// distinct non-empty message, prefixed with the names of the nodes that report that message.
func GroupByMessage(nodes []request.NodeView, extract func(*request.Status) []string) []string {
	var lines []string
	reporters := make(map[string][]string)
	for _, n := range slices.SortedStableFunc(slices.Values(nodes), func(a, b request.NodeView) int { return strings.Compare(a.Name, b.Name) }) {
		if n.Status == nil {
			continue
		}
		for _, text := range extract(n.Status) {
			if reporters[text] == nil && text != "" {
				lines = append(lines, text)
			}
			reporters[text] = append(reporters[text], n.Name)
		}
	}
	for i, text := range lines {
		lines[i] = strings.Join(reporters[text], ", ") + ": " + text
	}
	return lines
}

// statusOf returns a node's own status, or nil if it was not queried or did not respond.
func (vb *verdictBuilder) statusOf(id ring.NodeID) *request.Status { return vb.statuses[id] }

// hasFailed reports whether the member is down for every purpose. One that has supplied a status is only cut off.
func (vb *verdictBuilder) hasFailed(m request.MemberStatus) bool {
	return !isUp(m) && vb.statusOf(m.ID) == nil
}

func isUp(m request.MemberStatus) bool { return m.Health == request.HealthUp }
