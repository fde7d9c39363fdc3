package admin_test

import (
	"cmp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A node that lost its disk restarts with a new ID. It replaces its former member, but only after that member has been
// down for long enough and while the other replicas form a majority.
func TestAutoJoin_ReplacesWipedNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx := t.Context()
		lost, left := c.nodes[2], c.nodes[:2]
		old := lost.ID
		c.cut(lost, left...)
		for _, n := range left {
			n.health.MarkDown(old, "it died")
		}
		peers := append(slices.DeleteFunc(slices.Clone(c.Peers()), func(p ring.Peer) bool { return p.ID == old }),
			ring.Peer{ID: 99, Name: "n2", RPC: "n2:1", Nonce: 2, Level: ring.Level},
			ring.Peer{ID: 98, Name: "n2", RPC: "elsewhere:1", Nonce: 3, Level: ring.Level})
		c.Members.Store(&peers)

		for _, n := range left {
			want := request.Stranger{ID: 99, Name: "n2", State: request.StrangerEmpty, Former: old}
			if s := n.Status(ctx); !slices.Contains(s.Strangers, want) || !n.NeedsAttention(s) {
				t.Errorf("%s lists non-members %+v, want them to include %+v", n.Name, s.Strangers, want)
			}
		}

		if err := left[0].ManageMembers(ctx, peers); err != nil || left[0].Layout().Change != nil {
			t.Fatalf("node was added although auto-join is off: %v", err)
		}

		c.adoptSettings(t, func(s *ring.Settings) { s.AutoJoin = true }, left...)
		takeIn := func() {
			for _, n := range left {
				must.Do(t, n.ManageMembers(ctx, peers[:3]))
			}
		}
		if takeIn(); left[0].Layout().Change != nil {
			t.Fatal("member was replaced immediately, although it may only be partitioned")
		}

		time.Sleep(6*time.Minute + 300*time.Millisecond) // avoid coinciding with periodic traffic, which would clear the failures below
		synctest.Wait()
		c.cut(left[0], left[1]) // otherwise the immediate probe succeeds before ManageMembers runs
		left[1].health.MarkDown(left[0].ID, "it died too")
		left[0].health.MarkDown(left[1].ID, "it died too")
		if takeIn(); left[0].Layout().Change != nil || left[1].Layout().Change != nil {
			t.Fatal("member was replaced without a live majority of replicas")
		}

		c.heal(left[0], left[1])
		time.Sleep(time.Minute) // until they detect each other as up
		takeIn()
		time.Sleep(time.Second) // until the decision is broadcast

		state := left[0].Agent.ClusterState()
		if state.Change == nil || len(state.Change.Steps) != 1 || state.Change.Steps[0].Verb != ring.VerbReplace || state.Change.Steps[0].Node != old ||
			state.Change.Steps[0].Member.ID != 99 || !state.IsExpelled(old) {
			t.Errorf("change is %+v, want node 99 to replace %s", state.Change, old)
		}
	})
}

// Gossip lists an expelled process for a while after it has stopped. The status omits it once another process has its
// address.
func TestStatus_ListsExpelledProcessUntilReplaced(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
			next := *state
			next.Version, next.Expelled = state.Version+1, []ring.NodeID{77}
			return next.Seal()
		}))(t)
		members := c.Peers()
		for address, want := range map[string]int{"n9:1": 2, "n9:2": 1} {
			peers := append(slices.Clone(members),
				ring.Peer{ID: 77, Name: "n9", RPC: "n9:2", Level: ring.Level}, ring.Peer{ID: 78, Name: "n9", RPC: address, Level: ring.Level})
			c.Members.Store(&peers)
			if s := c.nodes[0].Status(t.Context()); len(s.Strangers) != want {
				t.Errorf("with a new process at %s, non-members are %+v, want %d", address, s.Strangers, want)
			}
		}
	})
}

// A wiped node is never added as an extra member, even while its former member still counts as up. The layout change
// would wait for that member forever.
func TestAutoJoin_DoesNotAddWipedNodeAsNew(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		c.adoptSettings(t, func(s *ring.Settings) { s.AutoJoin = true }, c.nodes...)
		lost := slices.MaxFunc(c.Peers(), func(a, b ring.Peer) int { return cmp.Compare(a.ID, b.ID) }) // not the layout leader
		fresh := ring.Peer{ID: lost.ID - 1, Name: lost.Name, RPC: lost.RPC, Nonce: 2, Level: ring.Level}
		for _, n := range c.nodes {
			if n.ID == lost.ID {
				continue
			}
			if !n.health.Up(lost.ID) {
				t.Fatalf("%s already considers the member down", n.Name)
			}
			if err := n.ManageMembers(t.Context(), []ring.Peer{fresh}); err != nil || n.Layout().Change != nil {
				t.Errorf("%s added the node: %v, %+v", n.Name, err, n.Layout().Change)
			}
		}
	})
}
