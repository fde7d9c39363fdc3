package diagnosis

import (
	"maps"
	"slices"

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
	var unknown []string // members that count as up, but may have any problem
	for _, m := range vb.local.Members {
		voters += boolToInt(m.Votes)
		if isUp(m) && m.Going != ring.Expelled && vb.statusOf(m.ID) == nil {
			unknown = append(unknown, m.Name)
		}
	}
	slices.Sort(unknown)
	quarantined := slices.IndexFunc(vb.Nodes, func(n request.NodeView) bool { return n.Status != nil && n.Status.SetAside.Fenced > 0 })

	switch {
	case voters == 1: // say nothing: a separate alarm reports that "layout force" left only one Paxos voter
	case len(vb.outages.gray) > 0: // without one of the healthy nodes, quorums would depend on the degraded one
		vb.addReason("Do not switch off a healthy node until that is fixed.")
	case len(unknown) > 0:
		vb.addReason("Do not switch off any node while the status of %s is missing.", humanize.List(unknown))
	case vb.local.Changing && allUp:
		vb.addReason("Any node may fail.")
	case vb.local.Changing:
		vb.addReason("A further node may fail.")
	case len(vb.outages.links)+len(vb.outages.blocked) > 0: // two nodes with a broken link between them may depend on a third that reaches both
		vb.addReason("Do not switch off any node until that is fixed.")
	case quarantined >= 0:
		vb.addReason("Do not switch off any node yet: %s is still rebuilding quarantined partitions.", vb.Nodes[quarantined].Name)
	case len(vb.groupBySecrets()) > 1: // the restarted node might be the one whose secret is no longer trusted
		vb.addReason("Do not restart any node while the secret files differ.")
	case allUp:
		vb.addReason("Any node may be switched off.")
	default:
		vb.addReason("A further node may fail, or be switched off.")
	}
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
