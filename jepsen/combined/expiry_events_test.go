package combined

import (
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// Expiry events are not early, false or missing, during faults, layout changes and garbage collection. Even
// seeds have only the basic writes, and odd ones any of the other features.
func TestSimulation_ExpiryEvents(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 0, 2, func(t *testing.T, seed uint64) {
		forced := preset{}
		if seed%2 == 0 {
			forced = only("puts", "gets", "deletes", "renewals", "contexts", "documents")
		}
		forced[features.ExpiryEvents] = true
		forced[features.WithTTLs] = true
		checkSeed(t, seed, forced)
	})
}
