package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// outages groups the members that the local node cannot reach by cause. down and unresponsive are sorted by the start
// of the outage.
type outages struct {
	down         []request.MemberStatus // the host is reachable, but the process is not running
	unresponsive []request.MemberStatus // the host is off or partitioned, or the process is frozen
	wrongSecret  []request.MemberStatus // running with a different cluster secret
	wiped        []request.MemberStatus // running with an empty data directory after losing its disk
	blocked      []blockedMember
	links        []brokenLink
	gray         []grayFailure
}

func (vb *verdictBuilder) classifyOutages() (a outages) {
	a.gray = vb.findGrayFailures()
	faults := make(map[ring.NodeID]request.NetworkFault)
	for _, n := range vb.Nodes {
		faults[n.ID] = n.NetworkFault
	}

	for _, m := range vb.local.Members {
		switch {
		case faults[m.ID] != "" && !a.isSlow(m.ID):
			a.blocked = append(a.blocked, blockedMember{m, faults[m.ID]})
		// Not an outage: the member is up, was expelled, is only slow, or has supplied a status. In the last case only a
		// link to it is broken, which findBrokenLinks reports.
		case !vb.hasFailed(m), m.Going == ring.Expelled, a.isSlow(m.ID):
		case slices.ContainsFunc(vb.local.Strangers, func(s request.Stranger) bool { return s.Former == m.ID }):
			a.wiped = append(a.wiped, m)
		case m.Cause == request.CauseSecret:
			a.wrongSecret = append(a.wrongSecret, m)
		case m.Cause == request.CauseSilent && m.Health != request.HealthLeaving:
			a.unresponsive = append(a.unresponsive, m)
		default:
			a.down = append(a.down, m)
		}
	}

	for _, members := range [][]request.MemberStatus{a.down, a.unresponsive} {
		slices.SortStableFunc(members, func(a, b request.MemberStatus) int {
			return cmp.Or(a.Since.Truncate(time.Minute).Compare(b.Since.Truncate(time.Minute)), strings.Compare(a.Name, b.Name))
		})
	}
	for _, members := range [][]request.MemberStatus{a.wrongSecret, a.wiped} {
		slices.SortFunc(members, func(a, b request.MemberStatus) int { return strings.Compare(a.Name, b.Name) })
	}
	slices.SortFunc(a.blocked, func(a, b blockedMember) int { return strings.Compare(a.Name, b.Name) })

	a.links = vb.findBrokenLinks(a)
	return a
}

// describe returns one clause for each kind of outage.
func (a outages) describe(vb *verdictBuilder) (clauses []string) {
	if len(a.down) > 0 {
		clauses = append(clauses, vb.describeDowntime(a.down, "is down", "are down", "has been down", "have been down"))
	}
	if len(a.unresponsive) > 0 {
		clauses = append(clauses, vb.describeDowntime(a.unresponsive, "does not answer", "do not answer", "has not answered", "have not answered"))
	}
	if names := memberNames(a.wiped); a.wiped != nil {
		clauses = append(clauses, humanize.List(names)+humanize.Plural(len(names), " has lost its disk", " have lost their disks"))
	}
	switch names := memberNames(a.wrongSecret); {
	case a.wrongSecret == nil:
	case vb.hasOutlierSecret():
		clauses = append(clauses, fmt.Sprintf("%s has a different secret than %s", vb.local.Name, humanize.List(names)))
	default:
		clauses = append(clauses, humanize.List(names)+humanize.Plural(len(names), " has", " have")+" a different secret")
	}

	for _, m := range a.blocked {
		clauses = append(clauses, m.describe(vb.local.Name))
	}
	for _, l := range a.links[:min(maxReportedLinks, len(a.links))] {
		clauses = append(clauses, l.String())
	}
	if n := len(a.links) - maxReportedLinks; n > 0 {
		clauses = append(clauses, fmt.Sprintf("%d more links are broken", n))
	}
	for _, g := range a.gray {
		if g.clause != "" {
			clauses = append(clauses, g.clause)
		}
	}
	return clauses
}

// hasOutlierSecret reports whether the local node, rather than its peers, has the wrong cluster secret. That is assumed
// if several members have a different secret and the local node reaches no other member.
func (vb *verdictBuilder) hasOutlierSecret() bool {
	return len(vb.outages.wrongSecret) > 1 && !slices.ContainsFunc(vb.local.Members, func(m request.MemberStatus) bool { return isUp(m) && m.ID != vb.local.Node })
}

// describeDowntime lists members that are down, grouped by the start of their outage. The string arguments are singular
// and plural verb phrases: the first pair for an unknown start time, and the second pair for a known start time.
func (vb *verdictBuilder) describeDowntime(gone []request.MemberStatus, is, are, has, have string) string {
	var parts []string
	for i := 0; i < len(gone); {
		var names []string
		since := DownSince(gone[i], vb.Now)
		for ; i < len(gone) && DownSince(gone[i], vb.Now) == since; i++ {
			names = append(names, gone[i].Name)
		}
		verb := ""
		switch {
		case since == "":
			verb = " " + humanize.Plural(len(names), is, are)
		case parts == nil:
			verb = " " + humanize.Plural(len(names), has, have)
		}
		parts = append(parts, humanize.List(names)+verb+since)
	}
	return strings.Join(parts, ", ")
}

// DownSince returns a suffix such as " since 12:04" for a member that is down, with the date if that was not today. It
// returns "" if the time is unknown.
func DownSince(m request.MemberStatus, now time.Time) string {
	since := m.Since.In(now.Location())
	switch {
	case m.Since.IsZero():
		return ""
	case since.Format(time.DateOnly) == now.Format(time.DateOnly):
		return since.Format(" since 15:04")
	}
	return since.Format(" since 2006-01-02 15:04")
}

// A hint backlog is reported only above these thresholds, because healthy nodes also miss a few writes.
const (
	minReportedHandoffTime = 10 * time.Second
	minReportedHints       = 100
)

// explainHintBacklog estimates when hinted handoff to each live member will finish.
func (vb *verdictBuilder) explainHintBacklog() {
	left := make(map[ring.NodeID]time.Duration)
	missed := make(map[ring.NodeID]int64)
	for _, n := range vb.Nodes {
		if n.Status == nil {
			continue
		}
		for _, t := range n.Status.Hints.Targets {
			left[t.Node], missed[t.Node] = max(left[t.Node], t.Left), missed[t.Node]+t.Count
		}
	}
	for _, m := range vb.local.Members {
		if isUp(m) && left[m.ID] >= minReportedHandoffTime && missed[m.ID] > minReportedHints {
			vb.addReason("%s is catching up on missed writes and will be done in about %s.", m.Name, humanize.ApproxDuration(left[m.ID]))
		}
	}
}

// reachableNames returns the sorted names of the members that the local node reaches, including itself.
func (vb *verdictBuilder) reachableNames() []string {
	names := memberNames(slices.DeleteFunc(slices.Clone(vb.local.Members), func(m request.MemberStatus) bool { return !isUp(m) }))
	slices.Sort(names)
	return names
}

func memberNames(members []request.MemberStatus) []string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = m.Name
	}
	return names
}
