package diagnosis

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// explainFaultTolerance describes the outages, and whether the cluster can tolerate another failure.
func (vb *verdictBuilder) explainFaultTolerance(v request.Verdict) {
	o := vb.outages
	if !v.All { // the verdict's first sentence already names the outages
		if n := len(o.unresponsive); n > 0 && n == len(vb.local.Members)-1 {
			vb.addReason("If %s, %s is cut off from the others.", humanize.Plural(n, "it is running", "they are running"), vb.local.Name)
		}
		return
	}
	for _, reason := range o.describe(vb) {
		vb.addReason("%s.", reason) // not capitalized, because it may begin with a node name
	}

	// Find the worst effect of one more failure.
	var singleNodes [][]int
	for i := range vb.Layout.Nodes {
		singleNodes = append(singleNodes, []int{i})
	}
	impact, _ := vb.worstImpact(singleNodes)
	allUp := !slices.ContainsFunc(vb.local.Members, func(m request.MemberStatus) bool {
		return vb.hasFailed(m) && m.Going != ring.Expelled && !o.isSlow(m.ID)
	})

	switch {
	case impact == "":
		vb.explainSwitchingOff(allUp)
	case allUp:
		vb.addReason("If a node fails, %s.", impact)
	default:
		vb.addReason("If one more fails, %s.", impact)
	}
}

// explainSingleCopy names the remedy if a cluster of several nodes keeps one copy of each key. It is not a todo, because
// that can be the right choice for a cache.
func (vb *verdictBuilder) explainSingleCopy() {
	const usualReplicas = 3
	if members := len(vb.local.Members); vb.local.Replicas == 1 && members > 1 && !vb.local.Changing {
		vb.addReason("Each key has one copy: to keep more, run henge layout stage replicas %d, then henge layout apply.", min(members, usualReplicas))
	}
}

// explainSwitchingOff says whether a node may be switched off, given that all quorums would survive it.
func (vb *verdictBuilder) explainSwitchingOff(allUp bool) {
	voters := 0
	for _, m := range vb.local.Members {
		voters += boolToInt(m.Votes)
	}

	switch warning := vb.warnAgainstStopping(); {
	case voters == 1: // say nothing: a separate alarm reports that "layout force" left only one Paxos voter
	case warning == warningLayoutChange && allUp:
		vb.addReason("Any node may fail.")
	case warning == warningLayoutChange:
		vb.addReason("A further node may fail.")
	case warning != "":
		vb.addReason("%s", warning)
	case slices.ContainsFunc(vb.Nodes, func(n request.NodeView) bool { return isStopping(n.Status) }): // say nothing: that node may be the only one to spare
	case allUp:
		vb.addReason("Any node may be switched off.")
	default:
		vb.addReason("A further node may fail, or be switched off.")
	}
}

const warningLayoutChange = "Do not switch off any node until the layout change is complete."

// warnAgainstStopping returns why no node should be stopped even if all quorums would survive it, or "".
func (vb *verdictBuilder) warnAgainstStopping() string {
	var unknown []string // members that count as up, but may have any problem
	for _, m := range vb.local.Members {
		if isUp(m) && m.Going != ring.Expelled && vb.statusOf(m.ID) == nil {
			unknown = append(unknown, m.Name)
		}
	}
	slices.Sort(unknown)
	quarantined := slices.IndexFunc(vb.Nodes, func(n request.NodeView) bool { return n.Status != nil && n.Status.SetAside.Fenced > 0 })

	switch {
	case len(vb.outages.gray) > 0: // without one of the healthy nodes, quorums would depend on the degraded one
		return "Do not switch off a healthy node until that is fixed."
	case len(unknown) > 0:
		return fmt.Sprintf("Do not switch off any node while the status of %s is missing.", humanize.List(unknown))
	case vb.local.Changing:
		return warningLayoutChange
	case len(vb.outages.links)+len(vb.outages.blocked) > 0: // two nodes with a broken link between them may depend on a third that reaches both
		return "Do not switch off any node until that is fixed."
	case quarantined >= 0:
		return fmt.Sprintf("Do not switch off any node yet: %s is still rebuilding quarantined partitions.", vb.Nodes[quarantined].Name)
	case len(vb.groupBySecrets()) > 1: // the restarted node might be the one whose secret is no longer trusted
		return "Do not restart any node while the secret files differ."
	}
	return ""
}

// CheckSafeToStop returns nil if every kind of request would still succeed without the given node. Otherwise it returns
// the reason why that node must keep running. It does not rely on members that wait to stop.
func CheckSafeToStop(f Facts, id ring.NodeID) error { return CheckSafeToStopAfter(f, id, isStopping) }

func isStopping(s *request.Status) bool { return s != nil && !s.StopRequestedAt.IsZero() }

// CheckSafeToStopAfter is like CheckSafeToStop, but stopsFirst selects the ready members that cannot be relied on.
func CheckSafeToStopAfter(f Facts, id ring.NodeID, stopsFirst func(*request.Status) bool) error {
	vb := &verdictBuilder{Facts: f}
	vb.indexStatuses()
	if vb.local.Document.IsZero() || vb.local.Expelled {
		return fmt.Errorf("%s cannot report on the cluster: %s", vb.local.Name, NotReadyReason(vb.local.Waiting))
	}
	if !slices.ContainsFunc(vb.local.Members, func(m request.MemberStatus) bool { return m.ID == id }) {
		return nil
	}

	// A member that is starting or shutting down responds, but cannot be relied on.
	remaining := vb.nodeCapabilities(func(m request.MemberStatus) bool {
		status := vb.statusOf(m.ID)
		isUnreliable := status != nil && (status.Waiting != "" || stopsFirst(status))
		return m.ID != id && isUp(m) && !isUnreliable
	})
	if impact := vb.describeUnavailability(vb.groupByUnavailability(remaining), remaining.countWithoutMajority(vb.Layout)); impact != "" {
		return fmt.Errorf("without this node, %s", impact)
	}

	// Stopping a degraded node is often the remedy.
	vb.outages = vb.classifyOutages()
	vb.outages.gray = slices.DeleteFunc(vb.outages.gray, func(g grayFailure) bool { return g.Node == id })
	if warning := vb.warnAgainstStopping(); warning != "" {
		problems := slices.Concat(vb.outages.describe(vb), []string{humanize.LowerFirst(strings.TrimSuffix(warning, "."))})
		return errors.New(strings.Join(problems, "; "))
	}
	return nil
}

// explainZones names the zones that have failed, or else says what the loss of one would cost.
func (vb *verdictBuilder) explainZones(v request.Verdict) {
	nodesByZone := make(map[string][]int)
	isZoneUp := make(map[string]bool)
	for i, n := range vb.Layout.Nodes {
		if n.Zone != "" {
			nodesByZone[n.Zone] = append(nodesByZone[n.Zone], i)
		}
	}
	for _, m := range vb.local.Members {
		isZoneUp[m.Zone] = isZoneUp[m.Zone] || !vb.hasFailed(m)
	}

	// Zones add nothing to what was said about nodes if there is only one, or if each has a single node.
	zones := slices.Sorted(maps.Keys(nodesByZone))
	if len(zones) < 2 || !slices.ContainsFunc(zones, func(zone string) bool { return len(nodesByZone[zone]) > 1 }) {
		return
	}

	var groups [][]int
	var failed []string
	for _, zone := range zones {
		groups = append(groups, nodesByZone[zone])
		if !isZoneUp[zone] {
			failed = append(failed, zone)
		}
	}
	if failed != nil {
		vb.addReason("No node of %s %s responds.", humanize.Plural(len(failed), "zone", "zones"), humanize.List(failed))
	}
	if failed != nil || !v.All {
		return
	}

	if impact, worst := vb.worstImpact(groups); impact != "" {
		vb.addReason("If zone %s fails, %s.", zones[worst], impact)
	} else {
		vb.addReason("The loss of any one zone leaves a majority of every key's replicas.")
	}
}

// worstImpact finds the group of nodes whose failure would make the most partitions unavailable, and describes the
// result. Nodes are indexes into Layout.Nodes. The text is empty if no group's failure would have an effect.
func (vb *verdictBuilder) worstImpact(groups [][]int) (text string, worst int) {
	current := vb.nodeCapabilities(isUp)
	highest := 0
	for g, group := range groups {
		remaining := nodeCapabilities{slices.Clone(current.asPrimary), slices.Clone(current.asFallback)}
		for _, i := range group {
			remaining.asPrimary[i] = nodeCounts{}
			remaining.asFallback[i] = nodeCounts{}
		}
		failed := vb.groupByUnavailability(remaining)
		withoutMajority := remaining.countWithoutMajority(vb.Layout)

		// Any partition without reads or writes outweighs those that only lack a majority.
		severity := withoutMajority
		for what := range failed {
			severity += (what.reads + what.writes) * (vb.Layout.Partitions + 1)
		}
		if severity > highest {
			highest, worst = severity, g
			text = vb.describeUnavailability(failed, withoutMajority)
		}
	}
	return text, worst
}
