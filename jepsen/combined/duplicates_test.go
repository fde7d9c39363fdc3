package combined

import (
	"maps"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// No acknowledged write is lost if two coordinators apply another write of its key or field, on the two sides of a network
// partition or in a failover. This covers siblings, batches and documents, on five nodes so that both sides have a quorum.
func TestSimulation_Duplicates(t *testing.T) {
	events := []string{"fields: judged", "a retry succeeded: " + features.OverlappingWrites}
	checkPreset(t, events, func(seed uint64) config {
		forced := only(features.OverlappingWrites, "documents", features.SequentialDocuments)
		maps.Copy(forced, preset{withFlapping: true, withDistance: false, features.WithStrict: seed%5 == 0})
		c := drawShapedConfig(seed, shape{nodes: 5}, forced)

		// Each fault outlasts the writes that begin with it. Wrong clocks and crashes are left out, because the model
		// can order few writes after those.
		const period, length = 2 * time.Second, 1700 * time.Millisecond
		c.plan = nil
		p := &planner{config: &c, r: draw.NewRand(seed, "cuts")}
		p.members = p.newNodes(c.options.Nodes)
		for at := period; at < runLength-period; at += period {
			cut := draw.Pick(p.r, p.split, p.split, p.split, p.split, p.isolate, p.cutLinks)
			cut(incident{at, at + length, draw.Pick(p.r, p.members...)})
		}
		c.plan = c.plan.With(nil)
		return c
	})
}
