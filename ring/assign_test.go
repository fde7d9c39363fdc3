package ring

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
)

func servingSets(d *State) [][]NodeID {
	out := make([][]NodeID, len(d.Layout))
	for p, e := range d.Layout {
		out[p] = e.Serving
	}
	return out
}

// countMoves returns the number of replicas that a change copies, in total and at most per partition.
func countMoves(from, to [][]NodeID) (moves, most int) {
	for p := range from {
		here := 0
		for _, id := range to[p] {
			if !slices.Contains(from[p], id) {
				here++
			}
		}
		moves, most = moves+here, max(most, here)
	}
	return moves, most
}

func partitionCounts(members []Member, sets [][]NodeID) []int {
	out := make([]int, len(members))
	for _, set := range sets {
		for i, m := range members {
			if slices.Contains(set, m.ID) {
				out[i]++
			}
		}
	}
	return out
}

func mustAssign(t rapid.TB, o AssignOptions) [][]NodeID {
	t.Helper()
	return must.Get(Assign(o))(t)
}

// Any change of any layout gives a deterministic result that satisfies the constraints of Assign.
func TestAssign_Invariants(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		zones := [][]string{nil, {"a", "b"}, {"a", "b", "c"}, {"a", "b", "c", "d", "e"}}[rapid.IntRange(0, 3).Draw(t, "zones")]
		before := testMembers(rapid.IntRange(1, 9).Draw(t, "before"), zones...)
		after := testMembers(rapid.IntRange(1, 12).Draw(t, "after"), zones...)
		after = after[rapid.IntRange(0, len(after)-1).Draw(t, "gone"):]
		n := rapid.IntRange(1, 4).Draw(t, "replicas")
		first := must.Get(First(FirstOptions{Cluster: testCluster, Secret: make([]byte, 32), Partitions: 32, Replicas: rapid.IntRange(1, 5).Draw(t, "replicas before"), Members: before}))(t)
		o := AssignOptions{Current: servingSets(first), Members: after, Replicas: n}
		got := must.Get(Assign(o))(t)
		again, _ := Assign(o)
		checkAssigned(t, o, got)
		for p := range got {
			if !slices.Equal(got[p], again[p]) {
				t.Fatalf("partition %d: %v and %v for the same options", p, got[p], again[p])
			}
		}
		settled, _ := Assign(AssignOptions{Current: got, Members: after, Replicas: n})
		checkAssigned(t, AssignOptions{Current: got, Members: after, Replicas: n}, settled)
	})
}

// checkAssigned checks a result against the documented constraints of Assign.
func checkAssigned(t *rapid.T, o AssignOptions, got [][]NodeID) {
	t.Helper()
	n := min(o.Replicas, len(o.Members))
	zone := map[NodeID]string{}
	for _, m := range o.Members {
		if zone[m.ID] = m.Zone; m.Zone == "" {
			zone[m.ID] = m.ID.String()
		}
	}
	for p, set := range got {
		zones := map[string]bool{}
		for i, id := range set {
			if _, member := zone[id]; !member || slices.Index(set, id) != i {
				t.Fatalf("partition %d is given to %v: want distinct members", p, set)
			}
			zones[zone[id]] = true
			if slot := slices.Index(o.Current[p], id); slot >= 0 && slot < n && slot != i {
				t.Fatalf("partition %d goes from %v to %v: remaining members must keep their position", p, o.Current[p], set)
			}
		}
		if len(set) != n || len(zones) < min(n, len(zonesIn(o.Members))) {
			t.Fatalf("partition %d goes from %v to %v, in zones %v", p, o.Current[p], set, zones)
		}
	}
	share, _, _ := computeShares(o.Members, zonesIn(o.Members), len(got), n)
	for i, share := range share {
		if has := partitionCounts(o.Members, got)[i]; has < share-1 || has > share+1 {
			t.Fatalf("%s holds %d, want %d, give or take one: %v", o.Members[i].Name, has, share, partitionCounts(o.Members, got))
		}
	}
}

// Shares do not overflow at the limits of the cluster state.
func TestComputeShares_LargestCluster(t *testing.T) {
	for name, zones := range map[string][]string{"no zones": nil, "three zones": make([]string, 3), "one zone": make([]string, 1), "two zones for each replica": make([]string, 128)} {
		t.Run(name, func(t *testing.T) {
			for i := range zones {
				zones[i] = fmt.Sprint("z", i)
			}
			const q, n = 65536, 64
			members := testMembers(maxMembers, zones...)
			for i := range members {
				members[i].Weight = maxWeight - i%2
			}
			share, low, high := computeShares(members, zonesIn(members), q, n)
			sum := 0
			for i := range share {
				if sum += share[i]; share[i] < low[i] || share[i] > high[i] || high[i]-low[i] > 1 || low[i] < q*n/maxMembers-2 {
					t.Fatalf("member %d has %d, between %d and %d", i, share[i], low[i], high[i])
				}
			}
			if sum != q*n {
				t.Errorf("shares sum to %d, want %d", sum, q*n)
			}
		})
	}
}

// BenchmarkAssign grows a large cluster by 10 %.
func BenchmarkAssign(b *testing.B) {
	o := AssignOptions{Current: servingSets(mustFirst(b, testMembers(benchNodes), benchPartitions, 3)), Members: testMembers(benchNodes * 11 / 10), Replicas: 3}
	b.ReportAllocs()
	for b.Loop() {
		mustAssign(b, o)
	}
}

// minMoves is a lower bound on the moves of any change: members below the floor of their share must receive the
// difference, and replicas that are unassigned or above a member's ceiling must move.
func minMoves(o AssignOptions) int {
	n := min(o.Replicas, len(o.Members))
	lack, spare := 0, n*len(o.Current)
	b := newBruteForce(o)
	for i, count := range partitionCounts(o.Members, o.Current) {
		lack += max(0, b.low[i]-count)
		spare -= min(count, b.high[i])
	}
	return max(lack, spare)
}

// In testdata/assign.golden each row is a node and each column a partition: # is a replica, + a new replica, and .
// none.
func TestAssign_Golden(t *testing.T) {
	heavy, zones := testMembers(3), testMembers(6, "a", "b", "c")
	heavy[2].Weight = 200
	var b strings.Builder
	for _, c := range []struct {
		what          string
		before, after []Member
		replicas      int
	}{
		{"a fourth joins three", testMembers(3), testMembers(4), 3},
		{"two join three", testMembers(3), testMembers(5), 3},
		{"one of five leaves", testMembers(5), testMembers(5)[:4], 3},
		{"one replaces another", testMembers(4), testMembers(5)[1:], 3},
		{"one of three zones of two leaves", zones, slices.DeleteFunc(slices.Clone(zones), func(m Member) bool { return m.Zone == "b" }), 3},
		{"a third zone comes to two", slices.DeleteFunc(slices.Clone(zones), func(m Member) bool { return m.Zone == "b" }), zones, 3},
		{"one of three becomes twice as heavy", testMembers(3), heavy, 2},
		{"six are put in three zones", testMembers(6), zones, 3},
	} {
		d := mustFirst(t, c.before, 16, c.replicas)
		o := AssignOptions{Current: servingSets(d), Members: c.after, Replicas: c.replicas}
		fmt.Fprintf(&b, "# %s\n%s\n", c.what, changePicture(c.before, o, mustAssign(t, o)))
	}
	golden(t, "assign.golden", []byte(b.String()))
}

// changePicture draws the replicas before and after a change.
func changePicture(before []Member, o AssignOptions, got [][]NodeID) string {
	var b strings.Builder
	ideals := newBruteForce(o).ideals()
	all := slices.Concat(before, o.Members)
	slices.SortFunc(all, compareMembers)
	for _, m := range slices.CompactFunc(all, func(a, b Member) bool { return a.ID == b.ID }) {
		ideal, was, is := 0.0, 0, 0
		if i := slices.IndexFunc(o.Members, func(o Member) bool { return o.ID == m.ID }); i >= 0 {
			m, ideal = o.Members[i], ideals[i]
		}
		left, right := []byte{}, []byte{}
		for p := range got {
			l, r := byte('.'), byte('.')
			if slices.Contains(o.Current[p], m.ID) {
				was, l = was+1, '#'
			}
			if slices.Contains(got[p], m.ID) {
				if is, r = is+1, '+'; l == '#' {
					r = '#'
				}
			}
			left, right = append(left, l), append(right, r)
		}
		fmt.Fprintf(&b, "%s %1s %4d  %s  %s  %2d -> %2d, ideal %5.2f\n", m.Name, m.Zone, m.Weight, left, right, was, is, ideal)
	}
	moves, most := countMoves(o.Current, got)
	fmt.Fprintf(&b, "%d moves, at most %d of a partition; balance alone needs %d\n", moves, most, minMoves(o))
	return b.String()
}
