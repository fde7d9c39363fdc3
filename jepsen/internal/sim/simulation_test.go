package sim

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Many short runs with three nodes, ten seconds and one or two faults each. Covering many seeds finds bugs that need a
// rare coincidence of faults, while the other simulations find those that need a long history.
func TestSimulation_Brief(t *testing.T) {
	t.Parallel()
	const length = 10 * time.Second
	nodes := []string{"n1", "n2", "n3"}
	const localSeeds, subprocessSeeds = 40, 50 // fewer in this process, which also runs other tests
	defer runInSubprocess(t, localSeeds+1, subprocessSeeds)()
	all := requireEvents(
		"a write was acknowledged with a hint", "a write left siblings", "a write without context was acknowledged",
		"a write with an ETag was acknowledged", "a delete was acknowledged", "a read showed siblings",
	)
	all.overSeeds(t, 0, localSeeds, func(t *testing.T, seed uint64) {
		out := checkScenario(t, Scenario{
			Options:  Options{Nodes: len(nodes), Seed: seed, Detect: 2 * time.Second},
			Workload: Workload{Clients: 3, Keys: 3, Pause: 300 * time.Millisecond},
			Brief:    true, Length: length, Plan: Draw(seed, nodes, length, AllFaults()),
		})
		all.Add(out.Events)
	})
}

// runInSubprocess runs the same test with other seeds in a second process, because a simulation uses only one CPU. It
// returns a function that waits for that process. It does so only with HENGE_LONG, and no other choice of seeds.
func runInSubprocess(t *testing.T, from, count int) (wait func()) {
	t.Helper()
	if !must.IsLong(t) || os.Getenv("HENGE_SEEDS")+os.Getenv("HENGE_SEED") != "" {
		return func() {}
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), fmt.Sprintf("HENGE_FROM=%d", from), fmt.Sprintf("HENGE_SEEDS=%d", count))
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := cmd.Wait(); err != nil {
			t.Errorf("subprocess failed: %v\n%s", err, &output)
		}
		for line := range strings.Lines(output.String()) {
			if strings.Contains(line, " seeds from ") {
				t.Logf("subprocess: %s", strings.TrimSpace(line))
			}
		}
	}
}

var feedWorkload = Workload{Bucket: "carts", Careful: true}

// A consumer that switches between nodes receives every acknowledged write, despite crashes, network faults and seconds
// of clock skew. Even seeds have layout changes instead of skew. A second consumer receives nothing after its token has
// expired or been revoked.
func TestSimulation_ChangeFeed(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	const length = 2 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4"}, []string{"n5", "n6", "n7"}
	all := requireEvents("a token was revoked", "a token expired")
	all.overSeeds(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		s := Scenario{
			Options: Options{Nodes: len(members), Seed: seed, Skew: 3 * time.Second}, Length: length, Workload: feedWorkload, Watched: true,
			Plan: Draw(seed, members, length, AllFaults()),
		}
		changes := seed%2 == 0
		if changes {
			s.Options.Spares, s.Options.Skew, s.Plan = len(spares), 0, s.Plan.With(DrawChanges(seed, members, spares, length))
		}
		out := checkScenario(t, s)
		if resets := out.Events["a change feed was reset"]; resets > 0 && !changes {
			t.Errorf("seed %d: the feed was reset %d times without a layout change", seed, resets)
		}
		all.Add(out.Events)
	})
}
