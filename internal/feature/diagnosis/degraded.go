package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The alerts in docs/deploy/alerts.yml use the same thresholds.
const (
	// minCrashes is the number of recent crashes at which a node counts as restarting repeatedly.
	minCrashes = 3
	// A disk is slow if its latency exceeds both minSlowDisk and slowDiskFactor times the median of the other nodes'
	// disks, so that a cluster of hard disks is healthy. It is also slow if it takes 1/slowDiskFactor of the request
	// timeout.
	minSlowDisk    = 20 * time.Millisecond
	slowDiskFactor = 4
	// roundTripsPerRequest is how many round trips must fit in the request timeout: one to forward a write, one to read
	// a quorum and one to replicate.
	roundTripsPerRequest = 3
)

// grayFailure is a fault of a node or link that still works, but badly.
type grayFailure struct {
	request.Degraded
	clause, remedy string // empty if those of another grayFailure cover this one
}

// findGrayFailures returns the overloaded nodes, slow nodes, slow disks, crashing nodes and long links.
func (vb *verdictBuilder) findGrayFailures() (found []grayFailure) {
	// Overload comes first, because tables show a node's first condition, and an overloaded node is often slow too.
	found = vb.findOverloaded()

	watchers := make(map[ring.NodeID]int)
	slowBy := make(map[ring.NodeID][]time.Duration)
	var disks []time.Duration
	for _, n := range vb.Nodes {
		if n.Status == nil {
			continue
		}
		for _, l := range n.Status.Links {
			if watchers[l.Node]++; l.Slow > 0 {
				slowBy[l.Node] = append(slowBy[l.Node], l.Slow)
			}
		}
		if n.Status.DiskLatency > 0 {
			disks = append(disks, n.Status.DiskLatency)
		}
	}
	slices.Sort(disks)
	for _, m := range vb.local.Members {
		add := func(c request.Condition, latency time.Duration, clause, remedy string) {
			found = append(found, grayFailure{request.Degraded{Node: m.ID, Condition: c, Latency: latency}, m.Name + " " + clause, fmt.Sprintf(remedy, m.Name)})
		}
		// Require a majority of the nodes that ping the member, because a slow node also measures its peers as slow.
		if late := slowBy[m.ID]; 2*len(late) > watchers[m.ID] && m.Cause != request.CauseStopped && m.Health != request.HealthLeaving {
			add(request.ConditionSlow, slices.Max(late), "is slow: its peers wait up to "+formatLatency(slices.Max(late))+" for a response",
				"Check the machine of %s for CPU starvation, swapping and packet loss. The node is running, so do not expel it.")
		}
		s := vb.statusOf(m.ID)
		if s == nil {
			continue
		}
		if isSlowDisk(s.DiskLatency, disks, vb.timeout()) {
			add(request.ConditionSlowDisk, s.DiskLatency, "has a slow disk: an fsync or read takes "+formatLatency(s.DiskLatency),
				"Check the disk of %s for errors, throttling and other programs that use it.")
		}
		if s.Crashes >= minCrashes {
			add(request.ConditionRestarting, 0, fmt.Sprintf("keeps restarting: it has crashed %d times in %.0f minutes", s.Crashes, request.CrashWindow.Minutes()),
				"Look for the cause in the log of %s, and for out-of-memory kills in its kernel log.")
		}
	}
	return append(found, vb.findLongestLink()...)
}

// findOverloaded returns the overloaded nodes. They share one clause and one remedy, because a surge usually affects all.
func (vb *verdictBuilder) findOverloaded() (found []grayFailure) {
	var names []string
	var total request.Overload
	for _, n := range vb.Nodes {
		if n.Status == nil || n.Status.Overload == nil {
			continue
		}
		found = append(found, grayFailure{Node: n.ID, Condition: request.ConditionOverloaded})
		names = append(names, n.Name)
		total.Queued += n.Status.Overload.Queued
		total.Rejected += n.Status.Overload.Rejected
	}
	if found == nil {
		return nil
	}

	slices.Sort(names)
	found[0].clause = fmt.Sprintf("%s %s overloaded: in the last 20 seconds, up to %d requests were queued and %d were rejected",
		humanize.List(names), humanize.Plural(len(names), "is", "are"), total.Queued, total.Rejected)
	found[0].remedy = "Reduce the load or add nodes. Do not restart or expel an overloaded node, because the others would get its load. " +
		"To find the busiest buckets and keys, run:"
	return found
}

// isSlowDisk reports whether a disk is slow, given the sorted latencies of all disks, including its own.
func isSlowDisk(latency time.Duration, all []time.Duration, timeout time.Duration) bool {
	return latency > minSlowDisk && (latency > timeout/slowDiskFactor || latency > slowDiskFactor*all[max(0, len(all)-2)/2])
}

// findLongestLink returns the longest link if it is too long for the request timeout. One link is enough, because a
// timeout that suits it suits the others.
func (vb *verdictBuilder) findLongestLink() []grayFailure {
	var from string
	var longest request.Link
	for _, n := range vb.Nodes {
		if n.Status == nil {
			continue
		}
		for _, l := range n.Status.Links {
			if l.Slow == 0 && l.RoundTrip > longest.RoundTrip {
				from, longest = n.Name, l
			}
		}
	}
	to := slices.IndexFunc(vb.local.Members, func(m request.MemberStatus) bool { return m.ID == longest.Node })
	if to < 0 || roundTripsPerRequest*longest.RoundTrip <= vb.timeout() {
		return nil
	}
	return []grayFailure{{
		Node: longest.Node, Condition: request.ConditionLongLink, Latency: longest.RoundTrip,
		clause: fmt.Sprintf("a round trip between %s and %s takes %s, too long for the request timeout of %s",
			from, vb.local.Members[to].Name, formatLatency(longest.RoundTrip), vb.timeout()),
		remedy: "Fix the network or, if the distance is intended, raise the request timeout:",
	}}
}

func (vb *verdictBuilder) timeout() time.Duration { return cmp.Or(vb.Timeout, request.DefaultTimeout) }

// isSlow reports whether a node is overloaded, or responds late to pings. The failure detector can mark such a node down
// now and then, which must not be diagnosed as an outage or a broken link.
func (a outages) isSlow(id ring.NodeID) bool {
	return slices.ContainsFunc(a.gray, func(g grayFailure) bool {
		return g.Node == id && (g.Condition == request.ConditionSlow || g.Condition == request.ConditionOverloaded)
	})
}

// adviseGrayFailures adds the remedy for each gray failure.
func (vb *verdictBuilder) adviseGrayFailures() {
	for _, g := range vb.outages.gray {
		if g.remedy == "" {
			continue
		}

		command := ""
		if g.Condition == request.ConditionOverloaded {
			command = "henge top"
		}
		if g.Condition == request.ConditionLongLink {
			timeout := min(((roundTripsPerRequest+1)*g.Latency).Truncate(time.Second)+time.Second, request.MaxTimeout)
			command = fmt.Sprintf("henge settings set timeout_ms=%d", timeout.Milliseconds())
		}
		vb.addTodo(command, "%s", g.remedy)
	}
}

func formatLatency(d time.Duration) string { return fmt.Sprintf("%d ms", d.Milliseconds()) }
