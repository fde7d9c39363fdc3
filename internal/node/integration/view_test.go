package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/replication/request"
)

// view returns node i's cluster-wide health report.
func (c *testCluster) view(i int) henge.View {
	c.t.Helper()
	v, err := c.nodes[i].View(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// verdictText joins all text in a view's verdict.
func verdictText(v henge.View) string {
	lines := []string{v.Verdict.Text, v.Verdict.Why}
	for _, step := range v.Verdict.Todo {
		lines = append(lines, step.Text, step.Command)
	}
	return strings.Join(lines, "\n")
}

// checkVerdict verifies that a verdict contains every string in want and none in never.
func checkVerdict(t *testing.T, who string, v henge.View, want []string, never ...string) {
	t.Helper()
	all := verdictText(v)
	for _, text := range want {
		if !strings.Contains(all, text) {
			t.Errorf("verdict of %s lacks %q:\n%s", who, text, all)
		}
	}
	for _, text := range never {
		if strings.Contains(all, text) {
			t.Errorf("verdict of %s contains %q:\n%s", who, text, all)
		}
	}
}

const allAvailable = "All keys can be read and written."

// Two nodes that cannot reach each other are both reported as up, so that an operator does not restart a healthy node.
func TestView_PartialPartition(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.net.Cut("n1", "n2")
		for i, node := range c.nodes {
			for k := range 10 { // make each node contact the others
				if _, err := node.Bucket("default").Put(t.Context(), fmt.Sprint(i, k), []byte("v"), henge.WriteOptions{}); err != nil {
					t.Errorf("a put through node %d: %v", i+1, err)
				}
			}
		}
		time.Sleep(15 * time.Second)
		for i, node := range c.nodes {
			v := c.view(i)
			checkVerdict(t, node.Status(t.Context()).Name, v, []string{allAvailable, "do not reach each other", "n3 reaches both", "on: both are running"}, "down", "Start")
			if slices.ContainsFunc(v.Nodes, func(n request.NodeView) bool { return n.Status == nil }) {
				t.Errorf("the view of node %d lacks the status of some nodes: %+v", i+1, v.Nodes)
			}
		}
		c.net.Mend("n1", "n2")
		time.Sleep(15 * time.Second)
		checkVerdict(t, "n1", c.view(0), []string{allAvailable}, "reach")
	})
}

// During a network partition, each side's verdict describes availability on that side.
func TestView_NetworkPartition(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.net.Cut("n1", "n3")
		c.net.Cut("n2", "n3")
		time.Sleep(15 * time.Second)
		checkVerdict(t, "n1", c.view(0), []string{allAvailable, "n3 has not answered since", "fix the network"}, "down")
		checkVerdict(t, "n3", c.view(2), []string{"No key can be read or written: n1 and n2 have not answered since", "n3 is cut off"}, "down", allAvailable)
	})
}

// A view accounts for dead nodes even if its own probes are the first to notice them.
func TestView_DetectsDeadNodes(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		checkVerdict(t, "n1", c.view(0), []string{allAvailable})
		time.Sleep(2 * time.Second)
		c.net.Kill("n2")
		c.net.Kill("n3")
		if v := c.view(0); v.Verdict.All {
			t.Errorf("with two of three nodes dead, the verdict is\n%s", verdictText(v))
		}
	})
}

// Views are coalesced, so that members are probed at most once per second.
func TestView_Coalesced(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		time.Sleep(time.Minute)
		calls := func() float64 { return gatherMetrics(t, c.nodes[0])["henge_rpc_calls_total"] }
		before := calls()
		for range 100 {
			c.view(0)
		}
		if rpcs := calls() - before; rpcs < 2 || rpcs > 60 { // includes background RPCs
			t.Errorf("100 views made %v RPCs, want about one per other member", rpcs)
		}
	})
}
