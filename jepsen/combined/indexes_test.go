package combined

import (
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/storage"
)

// Indexes on a siblings, an lww, a merge and a linearizable bucket are built, queried and dropped during faults. To keep
// seeds cheap, only every fourth has fallbacks or layout changes; TestSimulation_Combined adds the other features.
func TestSimulation_Indexes(t *testing.T) {
	events := []string{features.QueriedBeforeHandoff, features.QueriedNewTimes, "indexes: had to succeed"}
	for _, bucket := range []string{model.SiblingsBucket, model.LWWBucket, model.DocumentBucket, model.RegisterBucket} {
		events = append(events, "indexes: required in "+bucket)
	}

	checkPreset(t, events, func(seed uint64) config {
		forced := only(features.Indexes, "puts", "contexts", "deletes", "conditions", "documents", "new bucket")
		for _, trait := range []string{withLateChange, withAutoManage, features.WithLargeValues, features.WithSweeps, features.WithLinearizable} {
			forced[trait] = false
		}
		forced["kill"] = true
		forced[features.WithStrict] = true

		// Under a wrong clock the model cannot tell which write has won, so it requires few keys.
		if seed%4 != 1 {
			forced["clock"] = false
			forced[allClocks] = false
		}

		cluster := shape{nodes: 3, replicas: 3}
		if seed%8 == 0 {
			cluster.nodes = 4
		}
		for _, f := range faultKinds() {
			if f.isChange && seed%4 != 0 {
				forced[f.name] = false
			}
		}

		c := drawShapedConfig(seed, cluster, forced)
		c.Speedup = 0.6 // the bursts at each fault keep their size
		return c
	})
}

// inspectNode implements features.Config.Inspect.
func (s *simulation) inspectNode(n features.Node) (*henge.Node, *storage.Store) {
	return s.lab.Node(n.Name()).Process(), s.inspector.node(n.Name()).Store
}
