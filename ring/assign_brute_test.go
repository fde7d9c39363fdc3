package ring

import (
	"math"
	"math/bits"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// bruteForce is a reference for Assign, written from its specification rather than its code. It enumerates all layouts
// of a small cluster in which each partition has n distinct members, in distinct zones if possible, and each member is
// within one partition of its ideal share.
type bruteForce struct {
	o     AssignOptions
	n     int
	zone  []int // by member
	zones int
	low   []int // by member: the ideal share rounded down
	high  []int // and rounded up
}

func newBruteForce(o AssignOptions) *bruteForce {
	b := &bruteForce{o: o, n: min(o.Replicas, len(o.Members)), zone: make([]int, len(o.Members))}
	names := map[string]int{}
	for i, m := range o.Members {
		name := zoneName(m)
		if _, known := names[name]; !known {
			names[name] = len(names)
		}
		b.zone[i] = names[name]
	}
	b.zones = len(names)
	b.low, b.high = b.bounds()
	return b
}

// bounds returns the floor and ceiling of each ideal share.
func (b *bruteForce) bounds() (low, high []int) {
	for _, ideal := range b.ideals() {
		low = append(low, int(math.Floor(ideal+1e-6)))
		high = append(high, int(math.Ceil(ideal-1e-6)))
	}
	return low, high
}

// ideals computes the ideal shares by water-filling: each member gets its weight times a common level, which is found
// by bisection. A member stores each partition at most once; a zone at most once if there are enough zones, and
// otherwise at least once.
func (b *bruteForce) ideals() []float64 {
	q := float64(len(b.o.Current))
	at := func(level float64) (ideals []float64, sum float64) {
		ideals = make([]float64, len(b.o.Members))
		for z := range b.zones {
			weight, total := 0.0, 0.0
			for i, m := range b.o.Members {
				if b.zone[i] == z {
					ideals[i] = min(q, level*float64(m.Weight))
					weight, total = weight+float64(m.Weight), total+ideals[i]
				}
			}
			if enough := b.zones >= b.n; (enough && total > q) || (!enough && total < q) {
				for i, m := range b.o.Members {
					if b.zone[i] == z {
						ideals[i] = q * float64(m.Weight) / weight
					}
				}
				total = q
			}
			sum += total
		}
		return ideals, sum
	}
	low, high := 0.0, 2*q
	for range 200 {
		if _, sum := at((low + high) / 2); sum < q*float64(b.n)-1e-12 {
			low = (low + high) / 2
		} else {
			high = (low + high) / 2
		}
	}
	ideals, _ := at(high)
	return ideals
}

// layoutCost counts the replicas moved, and as a tie-breaker a penalty of 1 for the second moved replica of a partition
// and 2 for the third.
type layoutCost struct{ moves, penalty int }

func (c layoutCost) plus(d layoutCost) layoutCost {
	return layoutCost{c.moves + d.moves, c.penalty + d.penalty}
}

func (c layoutCost) below(d layoutCost) bool {
	return c.moves < d.moves || (c.moves == d.moves && c.penalty < d.penalty)
}

// sets returns the valid replica sets as bitmaps of members.
func (b *bruteForce) sets() []int {
	var out []int
	for set := range 1 << len(b.o.Members) {
		zones := 0
		for i, z := range b.zone {
			if set>>i&1 == 1 {
				zones |= 1 << z
			}
		}
		if bits.OnesCount(uint(set)) == b.n && bits.OnesCount(uint(zones)) >= min(b.n, b.zones) {
			out = append(out, set)
		}
	}
	return out
}

// bits converts a replica set to a bitmap of members.
func (b *bruteForce) bits(ids []NodeID) int {
	set := 0
	for i, m := range b.o.Members {
		if slices.Contains(ids, m.ID) {
			set |= 1 << i
		}
	}
	return set
}

// costs returns the cost of each candidate set for partition p.
func (b *bruteForce) costs(p int, sets []int) []layoutCost {
	here := b.bits(b.o.Current[p])
	out := make([]layoutCost, len(sets))
	for k, set := range sets {
		moves := bits.OnesCount(uint(set &^ here))
		out[k] = layoutCost{moves, moves * (moves - 1) / 2}
	}
	return out
}

// best returns the cost of the best layout, by dynamic programming over the number of partitions that each member has
// so far.
func (b *bruteForce) best() (layoutCost, bool) {
	sets, q := b.sets(), len(b.o.Current)
	reached := map[int]layoutCost{0: {}} // the key has one digit per member: its partition count
	for p := range q {
		next := map[int]layoutCost{}
		costs := b.costs(p, sets)
		for counts, c := range reached {
			for k, set := range sets {
				digit, key := 1, counts
				for i := range b.zone {
					key += digit * (set >> i & 1)
					digit *= q + 1
				}
				if sum := c.plus(costs[k]); !b.exceedsShare(key) {
					if before, ok := next[key]; !ok || sum.below(before) {
						next[key] = sum
					}
				}
			}
		}
		reached = next
	}
	var found layoutCost
	fits := false
	for counts, c := range reached {
		if b.balanced(counts) && (!fits || c.below(found)) {
			found, fits = c, true
		}
	}
	return found, fits
}

// exceedsShare reports whether some member has more partitions than its share allows.
func (b *bruteForce) exceedsShare(counts int) bool {
	for i := range b.zone {
		if counts%(len(b.o.Current)+1) > b.high[i] {
			return true
		}
		counts /= len(b.o.Current) + 1
	}
	return false
}

func (b *bruteForce) balanced(counts int) bool {
	for i := range b.zone {
		if has := counts % (len(b.o.Current) + 1); has < b.low[i] || has > b.high[i] {
			return false
		}
		counts /= len(b.o.Current) + 1
	}
	return true
}

// drawChange draws a small membership change, starting from a balanced or an arbitrary layout.
func drawChange(t *rapid.T) AssignOptions {
	members := drawMembers(t, 6, 4, rapid.SampledFrom([]int{100, 100, 100, 200, 50, 300, 1000}))
	o := AssignOptions{Replicas: rapid.IntRange(1, 3).Draw(t, "replicas"), Current: make([][]NodeID, rapid.IntRange(1, 6).Draw(t, "partitions"))}
	before := members[:rapid.IntRange(1, len(members)).Draw(t, "before")]
	o.Members = slices.Clone(members[rapid.IntRange(0, len(members)-1).Draw(t, "gone"):])
	if rapid.Bool().Draw(t, "made") {
		n := min(o.Replicas, len(before))
		deal := newInitialAssignment(before, len(o.Current), n)
		for p := range o.Current {
			o.Current[p] = deal.nextReplicaSet(Partition(p), n, len(o.Current)-p)
		}
	} else {
		for p := range o.Current {
			for _, k := range rapid.SliceOfNDistinct(rapid.IntRange(0, len(before)-1), min(o.Replicas, len(before)), min(o.Replicas, len(before)), rapid.ID[int]).Draw(t, "set") {
				o.Current[p] = append(o.Current[p], before[k].ID)
			}
		}
	}
	if rapid.Bool().Draw(t, "resize") {
		o.Replicas = rapid.IntRange(1, 3).Draw(t, "new replicas")
	}
	if rapid.Bool().Draw(t, "reweigh") {
		o.Members[0].Weight = 150
	}
	if rapid.Bool().Draw(t, "rezone") {
		o.Members[0].Zone = "z1"
	}
	slices.SortFunc(o.Members, compareMembers)
	return o
}

// Assign finds the fewest moves, and without zones also the lowest penalty for moving several replicas of a partition.
func TestAssign_MatchesBruteForce(t *testing.T) {
	changes := seeds.Count(t, 20)
	property.Check(t, func(t *rapid.T) {
		for range changes {
			o := drawChange(t)
			compareWithBruteForce(t, o, mustAssign(t, o))
		}
	})
}

// Small changes that an earlier algorithm solved with too many moves, or not at all.
func TestAssign_RegressionCases(t *testing.T) {
	members := func(zones string, weights ...int) []Member {
		out := testMembers(len(weights))
		for i, w := range weights {
			if out[i].Weight = w; zones[i] != '-' {
				out[i].Zone = zones[i : i+1]
			}
		}
		return out
	}
	for name, tc := range map[string]struct {
		current  [][]NodeID
		members  []Member
		replicas int
	}{
		"rounding must change":                    {[][]NodeID{{1, 2}, {1, 3}, {1, 4}, {2, 3}}, members("-----", 200, 100, 100, 110, 90), 2},
		"two replicas share a zone":               {[][]NodeID{{2, 1}, {3, 4}}, members("aa---", 100, 200, 100, 100, 100), 2},
		"fewer zones than replicas, all new":      {[][]NodeID{{9}, {9}, {9}, {9}}, members("aaabb", 100, 100, 200, 100, 100), 3},
		"one move per partition":                  {[][]NodeID{{2, 4}, {2, 3}}, members("----", 200, 100, 1000, 100), 2},
		"last move is undone":                     {[][]NodeID{{3, 4}, {3, 2}, {3, 2}, {3, 4}, {3, 4}, {2, 1}}, members("a-b-", 100, 100, 1000, 100), 2},
		"one replica returns and another leaves":  {[][]NodeID{{2, 5}, {2, 5}, {1, 5}, {1, 3}}, members("------", 100, 100, 100, 100, 1000, 100), 2},
		"three replicas share one of three zones": {[][]NodeID{{1, 2, 3}, {1, 2, 3}, {4, 5, 6}}, members("aaabbc", 100, 100, 100, 100, 100, 100), 3},
	} {
		t.Run(name, func(t *testing.T) {
			o := AssignOptions{Current: tc.current, Members: tc.members, Replicas: tc.replicas}
			compareWithBruteForce(t, o, mustAssign(t, o))
		})
	}
}

func compareWithBruteForce(t rapid.TB, o AssignOptions, got [][]NodeID) {
	t.Helper()
	b := newBruteForce(o)
	want, fits := b.best()
	if !fits {
		t.Fatalf("the reference finds no valid layout: ideals %v of %+v", b.ideals(), o)
	}
	var has layoutCost
	sets := b.sets()
	for p := range got {
		k := slices.Index(sets, b.bits(got[p]))
		if k < 0 || len(got[p]) != b.n {
			t.Fatalf("partition %d is given to %v in %+v", p, got[p], o)
		}
		has = has.plus(b.costs(p, sets)[k])
	}
	for i, count := range partitionCounts(o.Members, got) {
		if count < b.low[i] || count > b.high[i] {
			t.Fatalf("%s holds %d, want %d to %d in %+v", o.Members[i].Name, count, b.low[i], b.high[i], o)
		}
	}
	if has.moves != want.moves {
		t.Fatalf("%d moves, want %d: %v of %+v", has.moves, want.moves, got, o)
	}
	if b.zones == len(o.Members) && has.penalty != want.penalty {
		t.Fatalf("penalty %d, want %d: %v of %+v", has.penalty, want.penalty, got, o)
	}
}
