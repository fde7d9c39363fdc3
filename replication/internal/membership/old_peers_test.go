package membership

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// A node stops only if old nodes keep it from serving, whether it has a cluster state or an empty disk.
func TestFindOldPeers_Cases(t *testing.T) {
	const self, old = 1, ring.MinLevel - 1
	current := must.Get(ring.First(ring.FirstOptions{
		Cluster: strings.Repeat("c", 32), Secret: make([]byte, 32), Partitions: 8, Replicas: 3,
		Members: []ring.Member{
			{ID: 1, Name: "n1", Weight: 100, RPC: "n1:1"}, {ID: 2, Name: "n2", Weight: 100, RPC: "n2:1"}, {ID: 3, Name: "n3", Weight: 100, RPC: "n3:1"},
		},
	}))(t)
	outdated := current.Clone()
	outdated.Format = old
	outdated = must.Get(outdated.Seal())(t)

	doc := outdated.Name()
	oldMember := ring.Peer{ID: 2, Name: "n2", Level: old, Doc: doc}
	upgradedMember := ring.Peer{ID: 3, Name: "n3", Level: ring.MinLevel, Doc: doc}

	for name, tc := range map[string]struct {
		state *ring.State
		peers []ring.Peer
		want  string
	}{
		"rolling upgrade":             {outdated, []ring.Peer{upgradedMember, oldMember}, "n2"},
		"full stop":                   {outdated, []ring.Peer{upgradedMember}, ""},
		"own killed process":          {outdated, []ring.Peer{{ID: self, Name: "n1", Level: old, Doc: doc}}, ""},
		"old member shuts down":       {outdated, []ring.Peer{{ID: 2, Name: "n2", Level: old, Doc: doc, Leaving: true}}, ""},
		"old node is no member":       {outdated, []ring.Peer{{ID: 9, Name: "n9", Level: old, Doc: doc}}, ""},
		"cluster has risen":           {current, []ring.Peer{oldMember}, ""},
		"empty disk":                  {nil, []ring.Peer{oldMember}, "n2"},
		"empty disks":                 {nil, []ring.Peer{{ID: 9, Name: "n9", Level: ring.Level}, oldMember}, "n2"},
		"empty disk, state available": {nil, []ring.Peer{oldMember, upgradedMember}, ""},
	} {
		if got := strings.Join(findOldPeers(tc.state, self, tc.peers), ","); got != tc.want {
			t.Errorf("%s: old peers %q, want %q", name, got, tc.want)
		}
	}
}
