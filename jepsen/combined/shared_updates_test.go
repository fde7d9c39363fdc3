package combined

import (
	"testing"

	"github.com/hengedb/henge/jepsen/internal/features"
)

// The calls of Update that share their requests are linearizable, although some are canceled, slow or fail.
func TestSimulation_SharedUpdates(t *testing.T) {
	forced := only(features.SharedUpdates)
	forced[features.WithLinearizable] = true

	events := []string{"linearizable: operations", features.UpdatesSharedWrite, features.FailedUpdateRerun, features.UpdateLeftWrite}
	checkPreset(t, events, func(seed uint64) config { return drawConfig(seed, forced) })
}
