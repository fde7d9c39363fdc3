package admin

import (
	"cmp"
	"fmt"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// describeReplication returns the cost and the fault tolerance of storing the cluster's data with n replicas.
func (p *planBuilder) describeReplication(n int) request.Replication {
	r := request.Replication{Replicas: n, Tolerates: (n - 1) / 2}
	for _, size := range p.size {
		r.Bytes += int64(n) * size
	}
	return r
}

// replicationWarnings returns the guarantees that are lost when the number of replicas changes from before to after.
// Quorums that could no longer be met at all are rejected by package ring.
func (p *planBuilder) replicationWarnings(before, after int) (warnings []string) {
	if after == 1 && len(remainingMembers(p.staged.Members)) > 1 {
		warnings = append(warnings, "each key will have one copy, so a lost disk loses data; to keep more, run henge layout stage replicas N")
	}
	if after < before {
		warnings = append(warnings, fmt.Sprintf("requests that set r or w above %d will be rejected", after))
	}

	var disjoint, minority []string
	for _, b := range p.state.Buckets {
		if b.Linearizable { // it always uses majorities
			continue
		}

		r := request.Count(cmp.Or(b.R, p.state.Settings.R))
		w := request.Count(cmp.Or(b.W, p.state.Settings.W))
		intersects := func(n int) bool { return quorumSize(r, n)+quorumSize(w, n) > n }
		isMajority := func(n int) bool { return quorumSize(w, n) > n/2 }
		if intersects(before) && !intersects(after) {
			disjoint = append(disjoint, b.Name)
		}
		if isMajority(before) && !isMajority(after) {
			minority = append(minority, b.Name)
		}
	}

	if disjoint != nil {
		warnings = append(warnings, fmt.Sprintf("in %s, r + w will not exceed the %d replicas, so reads can miss acknowledged writes; set r and w to quorum first", nameBuckets(disjoint), after))
	}
	if minority != nil {
		warnings = append(warnings, fmt.Sprintf("in %s, w will not be a majority of the %d replicas, so two conditional writes can both succeed; set w to quorum first", nameBuckets(minority), after))
	}
	return warnings
}

// quorumSize resolves a count for n replicas. A number above n, which a cluster with fewer members than its replication
// factor allows as a default, counts as all of them.
func quorumSize(count request.Count, n int) int {
	if size, err := count.Resolve(n); err == nil {
		return size
	}
	return n
}

func nameBuckets(names []string) string {
	return humanize.Plural(len(names), "bucket ", "buckets ") + humanize.List(names)
}
