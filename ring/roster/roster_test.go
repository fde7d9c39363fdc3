package roster_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

func TestRoster_NotifiesEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r roster.Roster
		var lastSeen [2][]ring.NodeID // the peers that each node saw in its latest notification
		members := []*roster.Member{r.Join(ring.Peer{ID: 2, Nonce: 1}), r.Join(ring.Peer{ID: 1, Nonce: 1})}
		for i, s := range members {
			s.Subscribe(func() {
				lastSeen[i] = nil
				for _, p := range s.Peers() {
					lastSeen[i] = append(lastSeen[i], p.ID)
				}
			})
		}
		wants := func(when string, first, second []ring.NodeID) {
			t.Helper()
			synctest.Wait()
			if !slices.Equal(lastSeen[0], first) || !slices.Equal(lastSeen[1], second) {
				t.Errorf("%s they saw %v and %v, want %v and %v", when, lastSeen[0], lastSeen[1], first, second)
			}
		}
		third := r.Join(ring.Peer{ID: 3})
		wants("after a join", []ring.NodeID{1, 2, 3}, []ring.NodeID{1, 2, 3})
		third.Announce(ring.Peer{ID: 4})
		wants("after an announcement", []ring.NodeID{1, 2, 4}, []ring.NodeID{1, 2, 4})
		if err := members[0].Close(); err != nil {
			t.Fatal(err)
		}
		wants("after a close", []ring.NodeID{1, 2, 4}, []ring.NodeID{1, 4})
	})
}
