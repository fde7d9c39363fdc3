package nemesis_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

func TestTable_Fate(t *testing.T) {
	const packets = 20_000
	for name, test := range map[string]struct {
		state     link.State
		datagram  bool
		arrive    float64 // expected deliveries per packet, including duplicates
		low, high time.Duration
	}{
		"healthy link":                    {link.State{}, false, 1, 0, 0},
		"cut link":                        {link.State{Cut: true}, false, 0, 0, 0},
		"deaf link delivers TCP":          {link.State{Deaf: true}, false, 1, 0, 0},
		"deaf link drops datagrams":       {link.State{Deaf: true}, true, 0, 0, 0},
		"10% loss":                        {link.State{Loss: 0.1}, false, 0.9, 0, 0},
		"one third duplicated":            {link.State{Duplicate: 1. / 3}, false, 4. / 3, 0, 0},
		"delay with jitter":               {link.State{Delay: 25 * time.Millisecond, Jitter: 5 * time.Millisecond}, false, 1, 25 * time.Millisecond, 30 * time.Millisecond},
		"loss applies before duplication": {link.State{Loss: 0.5, Duplicate: 0.5}, true, 0.75, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			table := link.NewTable(7, 3)
			must.Do(t, table.Set(link.Pair{From: 0, To: 2}, test.state))
			arrived := 0
			for range packets {
				for _, d := range table.Fate(link.Pair{From: 0, To: 2}, test.datagram) {
					arrived++
					if d < test.low || d > test.high {
						t.Fatalf("delayed by %v, want %v to %v", d, test.low, test.high)
					}
				}
			}
			if got := float64(arrived) / packets; math.Abs(got-test.arrive) > 0.02 {
				t.Errorf("%.3f deliveries per packet, want %.3f", got, test.arrive)
			}
			if got := table.Fate(link.Pair{From: 2, To: 0}, test.datagram); len(got) != 1 || got[0] != 0 {
				t.Errorf("delays on the reverse link are %v, want one immediate delivery", got)
			}
		})
	}
}

func TestTable_LinksHaveIndependentRandomness(t *testing.T) {
	draw := func(others int) []int {
		table := link.NewTable(3, 3)
		for _, p := range []link.Pair{{From: 0, To: 1}, {From: 1, To: 2}} {
			must.Do(t, table.Set(p, link.State{Loss: 0.5, Duplicate: 0.5}))
		}
		var got []int
		for range 200 {
			got = append(got, len(table.Fate(link.Pair{From: 0, To: 1}, false)))
			for range others {
				table.Fate(link.Pair{From: 1, To: 2}, false)
			}
		}
		return got
	}
	if a, b := draw(0), draw(3); !slices.Equal(a, b) {
		t.Errorf("two runs of one seed differ:\n%v\n%v", a, b)
	}
}

func TestTable_Heal(t *testing.T) {
	table := link.NewTable(1, 2)
	must.Do(t, table.Set(link.Pair{From: 0, To: 1}, link.State{Cut: true}))
	table.Heal()
	if s, since := table.Get(link.Pair{From: 0, To: 1}); s != (link.State{}) || since.IsZero() {
		t.Errorf("healed link: %+v since %v", s, since)
	}
}

func TestTable_SetRejectsInvalidInput(t *testing.T) {
	table := link.NewTable(1, 2)
	for name, err := range map[string]error{
		"link to itself": table.Set(link.Pair{From: 1, To: 1}, link.State{}),
		"unknown node":   table.Set(link.Pair{From: 0, To: 2}, link.State{}),
		"loss above 1":   table.Set(link.Pair{From: 0, To: 1}, link.State{Loss: 1.5}),
		"negative delay": table.Set(link.Pair{From: 0, To: 1}, link.State{Delay: -1}),
	} {
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// reachabilityMatrix returns one group of characters per receiver, with 'x' for each sender that can reach it and '.'
// for each that cannot.
func reachabilityMatrix(nodes int, cut link.Shape) string {
	var rows []byte
	for to := range nodes {
		for from := range nodes {
			if slices.Contains(cut, link.Pair{From: from, To: to}) {
				rows = append(rows, '.')
			} else {
				rows = append(rows, 'x')
			}
		}
		rows = append(rows, ' ')
	}
	return string(rows[:len(rows)-1])
}

func TestShapes(t *testing.T) {
	all := []int{0, 1, 2, 3, 4}
	for name, test := range map[string]struct {
		cut  link.Shape
		want string
	}{
		"two halves":                         {link.Split([]int{0, 1}, []int{2, 3, 4}), "xx... xx... ..xxx ..xxx ..xxx"},
		"one node receives nothing":          {link.OneWay(all, 1), "xxxxx .x... xxxxx xxxxx xxxxx"},
		"a bridge over node 0":               {link.Bridge(all), "xxxxx xxx.. xxx.. x..xx x..xx"},
		"a ring of majorities":               {link.Ring(all), "xx..x xxx.. .xxx. ..xxx x..xx"},
		"a ring of three is fully connected": {link.Ring([]int{0, 1, 2}), "xxxxx xxxxx xxxxx xxxxx xxxxx"},
	} {
		t.Run(name, func(t *testing.T) {
			got := reachabilityMatrix(5, test.cut)
			if got != test.want {
				t.Errorf("reachability is %s, want %s", got, test.want)
			}
		})
	}
	for n := 3; n <= 9; n++ {
		nodes := make([]int, n)
		for i := range nodes {
			nodes[i] = i
		}
		cut := link.Ring(nodes)
		for to := range n {
			reachable := n
			for _, p := range cut {
				if p.To == to {
					reachable--
				}
			}
			if reachable <= n/2 {
				t.Errorf("in a ring of %d nodes, node %d is reachable from %d, want a majority", n, to, reachable)
			}
		}
	}
}
