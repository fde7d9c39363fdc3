package lab

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
)

// Many keys are new to all clients. Some find nothing, and put after others did: every first
// value stays until somebody has seen it.
func TestFirstWritesStay(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	var all Sometimes
	seeds.Over(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		out := judge(t, Scenario{
			Options: Options{Nodes: 3, Seed: seed}, Length: time.Second,
			Workload: Workload{Clients: 60, Keys: 200, Careful: true, Pause: 20 * time.Millisecond},
		})
		all.Add(out.Events)
	})
	all.demand(t, "a write that had found nothing left siblings")
}
