package gc

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

const (
	// untrimmedReportDelay is how long every scan must have found the same key overgrown before Report shows it.
	untrimmedReportDelay = 24 * time.Hour
	// A leader that restarts daily never sees that delay pass, although its restarts make the key grow. A key with
	// largeKeyFactor times the records that are worth a trim is therefore shown as soon as a few trims have failed.
	largeKeyFactor      = 3
	largeKeyReportDelay = 3 * causal.PinHorizon
)

// untrimmedKey is a key that has been overgrown at every scan of its partition since some time.
type untrimmedKey struct {
	key        storage.Key
	since      time.Time
	isLarge    bool
	isReported bool
}

// isOvergrown reports whether an object has the given multiple of the actors or old counters that are worth a trim. Unlike
// TrimTask, it ignores whether a round could drop them.
func (c Criteria) isOvergrown(o *causal.Object, factor int) bool {
	const recentActors = 8 // those of an object's recent operations are never obsolete
	limit := factor*minActorsToTrim + recentActors
	isWide := o.Context.Len() > limit && len(o.Context.Dots())-o.SiblingActors() >= limit
	return isWide || c.hasOldCounters(o, factor*c.minCountersToFold())
}

// noteIfOvergrown keeps one overgrown key per partition, which is enough to show that trims fail. It prefers the key of the
// previous scan.
func (r *scanResult) noteIfOvergrown(k storage.Key, o *causal.Object, now time.Time) {
	isPrevious := k == r.previous.key
	isWanted := isPrevious || r.untrimmed.since.IsZero()
	if !isWanted || !r.isOvergrown(o, 1) || IsDead(o, r.Now.UnixMilli()) {
		return
	}

	r.untrimmed = untrimmedKey{key: k, since: now}
	if isPrevious {
		r.untrimmed = r.previous
	}
	r.untrimmed.isLarge = r.isOvergrown(o, largeKeyFactor)
}

// recordUntrimmed stores what the scan of a partition has found, and logs the key when it is first reported. The log can
// redact a key, whereas the status names only its bucket.
func (gc *Collector) recordUntrimmed(p ring.Partition, u untrimmedKey) {
	age := gc.opts.Clock.Now().Sub(u.since)
	isOverdue := age >= untrimmedReportDelay || u.isLarge && age >= largeKeyReportDelay
	if !u.since.IsZero() && isOverdue && !u.isReported {
		u.isReported = true
		gc.opts.Logger.Warn("cannot trim the causal context or counters of a key; upgrade all nodes, or else rewrite the key",
			slog.Group("key", slog.String("bucket", u.key.Bucket), slog.String("name", u.key.Key)))
	}

	gc.mu.Lock()
	defer gc.mu.Unlock()
	gc.untrimmed[p] = u
}

// addUntrimmedLocked adds the overdue keys of the partitions that this node leads to a report.
func (gc *Collector) addUntrimmedLocked(state *ring.State, report *Report) {
	var bucket string
	for p, u := range gc.untrimmed {
		if u.isReported && gc.isLeader(state, p) {
			report.Untrimmed++
			bucket = max(bucket, u.key.Bucket)
		}
	}

	if report.Untrimmed > 0 {
		report.Blockers = append(report.Blockers, fmt.Sprintf("a key of bucket %q keeps growing because it cannot be trimmed; see the node's log", bucket))
	}
}
