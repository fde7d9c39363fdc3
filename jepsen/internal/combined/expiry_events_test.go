package combined

import (
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/seeds"
)

// Expiry events are neither early nor missing, during faults, layout changes and garbage collection.
func TestSimulation_ExpiryEvents(t *testing.T) {
	must.SkipUnlessLong(t)
	forced := only(features.ExpiryEvents, "puts", "gets", "deletes", "renewals", "contexts")
	forced[features.WithTTLs] = true
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) { checkSeed(t, seed, forced) })
}
