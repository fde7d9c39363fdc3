package combined

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// A strict bucket is not linearizable, so the checker must report it. No one seed is certain to show that.
func TestLinearizable_RejectsStrictBucket(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := only("puts", "conditions", "deletes")
	for _, f := range faultKinds() {
		forced[f.name] = slices.Contains([]string{"isolation", "oneway", "clock"}, f.name)
	}
	for trait := range traitChances {
		forced[trait] = trait == withBadMachine || trait == features.WithSweeps
	}
	forced["gets"], forced[features.WithLinearizable], forced[features.WithStrictInstead] = true, true, true

	const maxSeeds = 30
	for seed := uint64(1); seed <= maxSeeds; seed++ {
		report := runSeed(t, drawShapedConfig(seed, shape{nodes: 3, replicas: 3}, forced), nil).Report
		if slices.ContainsFunc(report, func(r checker.Result) bool { return r.Checker == "linearizable" && r.Valid == checker.Invalid }) {
			t.Logf("seed %d:\n%v", seed, report)
			return
		}
	}
	t.Errorf("a strict bucket was linearizable in all of %d seeds", maxSeeds)
}
