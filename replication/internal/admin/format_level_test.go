package admin_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/ring"
)

// Raising the format level rules out a downgrade, so upgraded nodes log a warning while an old node remains.
func TestFormatLevel_WarnsBeforeRising(t *testing.T) {
	withClusterAt(t, ring.FirstLevel, 3, func(t *testing.T, c *testCluster) {
		peers := slices.Clone(c.Peers())
		upgrade := func(upgraded int) ring.Peer {
			for i := range peers {
				peers[i].Level = ring.FirstLevel
				if i < upgraded {
					peers[i].Level = ring.Level
				}
			}
			for range 2 { // the notice must be logged only once
				for _, n := range c.nodes[:upgraded] {
					if err := n.UpdateFormatLevel(t.Context(), peers); err != nil {
						t.Fatal(err)
					}
				}
			}
			return peers[len(peers)-1]
		}
		last := upgrade(2)
		notice := ": " + last.Name + ". The level then rises within seconds, and their current version can no longer join; to keep rollback possible, first run henge settings set hold_level=1"
		if notices := strings.Count(c.log.String(), notice); notices != 2 || c.nodes[0].Agent.ClusterState().Format != ring.FirstLevel {
			t.Errorf("with two nodes upgraded the log has %d notices, want one per node:\n%s", notices, &c.log)
		}
		if upgrade(3); c.nodes[0].Agent.ClusterState().Format != ring.Level {
			t.Error("the level has not risen")
		}
	})
}

// In a cluster of three versions, the notice names only what blocks the next level, and does not
// announce a rise that hold_level prevents.
func TestFormatLevel_MixedVersions(t *testing.T) {
	for name, tc := range map[string]struct {
		levels     []int // supported by each node
		hold       int
		wantLevel  int
		wantNotice string // "LAST" stands for the name of the last node
	}{
		"oldest node blocks level 2": {[]int{ring.Level, 2, 1}, 0, 1, "level 1 until these nodes are upgraded: LAST."},
		"rises to the common level":  {[]int{ring.Level, ring.Level, 2}, 0, 2, "level 2 until these nodes are upgraded: LAST."},
		"held during the upgrade":    {[]int{ring.Level, ring.Level, 2}, 2, 2, "hold_level keeps the cluster at format level 2"},
		"held above the oldest node": {[]int{ring.Level, 2, 1}, 2, 1, "level 1 until these nodes are upgraded: LAST."},
	} {
		t.Run(name, func(t *testing.T) {
			withClusterAt(t, ring.FirstLevel, 3, func(t *testing.T, c *testCluster) {
				peers := slices.Clone(c.Peers())
				for i := range peers {
					peers[i].Level = tc.levels[i]
				}
				agent := c.nodes[0].Agent
				must.Get(agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
					return state.WithSettings(ring.Settings{HoldLevel: tc.hold})
				}))(t)
				for range 2 { // the second pass reports the level that the first has set
					for _, n := range c.nodes {
						agent.WaitForBroadcast(t.Context())
						must.Do(t, n.UpdateFormatLevel(t.Context(), peers))
					}
				}
				want := strings.Replace(tc.wantNotice, "LAST", peers[2].Name, 1)
				if got := agent.ClusterState().Format; got != tc.wantLevel || !strings.Contains(c.log.String(), want) {
					t.Errorf("level %d, want level %d and the notice %q in:\n%s", got, tc.wantLevel, want, &c.log)
				}
			})
		})
	}
}
