package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
)

// replaceTime is long enough for the failure of a voter to be detected, and for another member to get its vote.
const replaceTime = 45 * time.Second

func nodeNames(first, last int) (names []string) {
	for i := first; i <= last; i++ {
		names = append(names, fmt.Sprint("n", i))
	}
	return names
}

// drawLongFaults is like Draw, but begins by cutting off two nodes or killing one for long enough that a voter among
// them is replaced.
func drawLongFaults(seed uint64, nodes []string, d time.Duration) Plan {
	r := rand.New(rand.NewPCG(seed, hashString("voters")))
	nodes = slices.Clone(nodes)
	r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	start := logUniform(r, time.Second, 20*time.Second)
	end := start + replaceTime
	first := Plan{{At: start, Do: FaultSplit, Groups: [][]string{nodes[:2], nodes[2:]}}, {At: end, Do: EndHeal}}
	if r.IntN(2) == 0 {
		first = Plan{{At: start, Do: FaultKill, Node: nodes[0]}, {At: end, Do: EndStart, Node: nodes[0]}}
	}
	rest := Draw(seed, nodes, d-end, AllFaults())
	for i := range rest {
		rest[i].At += end
	}
	return first.With(rest)
}

// byVote returns the members that vote and those that do not, according to n.
func byVote(t *testing.T, n *Node) (voters, others []*Node) {
	t.Helper()
	for _, m := range n.Process().Status(t.Context()).Members {
		if m.Votes {
			voters = append(voters, n.lab.Node(m.Name))
		} else {
			others = append(others, n.lab.Node(m.Name))
		}
	}
	return voters, others
}

func createBucket(t *testing.T, n *Node, name string) error {
	t.Helper()
	_, err := n.Process().CreateBucket(t.Context(), name, henge.BucketChange{})
	return err
}

// A cluster survives the loss of four of its five voters, if they fail two at a time.
func TestVoters_ReplacedWhenDown(t *testing.T) {
	t.Parallel()
	Test(t, Options{Nodes: 9, Seed: 1, Logger: debugLogger()}, func(t *testing.T, l *Lab) {
		voters, others := byVote(t, l.Node("n1"))
		if len(voters) != ring.MaxVoters {
			t.Fatalf("%d members vote", len(voters))
		}
		for failed := range slices.Chunk(voters[:4], 2) {
			failed[0].Kill()
			failed[1].Kill()
			sleep(t.Context(), replaceTime)
			must.Do(t, createBucket(t, others[0], "after-"+failed[0].name))
		}
	})
}

// When three voters are lost at once, requests are served but the cluster state cannot change. After a forced layout
// five members vote again, and the lost ones can be expelled.
func TestVoters_ThreeLostAtOnce(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	Test(t, Options{Nodes: 9, Seed: 1, Logger: debugLogger()}, func(t *testing.T, l *Lab) {
		ctx := t.Context()
		voters, others := byVote(t, l.Node("n1"))
		var lost []string
		var expel []henge.LayoutStep
		for _, n := range voters[:3] {
			n.killPermanently()
			lost, expel = append(lost, n.name), append(expel, henge.LayoutStep{Verb: ring.VerbRemove, Node: n.name, Expel: true})
		}
		sleep(ctx, replaceTime)
		p := others[0].Process()
		for i := range 100 {
			must.Get(p.Bucket("default").Put(ctx, fmt.Sprint(i), []byte("v"), henge.WriteOptions{}))(t)
			must.Get(others[1].Process().Bucket("default").Get(ctx, fmt.Sprint(i), henge.ReadOptions{}))(t)
		}
		if err, is := errors.AsType[*henge.UndecidedError](createBucket(t, others[0], "b")); !is || err.Voters != 5 || err.Answered != 2 {
			t.Fatalf("creating a bucket with two of five voters: %v", err)
		}
		must.Do(t, p.ForceLayout(ctx, lost, p.Layout().Cluster))
		sleep(ctx, 5*time.Second)
		if now, _ := byVote(t, others[1]); len(now) != ring.MaxVoters || slices.ContainsFunc(now, (*Node).isLost) {
			t.Errorf("%d members vote after the forced layout, or a lost one does", len(now))
		}
		must.Do(t, p.Stage(ctx, expel...))
		must.Do(t, p.Apply(ctx, must.Get(p.Plan(ctx))(t).Hash))
		must.Do(t, l.AwaitStableLayout(ctx))
		for i := range 100 {
			must.Get(p.Bucket("default").Get(ctx, fmt.Sprint(i), henge.ReadOptions{}))(t)
		}
	})
}

// A large cluster does not gossip new versions of its state. A member that missed one, and a node that is not a member
// and so receives none, catch up without client traffic.
func TestLargeCluster_CatchesUpWithoutGossip(t *testing.T) {
	t.Parallel()
	Test(t, Options{Nodes: 7, Spares: 1, Seed: 1, Logger: debugLogger()}, func(t *testing.T, l *Lab) {
		ctx := t.Context()
		voters, others := byVote(t, l.Node("n1"))
		behind, waiting := others[0], l.Node("n8")
		must.Do(t, waiting.Start(ctx))
		sleep(ctx, 5*time.Second)
		l.Net.Split([]string{behind.name}, slices.DeleteFunc(l.Names(), func(name string) bool { return name == behind.name }))
		must.Do(t, createBucket(t, voters[0], "b"))
		want := voters[0].Process().Layout().Document
		sleep(ctx, 15*time.Second)
		l.Net.Heal()
		sleep(ctx, 15*time.Second)
		for _, n := range []*Node{behind, waiting} {
			if got := n.Process().Layout().Document; got != want {
				t.Errorf("%s has the cluster state %s, want %s", n.name, got, want)
			}
		}
		for _, p := range l.Table.members[0].Peers() {
			if p.Doc == want {
				t.Errorf("%s has gossiped the new version", p.Name)
			}
		}
	})
}

// Laws 1 to 4 and 6 hold in a cluster of 50 nodes, during faults and layout changes. With HENGE_LONG there is one short run.
// With HENGE_SEEDS or HENGE_SEED, runs are long enough for voters to be replaced.
func TestSimulation_FiftyNodes(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	members, spares := nodeNames(1, 50), nodeNames(51, 53)
	seeds.Over(t, 0, 1, func(t *testing.T, seed uint64) {
		s := Scenario{
			Options: Options{Nodes: len(members), Spares: len(spares), Seed: seed}, Workload: Workload{Careful: true, Strict: seed%2 == 0},
			Length: 10 * time.Second, Brief: true,
		}
		s.Plan = Draw(seed, members, s.Length, AllFaults())
		if os.Getenv("HENGE_SEEDS")+os.Getenv("HENGE_SEED") != "" {
			s.Length, s.Brief = 90*time.Second, false
			s.Plan = drawLongFaults(seed, members, s.Length).With(DrawChanges(seed, members, spares, s.Length))
		}
		t.Log(checkScenario(t, s).Events)
	})
}
