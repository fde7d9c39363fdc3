package redis_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Clients of one node increment keys that all nodes coordinate, including those without a Redis listener. Each gets a
// result of its own.
func TestUpdate_RunsAtCoordinator(t *testing.T) {
	memory := henge.NewMemory(3)
	var nodes []*henge.Node
	for i, address := range []string{"127.0.0.1:0", "", ""} {
		n := must.Get(memory.Open(t.Context(), fmt.Sprint("n", i+1), henge.Options{Redis: address}))(t)
		t.Cleanup(func() { must.Do(t, n.Close()) })
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		must.Do(t, n.Ready(t.Context()))
	}
	if reply := dial(t, nodes[0]).do("SET creates-bucket 1"); reply != "+OK" {
		t.Fatal(reply)
	}

	const clients, keys = 4, 50
	replies := make([][]string, clients)
	var wg sync.WaitGroup
	for i := range clients {
		c := dial(t, nodes[0])
		wg.Go(func() {
			for key := range keys {
				replies[i] = append(replies[i], c.do("INCR "+strconv.Itoa(key)))
			}
		})
	}
	wg.Wait()

	for key := range keys {
		var results []string
		for i := range clients {
			results = append(results, replies[i][key])
		}
		slices.Sort(results)
		if got := strings.Join(results, " "); got != ":1 :2 :3 :4" {
			t.Errorf("the increments of key %d returned %s", key, got)
		}
	}
	for i, n := range nodes {
		if completedUpdates(t, n) == 0 {
			t.Errorf("node %d has completed no update", i+1)
		}
	}
}

func completedUpdates(t *testing.T, n *henge.Node) float64 {
	t.Helper()
	for _, family := range must.Get(n.Metrics().Gather())(t) {
		if family.GetName() == "henge_updates_total" {
			return family.GetMetric()[0].GetCounter().GetValue()
		}
	}
	return 0
}
