package ring

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
)

// drawPreferenceLists prints "primaries | fallbacks" for every partition.
func drawPreferenceLists(d *State) string {
	var b strings.Builder
	for p := range d.Layout {
		fmt.Fprintf(&b, "%2d  %s | %s\n", p, names(d, d.Primaries(Partition(p))), names(d, slices.Collect(d.Fallbacks(Partition(p)))))
	}
	return b.String()
}

func names(d *State, ids []NodeID) string {
	var out []string
	for _, id := range ids {
		m, _ := d.Member(id)
		out = append(out, m.Name+m.Zone)
	}
	return strings.Join(out, " ")
}

// In testdata/preference.golden a member is written as its name and zone.
func TestPreferenceList_Golden(t *testing.T) {
	heavy := testMembers(4)
	heavy[0].Weight = 300
	idle := mustFirst(t, testMembers(4), 8, 3).Clone()
	for i := range idle.Layout {
		idle.Layout[i].Serving = []NodeID{1, 2, 3}
	}
	idle, err := idle.Seal()
	if err != nil {
		t.Fatal(err)
	}
	changing := mustFirst(t, testMembers(5), 8, 3).Clone()
	changing.Layout[0].Next, changing.Layout[0].Phase = []NodeID{1, 2, 4}, PhaseCopy
	changing, err = changing.Seal()
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, c := range []struct {
		what string
		d    *State
	}{
		{"one member", mustFirst(t, testMembers(1), 8, 3)},
		{"fewer members than replicas", mustFirst(t, testMembers(2), 8, 3)},
		{"five members", mustFirst(t, testMembers(5), 8, 3)},
		{"six members in three zones", mustFirst(t, testMembers(6, "a", "b", "c"), 8, 3)},
		{"five members in two zones", mustFirst(t, testMembers(5, "a", "b"), 8, 3)},
		{"four members, the first three times as heavy", mustFirst(t, heavy, 8, 2)},
		{"a member without partitions is the last fallback", idle},
		{"a future replica of partition 0 is not its fallback", changing},
	} {
		fmt.Fprintf(&b, "# %s\n%s\n", c.what, drawPreferenceLists(c.d))
	}
	golden(t, "preference.golden", []byte(b.String()))
}

func TestPreferenceList_HasEveryMemberOnce(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		members := drawMembers(t, 16, 3, rapid.IntRange(1, maxWeight))
		d, err := First(firstOf(members, 1<<rapid.IntRange(3, 6).Draw(t, "log q"), rapid.IntRange(1, 5).Draw(t, "n")))
		if err != nil {
			t.Fatal(err)
		}
		p := Partition(rapid.IntRange(0, d.Partitions-1).Draw(t, "p"))
		list := slices.AppendSeq(slices.Clone(d.Primaries(p)), d.Fallbacks(p))
		for _, id := range list {
			if _, ok := d.Member(id); !ok || d.IsPrimary(p, id) != slices.Contains(d.Entry(p).Serving, id) {
				t.Errorf("%s: member %v, primary %v", id, ok, d.IsPrimary(p, id))
			}
		}
		slices.Sort(list)
		if len(slices.Compact(list)) != len(members) || len(list) != len(members) {
			t.Errorf("%d of %d members are in the list", len(list), len(members))
		}
	})
}

func TestFallbacks_StopsEarly(t *testing.T) {
	d := mustFirst(t, testMembers(9), 8, 3)
	all := slices.Collect(d.Fallbacks(2))
	for want := range all {
		var got []NodeID
		for id := range d.Fallbacks(2) {
			if len(got) == want {
				break
			}
			got = append(got, id)
		}
		if !slices.Equal(got, all[:want]) {
			t.Errorf("the first %d are %v, want %v", want, got, all[:want])
		}
	}
}

func TestFallbacks_SkipsLeavingMembers(t *testing.T) {
	for name, going := range map[string]Going{"leaving": Leaves, "expelled": Expelled} {
		d := mustFirst(t, testMembers(9), 8, 3)
		all := slices.Collect(d.Fallbacks(2))
		for gone, id := range all {
			next := d.Clone()
			for i := range next.Members {
				if next.Members[i].ID == id {
					next.Members[i].Going = going
				}
			}
			next.buildIndexes()
			want := slices.Delete(slices.Clone(all), gone, gone+1)
			if got := slices.Collect(next.Fallbacks(2)); !slices.Equal(got, want) {
				t.Errorf("%s: fallbacks without %s are %v, want %v", name, id, got, want)
			}
		}
	}
}

// A phase needs a majority of a replica set (rule R4), or all members that are not expelled if those are fewer.
func TestMajorityOf_ExcludesExpelledMembers(t *testing.T) {
	for name, tc := range map[string]struct {
		set, expelled []NodeID
		want          int
	}{
		"none expelled":            {[]NodeID{1, 2, 3}, nil, 2},
		"one is expelled":          {[]NodeID{1, 2, 3}, []NodeID{1}, 2},
		"two expelled":             {[]NodeID{1, 2, 3}, []NodeID{1, 2}, 1},
		"two of five expelled":     {[]NodeID{1, 2, 3, 4, 5}, []NodeID{4, 5}, 3},
		"expelled outside the set": {[]NodeID{1, 2, 3, 4, 5}, []NodeID{6}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			d := mustFirst(t, testMembers(6), 16, 3)
			for i := range d.Members {
				if slices.Contains(tc.expelled, d.Members[i].ID) {
					d.Members[i].Going = Expelled
				}
			}
			d.buildIndexes()
			if got := d.MajorityOf(tc.set); got != tc.want {
				t.Errorf("%d of %v, want %d", got, tc.set, tc.want)
			}
		})
	}
}

// DeCandia et al., "Dynamo" (2007), section 4.2: "If a node becomes unavailable (due to failures or
// routine maintenance), the load handled by this node is evenly dispersed across the remaining
// available nodes."
func TestFallbacks_SpreadLoadOfDeadNode(t *testing.T) {
	const nodes, q = 8, 1024
	d := mustFirst(t, testMembers(nodes), q, 3)
	for dead := NodeID(1); dead <= nodes; dead++ {
		fallbackCounts := map[NodeID]int{}
		for p := range Partition(q) {
			if d.IsPrimary(p, dead) {
				for id := range d.Fallbacks(p) {
					fallbackCounts[id]++
					break
				}
			}
		}
		even := q * 3 / nodes / (nodes - 1)
		for id := NodeID(1); id <= nodes; id++ {
			if got := fallbackCounts[id]; id != dead && (got < even/2 || got > even*2) {
				t.Errorf("%s is the fallback for %s in %d partitions, want about %d", id, dead, got, even)
			}
		}
	}
}

// Dynamo, section 4.3: "the preference list for a key is constructed by skipping positions in the ring
// to ensure that the list contains only distinct physical nodes".
func TestPreferenceList_MatchesNaiveWalk(t *testing.T) {
	d := mustFirst(t, testMembers(6), 64, 3)
	for p := range Partition(64) {
		list := slices.AppendSeq(slices.Clone(d.Primaries(p)), d.Fallbacks(p))
		// Reference: walk the ring and skip nodes already seen.
		want := slices.Clone(d.Primaries(p))
		for i := range 64 {
			for _, id := range d.Entry((p + Partition(i)) % 64).Serving {
				if !slices.Contains(want, id) {
					want = append(want, id)
				}
			}
		}
		if !slices.Equal(list, want) || len(list) <= d.Replicas {
			t.Errorf("partition %d prefers %v, want %v", p, list, want)
		}
	}
}

// grownCluster returns the state of a cluster that grew from one node, one node at a time, and the coordinator order
// before the last join.
func grownCluster(t *testing.T, nodes, partitions int, zones ...string) (d *State, before [][]NodeID) {
	t.Helper()
	d = mustFirst(t, testMembers(1, zones...), partitions, 3)
	for n := 2; n <= nodes; n++ {
		sets := mustAssign(t, AssignOptions{Current: servingSets(d), Members: testMembers(n, zones...), Replicas: 3})
		for p := range d.Layout {
			d.Layout[p].Serving = sets[p]
		}
		before = d.coordinators
		d.buildIndexes()
	}
	return d, before
}

func TestCoordinatorOrder_Balanced(t *testing.T) {
	for _, nodes := range []int{2, 3, 4, 5, 9, 20, 50} {
		for name, zones := range map[string][]string{"no zones": nil, "three zones": {"a", "b", "c"}} {
			t.Run(fmt.Sprint(nodes, " nodes, ", name), func(t *testing.T) {
				partitions := 256
				for partitions < 8*nodes {
					partitions *= 2
				}
				d, before := grownCluster(t, nodes, partitions, zones...)
				writes, changed := map[NodeID]int{}, 0
				for p, e := range d.Layout {
					row := d.Primaries(Partition(p))
					if !sameNodes(row, e.Serving) {
						t.Fatalf("the coordinator order of partition %d is %v, but its replicas are %v", p, row, e.Serving)
					}
					writes[row[0]]++
					if slices.Contains(row, before[p][0]) && row[0] != before[p][0] {
						changed++
					}
				}
				for id, holds := range partitionsByNode(d) {
					want := float64(holds) / float64(len(d.Primaries(0)))
					if math.Abs(float64(writes[id])-want) > 0.2*want {
						t.Errorf("%s stores %d partitions and coordinates %d, want %.0f", id, holds, writes[id], want)
					}
				}
				if most := partitions/nodes + partitions/8; changed > most {
					t.Errorf("a join changed the coordinator of %d partitions, want at most %d", changed, most)
				}
			})
		}
	}
}

// A large cluster: 1,000 nodes with 16 partitions each.
const (
	benchNodes      = 1000
	benchPartitions = 1 << 14
)

// BenchmarkLookup measures the per-request lookup of position, partition and replicas.
func BenchmarkLookup(b *testing.B) {
	d := mustFirst(b, testMembers(benchNodes, "a", "b", "c"), benchPartitions, 3)
	keys := make([]string, 1024)
	for i := range keys {
		keys[i] = fmt.Sprintf("user/%016d", i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		p := PositionOf("default", keys[i%len(keys)]).Partition(d.Partitions)
		if len(d.Primaries(p)) != 3 {
			b.Fatal("no replicas")
		}
	}
}

// BenchmarkFallbacks reads as many fallbacks as a request with N=3 needs at most.
func BenchmarkFallbacks(b *testing.B) {
	d := mustFirst(b, testMembers(benchNodes, "a", "b", "c"), benchPartitions, 3)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		taken := 0
		for range d.Fallbacks(Partition(i % benchPartitions)) {
			if taken++; taken == 6 {
				break
			}
		}
	}
}
