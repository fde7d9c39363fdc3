package combined

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
)

func (c *config) isLinearizable(bucket string) bool {
	return c.enabled[withLinearizable] && (bucket == lwwBucket || bucket == counterBucket)
}

const maxResolveAttempts = 5

// putUntilDefinite repeats a put on other nodes while its outcome is unknown.
func (c *session) putUntilDefinite(value []byte, options henge.WriteOptions) {
	options.OpID = idOf(value)
	for range maxResolveAttempts {
		if _, _ = c.Put(c.ctx, c.key, value, options); c.last.outcome != history.Info {
			return
		}
		time.Sleep(between(c.r, 0, 500*time.Millisecond))
		c.node = c.drawNode(c.r)
	}
}

// checkDefinite checks that a write to a linearizable bucket has a known outcome: at once if there is no fault, and
// after retries while a minority of its replicas is killed.
func (m *model) checkDefinite(result *checker.Result) {
	toleratesKill := min(m.options.Nodes, m.options.Replicas) >= 3
	isOtherThanKill := func(f evidence.Fault) bool { return f.Kind != "kill" || !toleratesKill }

	for _, o := range m.ops {
		if !o.isLinearizable || o.f == history.Get || !o.isStrong || m.enabled[withDistance] {
			continue
		}
		result.Stats["writes"]++

		isRetried := o.attempts >= maxResolveAttempts && !m.isDisturbed(o.began, o.ended, isOtherThanKill)
		if o.outcome == history.Info && (isRetried || !m.isDisturbed(o.began, o.ended, isAnyFault)) {
			report(result, fmt.Sprintf("%v has an unknown outcome although a majority was reachable: %s", o, o.detail), o)
		}
	}
}

// markLinearizable selects the operations for checker.Linearizable. Scans, feeds, near caches and backups have only the
// guarantees that they have in other buckets, and the other checkers hold them to those.
func (m *model) markLinearizable(o *operation) {
	isCopy := o.isScan || slices.Contains([]string{"feeds", "near caches", "backups"}, o.feature)
	o.isLinearizable = m.isLinearizable(o.bucket) && !isCopy && !o.editsField
	if o.isLinearizable && o.f != history.Get {
		o.clockError = 2 * m.clockError(never) // one clock starts a TTL, and another ends it
	}
}

// checkLinearizable checks the history up to the first event that the guarantee excludes: the rollback of a disk, or
// the drop of the operation's bucket.
func (m *model) checkLinearizable(h history.History) checker.Result {
	droppedAt := make(map[string]*operation)
	for _, o := range m.ops {
		if o.feature == "bucket drops" {
			droppedAt[o.bucket] = o
		}
	}

	return checker.Linearizable(slices.DeleteFunc(slices.Clone(h), func(op history.Op) bool {
		drop := droppedAt[op.Bucket]
		return m.isRolledBack(op.T) || drop != nil && op.T >= drop.began
	}))
}

// A strict bucket is not linearizable, so the checker must report it. No one seed is certain to show that.
func TestLinearizable_RejectsStrictBucket(t *testing.T) {
	must.SkipIfShort(t)
	forced := only("puts")
	for _, f := range faultKinds() {
		forced[f.name] = slices.Contains([]string{"isolation", "oneway", "clock"}, f.name)
	}
	for trait := range traitChances {
		forced[trait] = trait == withBadMachine
	}
	forced["gets"], forced[withLinearizable], forced[withStrictInstead] = true, true, true

	const maxSeeds = 30
	for seed := uint64(1); seed <= maxSeeds; seed++ {
		report := runSeed(t, drawConfig(seed, forced), nil).Report
		if slices.ContainsFunc(report, func(r checker.Result) bool { return r.Checker == "linearizable" && r.Valid == checker.Invalid }) {
			t.Logf("seed %d:\n%v", seed, report)
			return
		}
	}
	t.Errorf("a strict bucket was linearizable in all of %d seeds", maxSeeds)
}
