package combined

import (
	"maps"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// renewalSplitChance is the share of the seeds that use drawRenewalConfig. Few others have a sloppy lww bucket, fallbacks,
// and a network partition that leaves a quorum on both sides.
const renewalSplitChance = 0.05

// An update undoes no TTL renewal, even one that the other side of a network partition has acknowledged.
func TestSimulation_RenewedUpdates(t *testing.T) {
	checkPreset(t, []string{"expiry: sloppy renewals"}, drawRenewalConfig)
}

func hasRenewalSplits(seed uint64) bool {
	return draw.NewRand(seed, "renewal splits").Float64() < renewalSplitChance
}

// drawRenewalConfig draws a run on five nodes, in which one primary and a fallback can acknowledge a renewal.
func drawRenewalConfig(seed uint64) config {
	forced := only(features.RenewedUpdates)
	for _, f := range faultKinds() {
		forced[f.name] = false
	}
	maps.Copy(forced, preset{
		features.WithStrict: false, features.WithLinearizable: false, features.WithSweeps: false, features.WithQuietPeriods: false,
		withLateChange: false, withAutoManage: false,
	})
	c := drawShapedConfig(seed, shape{nodes: 5, replicas: 3}, forced)
	c.Speedup = 0.25

	// The values that are put between two partitions reach both sides of the next.
	const period, length = 8 * time.Second, 4 * time.Second
	p := &planner{config: &c, r: draw.NewRand(seed, "splits")}
	p.members = p.newNodes(c.options.Nodes)
	for at := period - length; at < runLength; at += period {
		p.split(incident{at, at + length, draw.Pick(p.r, p.members...)})
	}
	c.plan = c.plan.With(nil)
	return c
}
