package placement

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/ring"
)

func TestList_FarthestOfQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		nearby, quorum int
		want           ring.NodeID
	}{
		"the farthest is not needed": {nearby: 1, quorum: 2, want: 7},
		"all are needed":             {nearby: 1, quorum: 3, want: 8},
		"several are nearby":         {nearby: 2, quorum: 3, want: 7},
		"too few are up":             {nearby: 0, quorum: 3, want: 8},
	} {
		p := List{Distant: []ring.NodeID{7, 8}, nearby: tc.nearby}
		if got := p.FarthestOfQuorum(tc.quorum); got != tc.want {
			t.Errorf("%s: got node %d, want %d", name, got, tc.want)
		}
	}
}

// A fallback lacks the key, so it coordinates only after the last replica.
func TestList_FallbacksCoordinateLast(t *testing.T) {
	const fallback ring.NodeID = 4
	p := List{Replicas: []ring.NodeID{3, 1, 2}, Disks: new(peers.DiskView)}

	got := slices.SortedStableFunc(slices.Values([]ring.NodeID{fallback, 1, 2, 3}), p.CompareCoordinators)
	if want := []ring.NodeID{3, 1, 2, fallback}; !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
}
