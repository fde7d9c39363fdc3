package combined

import (
	"testing"

	"github.com/hengedb/henge/jepsen/internal/features"
)

// Updates without a merge function have one winner, and leave their keys readable although some of them stay undecided.
func TestSimulation_UpdatesWithoutMerge(t *testing.T) {
	forced := only(features.UpdatesWithoutMerge)
	forced[features.WithWeakQuorums] = false

	events := []string{"one winner: winners", "readable: reads", "readable: undecided"}
	checkPreset(t, events, func(seed uint64) config { return drawConfig(seed, forced) })
}
