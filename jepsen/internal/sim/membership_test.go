package sim

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/ring"
)

// joinThreeMembers creates a Table with three members and a failure detection time of 5 to 10 s.
func joinThreeMembers(t *testing.T) (n *Network, hosts []*Host, members []*Member) {
	t.Helper()
	n = NewNetwork(1)
	table := NewTable(n, 1, 5*time.Second)
	for i, name := range []string{"a", "b", "c"} {
		h := n.Host(name)
		hosts = append(hosts, h)
		members = append(members, table.Join(h, ring.Peer{ID: ring.NodeID(i + 1), Name: name, Nonce: uint64(i + 1)}))
	}
	time.Sleep(time.Second)
	return n, hosts, members
}

func peerNames(m *Member) []string {
	var list []string
	for _, p := range m.Peers() {
		list = append(list, p.Name)
	}
	return list
}

// expectPeers checks m's view of the membership.
func expectPeers(t *testing.T, m *Member, want ...string) {
	t.Helper()
	if got := peerNames(m); !slices.Equal(got, want) {
		t.Errorf("%s sees %v; want %v", m.self.Name, got, want)
	}
}

func TestTable_DetectsPartitionAndHeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, members := joinThreeMembers(t)
		var notifications atomic.Int64
		members[0].Subscribe(func() { notifications.Add(1) })
		n.Split([]string{"a", "b"}, []string{"c"})
		time.Sleep(4 * time.Second)
		expectPeers(t, members[0], "a", "b", "c")
		time.Sleep(7 * time.Second)
		expectPeers(t, members[0], "a", "b")
		expectPeers(t, members[1], "a", "b")
		expectPeers(t, members[2], "c")
		n.Heal()
		time.Sleep(3 * time.Second)
		for _, m := range members {
			expectPeers(t, m, "a", "b", "c")
		}
		if got := notifications.Load(); got != 2 {
			t.Errorf("got %d notifications; want 2", got)
		}
	})
}

func TestTable_IgnoresShortPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, members := joinThreeMembers(t)
		n.Split([]string{"a", "b"}, []string{"c"})
		time.Sleep(2 * time.Second)
		n.Heal()
		for range 20 {
			time.Sleep(time.Second)
			expectPeers(t, members[2], "a", "b", "c")
		}
	})
}

func TestTable_RestartOverlapsOldProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, hosts, members := joinThreeMembers(t)
		hosts[2].Kill()
		members[2].table.Join(n.Host("c"), ring.Peer{ID: 3, Name: "c2", Nonce: 33})
		time.Sleep(time.Second)
		expectPeers(t, members[0], "a", "b", "c", "c2")
		time.Sleep(10 * time.Second)
		expectPeers(t, members[0], "a", "b", "c2")
	})
}

func TestTable_LeaveAndAnnounceSpreadQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, members := joinThreeMembers(t)
		members[1].Announce(ring.Peer{ID: 2, Name: "renamed", Nonce: 2})
		if err := members[2].Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		expectPeers(t, members[0], "a", "renamed")
		expectPeers(t, members[1], "a", "renamed")
	})
}

// A one-way cut removes a peer only if no third process can probe it.
func TestTable_DetectsOneWayCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _, members := joinThreeMembers(t)
		n.Cut("a", "b")
		time.Sleep(11 * time.Second)
		expectPeers(t, members[0], "a", "b", "c")
		n.Cut("c", "b")
		time.Sleep(11 * time.Second)
		expectPeers(t, members[0], "a", "c")
		expectPeers(t, members[1], "b")
		expectPeers(t, members[2], "a", "c")
	})
}
