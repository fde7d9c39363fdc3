package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// quorumSpec is a bucket's default quorum configuration.
type quorumSpec struct {
	r, w   request.Count
	strict bool
}

// unavailability counts the partitions that cannot be read and those that cannot be written.
type unavailability struct{ reads, writes int }

// describeAvailability returns the headline of the verdict, and whether all keys are available. It assumes each
// bucket's default quorums; a request that overrides them may fare differently.
func (vb *verdictBuilder) describeAvailability(withoutMajority int) (text string, all bool) {
	failed := vb.groupByUnavailability(vb.nodeCapabilities(isUp))
	if len(failed) == 0 && withoutMajority == 0 {
		return "All keys can be read and written.", true
	}
	if len(failed) == 0 {
		return "All keys can be read and written, but " + vb.describeLostMajority(withoutMajority) + ".", true
	}

	text = humanize.UpperFirst(vb.describeUnavailability(failed, withoutMajority))
	if reasons := append(vb.outages.describe(vb), vb.describeFullDisks()...); reasons != nil {
		text += ": " + strings.Join(reasons, ", and ")
	}
	return text + ".", false
}

// groupByUnavailability groups the names of the buckets that have unavailable partitions by the number of those.
func (vb *verdictBuilder) groupByUnavailability(nodes nodeCapabilities) map[unavailability][]string {
	bySpec := make(map[quorumSpec]unavailability)
	failed := make(map[unavailability][]string)
	for _, b := range vb.Buckets {
		spec := quorumSpec{b.R, b.W, b.Strict}
		if _, known := bySpec[spec]; !known {
			bySpec[spec] = nodes.countUnavailable(spec, vb.Layout)
		}
		failed[bySpec[spec]] = append(failed[bySpec[spec]], b.Name)
	}
	delete(failed, unavailability{})
	return failed
}

// describeUnavailability returns one clause for each group of buckets, and one for the partitions without a majority.
func (vb *verdictBuilder) describeUnavailability(failed map[unavailability][]string, withoutMajority int) string {
	var parts []string
	for _, what := range sortBySeverity(failed) {
		text := humanize.LowerFirst(what.describe(vb.Layout.Partitions))
		if names := failed[what]; len(names) < len(vb.Buckets) {
			text = "in " + humanize.Plural(len(names), "bucket ", "buckets ") + humanize.List(names) + ", " + text
		} else if what.writes >= withoutMajority {
			withoutMajority = 0 // it goes without saying
		}
		parts = append(parts, text)
	}

	if withoutMajority > 0 {
		parts = append(parts, vb.describeLostMajority(withoutMajority))
	}
	return strings.Join(parts, "; ")
}

func (vb *verdictBuilder) describeLostMajority(partitions int) string {
	what := "conditional writes, locks and listings"
	if slices.ContainsFunc(vb.Buckets, func(b Bucket) bool { return b.Linearizable }) {
		what = "linearizable buckets, " + what
	}
	return fmt.Sprintf("%s fail in %d of %d partitions", what, partitions, vb.Layout.Partitions)
}

// countWithoutMajority counts the partitions that lack a majority of their primaries. Fallbacks cannot replace those in
// a conditional write, a lock or a scan.
func (a nodeCapabilities) countWithoutMajority(l request.Layout) int {
	return a.countUnavailable(quorumSpec{r: request.Quorum, w: request.Quorum, strict: true}, l).reads
}

// nodeCounts counts nodes by the operations that they can currently perform.
type nodeCounts struct {
	readable        int // nodes that are up
	replicaWritable int // nodes that are up and have disk space for replicated writes
	clientWritable  int // nodes that are up and have disk space to coordinate client writes
}

func (a nodeCounts) plus(b nodeCounts) nodeCounts {
	return nodeCounts{a.readable + b.readable, a.replicaWritable + b.replicaWritable, a.clientWritable + b.clientWritable}
}

func (a nodeCounts) minus(b nodeCounts) nodeCounts {
	return nodeCounts{a.readable - b.readable, a.replicaWritable - b.replicaWritable, a.clientWritable - b.clientWritable}
}

// nodeCapabilities holds each node's contribution to a quorum, indexed like Layout.Nodes.
type nodeCapabilities struct {
	asPrimary  []nodeCounts // each node's contribution to the quorums of the partitions that it replicates
	asFallback []nodeCounts // each node's contribution, as a fallback, to the sloppy quorums of other partitions
}

// nodeCapabilities returns the contributions of the members for which isAvailable is true.
func (vb *verdictBuilder) nodeCapabilities(isAvailable func(request.MemberStatus) bool) nodeCapabilities {
	a := nodeCapabilities{make([]nodeCounts, len(vb.Layout.Nodes)), make([]nodeCounts, len(vb.Layout.Nodes))}
	members := make(map[ring.NodeID]request.MemberStatus, len(vb.local.Members))
	for _, m := range vb.local.Members {
		members[m.ID] = m
	}
	for i, n := range vb.Layout.Nodes {
		m, known := members[n.ID]
		if !known || !isAvailable(m) {
			continue
		}
		var diskState request.Room // empty if the disk has space or the node's status is unknown
		if s := vb.statusOf(n.ID); s != nil {
			diskState = s.Room
		}
		a.asPrimary[i] = nodeCounts{1, boolToInt(diskState != request.RoomNone), boolToInt(diskState == "")}
		if m.Going == "" {
			a.asFallback[i] = nodeCounts{1, boolToInt(diskState == ""), boolToInt(diskState == "")}
		}
	}
	return a
}

// countUnavailable counts the partitions that cannot reach the given quorums. Fallbacks count unless the quorum is
// strict, but a read always needs at least one primary.
func (a nodeCapabilities) countUnavailable(n quorumSpec, l request.Layout) (f unavailability) {
	var all nodeCounts
	for _, s := range a.asFallback {
		all = all.plus(s)
	}
	for _, row := range l.Replicas {
		var replicas nodeCounts
		others := all
		for _, i := range row {
			if i >= 0 && i < len(a.asPrimary) { // bounds check, because the node index came over the network
				replicas = replicas.plus(a.asPrimary[i])
				others = others.minus(a.asFallback[i])
			}
		}
		usable := replicas.plus(others)
		if n.strict {
			usable = replicas
		}
		f.reads += boolToInt(replicas.readable == 0 || usable.readable < requiredReplicas(n.r, len(row)))
		f.writes += boolToInt(usable.clientWritable == 0 || usable.replicaWritable < requiredReplicas(n.w, len(row)))
	}
	return f
}

// requiredReplicas resolves a quorum size. An invalid one resolves to replicas+1.
func requiredReplicas(c request.Count, replicas int) int {
	n, err := c.Resolve(replicas)
	if err != nil {
		return replicas + 1
	}
	return n
}

// describe states the unavailability as a sentence without a final period.
func (f unavailability) describe(partitions int) string {
	count := func(n int) string {
		if n == partitions {
			return "No key"
		}
		return fmt.Sprintf("%d of %d partitions", n, partitions)
	}
	can := func(n int) string {
		if n == partitions {
			return " can be "
		}
		return " cannot be "
	}
	switch {
	case f.reads == f.writes:
		return count(f.reads) + can(f.reads) + "read or written"
	case f.reads == 0:
		return count(f.writes) + can(f.writes) + "written"
	case f.writes == 0:
		return count(f.reads) + can(f.reads) + "read"
	}
	return count(f.writes) + can(f.writes) + "written, and " + humanize.LowerFirst(count(f.reads)) + can(f.reads) + "read"
}

func sortBySeverity(failed map[unavailability][]string) []unavailability {
	var all []unavailability
	for what := range failed {
		all = append(all, what)
	}
	slices.SortFunc(all, func(a, b unavailability) int { return cmp.Or(b.writes-a.writes, b.reads-a.reads) })
	return all
}

// describeFullDisks returns a clause that names the nodes that are out of disk space, or nil.
func (vb *verdictBuilder) describeFullDisks() []string {
	var full []string
	for _, n := range vb.Nodes {
		if n.Status != nil && n.Status.Room != "" {
			full = append(full, n.Name)
		}
	}
	if full == nil {
		return nil
	}
	slices.Sort(full)
	return []string{humanize.Plural(len(full), "the disk of ", "the disks of ") + humanize.List(full) + humanize.Plural(len(full), " is full", " are full")}
}

func boolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
