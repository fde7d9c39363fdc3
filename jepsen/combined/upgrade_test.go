package combined

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/ring"
)

const levelsDiffered = "nodes served at different format levels for a second"

// Every guarantee holds below the current format level, and while only some nodes know that it has risen.
func TestSimulation_Upgrade(t *testing.T) {
	forced := preset{features.WithUpgrade: true, "isolation": true}
	checkPreset(t, []string{levelsDiffered}, func(seed uint64) config { return drawShapedConfig(seed, shape{nodes: 3, replicas: 3}, forced) })
}

// drawUpgradeTime mostly returns the start of a network partition, whose minority then stays at the old level.
func (c *config) drawUpgradeTime() time.Duration {
	r := draw.NewRand(c.Seed, "upgrade time")
	splits := slices.DeleteFunc(slices.Clone(c.plan), func(s sim.Step) bool { return s.Do != sim.FaultSplit })
	if len(splits) == 0 || r.IntN(4) == 0 {
		return draw.Between(r, 3*time.Second, runLength*3/4)
	}
	return draw.Pick(r, splits...).At + time.Millisecond
}

// upgrade finalizes the upgrade, and returns when all members have the current format level.
func (s *simulation) upgrade() {
	time.Sleep(s.drawUpgradeTime())

	r := draw.NewRand(s.Seed, "upgrade")
	var err error
	for began := s.Now(); s.ctx.Err() == nil && slices.ContainsFunc(s.lab.Members(), mayBeBelowLevel); time.Sleep(200 * time.Millisecond) {
		if s.Now()-began > features.RepairTimeout {
			s.AddAnomaly("recovers", nil, "the format level does not rise; the last request returned %v", err)
			return
		}

		n := draw.Pick(r, s.lab.Members()...)
		if p := n.Process(); p != nil && n.Serving() && mayBeBelowLevel(n) {
			err = s.finalizeUpgrade(p)
		}
	}
}

func mayBeBelowLevel(n *sim.Node) bool {
	p := n.Process()
	return p == nil || p.Layout().Level < ring.Level
}

func (s *simulation) finalizeUpgrade(p *henge.Node) error {
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()

	return p.FinalizeUpgrade(ctx)
}

// levelTransition returns when the first node had the current format level, and when the last one stopped serving below
// it. The latter is 0 if none did.
func (s *simulation) levelTransition() (from, to time.Duration) {
	from = s.Now()
	for _, view := range s.inspector.views {
		if view.Layout.Level < ring.Level {
			to = max(to, view.To+sampleInterval)
		} else {
			from = min(from, view.From)
		}
	}
	return from, to
}
