package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file decides whether a backup has every write that was acknowledged with its bucket's W before the backup was
// started. It reads R primaries of each key, normally a majority, so it has them in either of two cases:
//
//  1. Only primaries acknowledge writes, and R + W > N. The two quorums then share a replica.
//  2. R is a majority, fewer than W members are down, and no live member has an earlier write that a majority lacks. Some
//     node that has acknowledged the write is then live, and has passed it on.
//
// In the second case the backup relies on what the members report: their hints, and for a W below a majority also the
// writes that they have left to anti-entropy. docs/rare-cases.md has the two writes that no live member reports.

// ErrDoubtful reports a backup that was saved as a restore point, but may lack acknowledged writes.
var ErrDoubtful = errors.New("the restore point was saved, but may lack acknowledged writes")

// backlog records which members are known to have passed on their writes from before the backup to a majority of the
// primaries. That stays true, so the members need not all show it in one view, which they might never do under load.
type backlog struct {
	hasPassedHints map[ring.NodeID]bool // the writes in its hints
	hasPassedDirty map[ring.NodeID]bool // the writes that it has left to anti-entropy
}

// awaitBacklog waits up to catchUpTimeout until the live members have passed on their writes from before the call. It keeps
// r.view current.
func (r *backupRun) awaitBacklog(ctx context.Context) (err error) {
	start := time.Now()
	r.backlog = backlog{map[ring.NodeID]bool{}, map[ring.NodeID]bool{}}

	// A cached view can precede a write that only fallbacks have.
	if r.view.hasFallbacks() {
		r.view, err = fetchNextView(ctx, r.cluster)
	}

	// Each view was collected at least waited after the start.
	var waited time.Duration
	for isFirst := true; err == nil; isFirst = false {
		r.backlog.update(r.view, waited)

		// Anti-entropy cannot finish while a member is down.
		awaitsHints := len(r.view.liveNodesExcept(r.backlog.hasPassedHints)) > 0
		awaitsDirty := len(r.view.liveNodesExcept(r.backlog.hasPassedDirty)) > 0 && len(r.view.downNodes()) == 0
		if !awaitsHints && !awaitsDirty || waited > catchUpTimeout {
			return nil
		}
		if isFirst {
			r.Notify(fmt.Sprintf("waiting up to %v for hinted handoff and anti-entropy", catchUpTimeout))
		}

		waited = time.Since(start)
		r.view, err = fetchNextView(ctx, r.cluster)
	}
	return err
}

// update records the members that have passed on all their writes that are older than maxAge.
func (b backlog) update(v clusterView, maxAge time.Duration) {
	for _, n := range v.Nodes {
		if n.Status == nil {
			continue
		}
		if v.hasPassedHints(n.Status.Hints, maxAge) {
			b.hasPassedHints[n.ID] = true
		}

		// An age of zero can also mean that it is unknown.
		if dirty := n.Status.Dirty; dirty.Segments == 0 || 0 < dirty.Oldest && dirty.Oldest <= maxAge {
			b.hasPassedDirty[n.ID] = true
		}
	}
}

func (v clusterView) hasPassedHints(hints request.HintStatus, maxAge time.Duration) bool {
	if hints.MajorityLag != nil && *hints.MajorityLag <= maxAge {
		return true
	}

	// If the hints are only for members that are down, the live primaries have their writes, unless a fallback has yet to
	// send them its copy.
	hasLiveTarget := slices.ContainsFunc(hints.Targets, func(t request.HintTarget) bool { return v.isUp(request.MemberStatus{ID: t.Node}) })
	return !hasLiveTarget && !v.hasFallbacks()
}

// liveNodesExcept returns the names of the members that are up, and not in the given set.
func (v clusterView) liveNodesExcept(set map[ring.NodeID]bool) (names []string) {
	for _, n := range v.Nodes {
		if n.Status != nil && !set[n.ID] {
			names = append(names, n.Name)
		}
	}
	return names
}

// findDoubt returns why the backup of a bucket may lack acknowledged writes, or "".
func (r *backupRun) findDoubt(bucket wire.Bucket) string {
	v := r.view
	reads, err := cmp.Or(r.R, request.Quorum).Resolve(v.replicas())
	if err != nil {
		return "" // the backup fails
	}
	writes, err := effectiveCount(bucket.W, r.clusterSettings.W).Resolve(v.replicas())
	if err != nil || bucket.Linearizable { // no write succeeds with fewer
		writes = v.majority()
	}

	countsOnlyPrimaries := bucket.Strict || r.clusterSettings.Strict || !v.hasFallbacks()
	down := v.downNodes()
	hints := v.liveNodesExcept(r.backlog.hasPassedHints)
	dirty := v.liveNodesExcept(r.backlog.hasPassedDirty)
	switch {
	case countsOnlyPrimaries && reads+writes > v.replicas():
		return ""
	case reads < v.majority():
		return "--r is below a majority"
	case len(down) >= writes:
		return fmt.Sprintf("%s, and a write needs only %s", describeDown(down), humanize.Count(writes, "node"))
	case len(hints) > 0:
		return "hinted handoff has not finished on " + humanize.EscapeUnprintable(humanize.List(hints))
	case len(dirty) > 0 && writes < v.majority():
		return "anti-entropy has not finished on " + humanize.EscapeUnprintable(humanize.List(dirty))
	}
	return ""
}

func describeDown(names []string) string {
	return humanize.EscapeUnprintable(humanize.List(names)) + humanize.Plural(len(names), " is down", " are down")
}

// effectiveCount returns the quorum that results from the settings of a bucket and of its cluster.
func effectiveCount(ofBucket, ofCluster string) request.Count {
	for _, text := range []string{ofBucket, ofCluster} {
		if count, err := request.ParseCount(text); err == nil { // "default" does not parse, and defers to the next source
			return count
		}
	}
	return request.Quorum
}

// doubtError returns an ErrDoubtful with the causes for the given buckets, or nil if there are none.
func (r *backupRun) doubtError(buckets []wire.Bucket) error {
	byCause := map[string][]string{}
	for _, b := range buckets {
		if cause := r.findDoubt(b); cause != "" {
			byCause[cause] = append(byCause[cause], b.Name)
		}
	}
	if len(byCause) == 0 {
		return nil
	}

	var details []string
	for _, cause := range slices.Sorted(maps.Keys(byCause)) {
		details = append(details, fmt.Sprintf("in %s, because %s", humanize.List(byCause[cause]), cause))
	}
	return fmt.Errorf("%w %s; take another backup once that is resolved", ErrDoubtful, strings.Join(details, ", and "))
}
