package lab

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/storage"
)

// Like TestSimulation_GC, but with more than 3N nodes, so that each GC round omits some members. Odd seeds may roll
// back a disk, and even seeds change the layout, and with it the preference lists. The values are large enough to be
// reclaimed when they expire.
func TestSimulation_LimitedFallbacks(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 2 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"}, []string{"n9"}
	all := requireEvents("keys garbage-collected during faults", "GC rounds aborted", "expired values reclaimed during faults", "a delete was acknowledged")
	all.overSeeds(t, 3*time.Second, 1, func(t *testing.T, seed uint64) {
		s := Scenario{
			Options: Options{Nodes: len(members), Replicas: 2, Seed: seed, Forget: ForgetSoon()}, Length: length,
			Workload: Workload{Clients: 5, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true, Careful: true, Size: storage.MinReclaimBytes},
		}
		if seed%2 == 0 {
			s.Options.Spares, s.Plan = len(spares), DrawChanges(seed, members, spares, length).With(Draw(seed, members, length, AllFaults()))
		} else {
			// With N = 2, a node that lost its disk is not replaced automatically, because the other replica is no majority.
			s.Plan = slices.DeleteFunc(DrawForgets(seed, members, length), func(s Step) bool { return s.Do == FaultWipe })
		}
		s.Plan = s.Plan.With(DrawClocks(seed, members, length).withClocksAhead())
		all.Add(checkScenario(t, s).Events)
	})
}
