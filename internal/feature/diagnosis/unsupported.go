package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// maxReportedBuckets limits the buckets for which the verdict lists unsupported commands.
const maxReportedBuckets = 5

// explainUnsupportedCommands lists the Redis commands that the nodes have recently rejected, by bucket. This is not a
// todo, because the cluster is healthy: one mistyped command must not fail the health check of a rolling upgrade.
func (vb *verdictBuilder) explainUnsupportedCommands() {
	counts := make(map[string]map[string]int64) // by bucket and command
	for _, n := range vb.Nodes {
		if n.Status == nil {
			continue
		}
		for _, u := range n.Status.UnsupportedCommands {
			if counts[u.Bucket] == nil {
				counts[u.Bucket] = make(map[string]int64)
			}
			counts[u.Bucket][u.Command] += u.Count
		}
	}
	if len(counts) == 0 {
		return
	}

	buckets := slices.Sorted(maps.Keys(counts))
	for _, bucket := range buckets[:min(len(buckets), maxReportedBuckets)] {
		var commands []string
		for _, name := range slices.Sorted(maps.Keys(counts[bucket])) {
			commands = append(commands, fmt.Sprintf("%s (%d)", name, counts[bucket][name]))
		}
		vb.addReason("Bucket %s recently received unsupported Redis commands: %s.", bucket, strings.Join(commands, ", "))
	}
	if len(buckets) > maxReportedBuckets {
		vb.addReason("henge status -o json lists all %d such buckets.", len(buckets))
	}
	vb.addReason("A rate limiter or lock that ignores the error does not protect anything; see docs/redis.md.")
}
