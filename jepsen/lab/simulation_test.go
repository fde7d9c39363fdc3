package lab

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
)

// Laws 1 to 4 (durability, convergence, no resurrection, availability) hold for every seed, each with its own subset of
// fault kinds, fault schedule and client operations.
func TestSimulation_Swarm(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 2 * time.Minute
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	all := requireEvents(
		"a write was acknowledged with a hint", "a write left siblings", "a write that had found nothing left siblings",
		"a write without context was acknowledged", "a write with an ETag was acknowledged", "a delete was acknowledged",
		"a read showed siblings", "fault split", "fault kill",
	)
	all.overSeeds(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		out := checkScenario(t, Scenario{
			Options: Options{Nodes: len(nodes), Seed: seed}, Length: length,
			Plan: Draw(seed, nodes, length, AllFaults()).With(DrawClocks(seed, nodes, length)),
		})
		all.Add(out.Events)
	})
}

// Laws 1 to 4 hold on a side of a network partition that has only fallbacks for a key. Random plans rarely keep such a
// side long enough to write a key and read it back, so this one isolates each pair of nodes in turn, which cuts off
// every key from all of its primary replicas once.
func TestSimulation_FallbacksOnly(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const isolation, pause = 8 * time.Second, 2 * time.Second
	nodes := nodeNames(1, 5)
	var plan Plan
	var length time.Duration
	for i, first := range nodes {
		for _, second := range nodes[i+1:] {
			rest := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == first || n == second })
			plan = append(plan, Step{At: length, Do: FaultSplit, Groups: [][]string{{first, second}, rest}}, Step{At: length + isolation, Do: EndHeal})
			length += isolation + pause
		}
	}
	all := requireEvents("a write was acknowledged by fallbacks alone", "a read rested on fallbacks alone")
	all.overSeeds(t, 0, 1, func(t *testing.T, seed uint64) {
		all.Add(checkScenario(t, Scenario{Options: Options{Nodes: len(nodes), Seed: seed}, Length: length, Plan: plan}).Events)
	})
}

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
	if !seeds.IsLong() || os.Getenv("HENGE_SEEDS")+os.Getenv("HENGE_SEED") != "" || testing.Short() {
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

// Nodes are added, removed and replaced in random order, during faults and client writes. Laws 1 to 4 and 6 hold
// (durability, convergence, no resurrection, availability, safe membership changes), and all members end with the same
// cluster state. In half of the seeds, keys are also deleted, expire and are garbage-collected, and neither a former
// owner nor the target of an abandoned move may resurrect them. Some seeds have seven members, of which five vote.
func TestSimulation_LayoutChanges(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 3 * time.Minute
	all := requireEvents(
		"a layout change completed: add", "a layout change completed: remove", "a layout change completed: swap",
		"a layout change was interrupted: pause", "a layout change was interrupted: revert", "a layout change was amended",
		"an expelled node came back and shut down: start", "an expelled node came back and shut down: link",
		"a strict read of a strict key was checked", "keys garbage-collected during faults",
		"a node crashed before it ingested an sstable", "a node crashed after it ingested an sstable",
	)
	all.overSeeds(t, 3*time.Second, 3, func(t *testing.T, seed uint64) {
		members, spares := nodeNames(1, 4), nodeNames(5, 7)
		faults := Draw(seed, members, length, AllFaults())
		if seed%7 >= 4 {
			members, spares = nodeNames(1, 7), nodeNames(8, 10)
			faults = drawLongFaults(seed, members, length)
		}
		plan, clocks := DrawChanges(seed, members, spares, length), DrawClocks(seed, members, length)
		s := Scenario{
			Options: Options{Nodes: len(members), Spares: len(spares), Seed: seed}, Length: length,
			Workload: Workload{Careful: true, Strict: seed%2 == 0},
		}
		if seed%4 >= 2 {
			s.Options.Forget, clocks = ForgetSoon(), clocks.withClocksAhead()
			s.Workload = Workload{Clients: 5, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true, Careful: true, Strict: true}
		}
		if s.Plan = plan; seed%4 != 0 { // every fourth seed has layout changes only
			s.Plan, s.Options.CrashIngestions = plan.With(faults).With(clocks), length-time.Second
		}
		all.Add(checkScenario(t, s).Events)
	})
}

// Garbage collection and context pruning run continuously during faults, including the loss of a disk, while clients
// delete and rewrite keys. Laws 1 to 3 hold (durability, convergence, no resurrection), and the cluster then becomes
// quiescent by itself, with no tombstones left.
func TestSimulation_GC(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 2 * time.Minute
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	pace := ForgetSoon()
	pace.Silent = 10 * time.Second
	all := requireEvents(
		"keys garbage-collected during faults", "contexts pruned during faults", "GC rounds aborted", "fault wipe",
		"a delete was acknowledged", "a value that expires was acknowledged",
	)
	all.overSeeds(t, 3*time.Second, 1, func(t *testing.T, seed uint64) {
		out := checkScenario(t, Scenario{
			Options: Options{Nodes: len(nodes), Seed: seed, Forget: pace}, Length: length,
			Workload: Workload{Clients: 5, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true, Careful: seed%2 == 0, Strict: seed%4 == 0},
			Plan:     DrawForgets(seed, nodes, length).With(DrawClocks(seed, nodes, length).withClocksAhead()),
		})
		all.Add(out.Events)
	})
}

var feedWorkload = Workload{Bucket: "carts", Careful: true}

// A consumer that switches between nodes receives every acknowledged write, despite crashes, network faults and seconds
// of clock skew. Even seeds have layout changes instead of skew. A second consumer receives nothing after its token has
// expired or been revoked.
func TestSimulation_ChangeFeed(t *testing.T) {
	must.SkipIfShort(t)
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
