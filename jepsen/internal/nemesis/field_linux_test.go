package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// The size of a node's side depends on connectivity, on how long it has lasted, and on the health of the nodes.
func TestSide(t *testing.T) {
	longAgo := time.Now().Add(-time.Hour)
	for name, test := range map[string]struct {
		state  link.State
		change func(*Field)
		want   []int // for n1, n2 and n3
	}{
		"no faults":                      {link.State{}, nil, []int{3, 3, 3}},
		"only gossip is dropped":         {link.State{Deaf: true}, nil, []int{2, 2, 1}}, // the links changed too recently to count
		"a link is slow":                 {link.State{Delay: 100 * time.Millisecond}, nil, []int{3, 3, 3}},
		"a link is too slow":             {link.State{Delay: 100 * time.Millisecond, Jitter: 30 * time.Millisecond}, nil, []int{0, 0, 0}},
		"a link is lossy":                {link.State{Loss: 0.1}, nil, []int{0, 0, 0}},
		"links were slow until just now": {link.State{}, func(f *Field) { f.setDegraded(true); f.setDegraded(false) }, []int{0, 0, 0}},
		"the host stalled":               {link.State{}, (*Field).Stalled, []int{0, 0, 0}},
		"n3 is cut off one way":          {link.State{Cut: true}, nil, []int{2, 2, 1}},
		"n2 is down":                     {link.State{}, func(f *Field) { f.nodes[1].up = false }, []int{2, 0, 2}},
		"n2 is impaired":                 {link.State{}, func(f *Field) { f.nodes[1].impaired = true }, []int{2, 0, 2}},
		"n2 was hours ahead":             {link.State{}, func(f *Field) { f.nodes[1].clockJumpedAhead = true }, []int{2, 0, 2}},
		"n2 has just restarted":          {link.State{}, func(f *Field) { f.nodes[1].updatedAt = time.Now() }, []int{2, 3, 2}},
		"n2 has just resumed":            {link.State{}, func(f *Field) { f.nodes[1].resumedAt = time.Now() }, []int{3, 0, 3}},
		"n2 bridges n1 and n3":           {link.State{}, func(f *Field) { cutBoth(t, f, 0, 2) }, []int{2, 0, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := unstartedNodes(t)
			f := &Field{links: link.NewTable(1, 3)}
			for i := range 3 {
				f.nodes = append(f.nodes, &nodeState{node: nodes[i], member: true, up: true, updatedAt: longAgo})
			}
			if test.state != (link.State{}) {
				for _, from := range []int{0, 1} {
					must.Do(t, f.links.Set(link.Pair{From: from, To: 2}, test.state))
				}
			}
			f.setDegraded(test.state.Rough() && !test.state.Deaf)
			if test.change != nil {
				test.change(f)
			}
			for i, p := range f.nodes {
				if got := f.Side(p.node); got != test.want[i] {
					t.Errorf("Side(n%d) = %d, want %d", i+1, got, test.want[i])
				}
			}
		})
	}
}

// unstartedNodes returns three nodes without processes.
func unstartedNodes(t *testing.T) []*cluster.Node {
	t.Helper()
	return must.Get(cluster.Layout(t.Context(), cluster.Options{Nodes: 3, Dir: t.TempDir()}))(t)
}

func cutBoth(t *testing.T, f *Field, a, b int) {
	t.Helper()
	for _, p := range []link.Pair{{From: a, To: b}, {From: b, To: a}} {
		must.Do(t, f.links.Set(p, link.State{Cut: true}))
	}
}

// A step that is in progress when the run ends is completed instead of being reported as a failure, and no later step
// is started.
func TestApply_FinishesStepInProgress(t *testing.T) {
	must.SkipUnlessLong(t)
	c := cluster.Run(t, cluster.Options{Nodes: 1})
	f := NewField(c, nil, &Equipment{}, nil)
	n := c.Nodes()[0]
	stop, end := context.WithCancel(t.Context())
	defer end()
	plan := Plan{{Do: Kill, Node: n.Name}, {Do: Start, Node: n.Name}, {Do: Kill, Node: n.Name}}
	steps := 0
	err := f.Apply(t.Context(), stop, plan, func(s Step) func() {
		if s.Do == Start {
			end()
		}
		return func() { steps++ }
	})
	if err != nil || steps != 2 || !n.Running() || !f.Serving(n) {
		t.Errorf("error %v after %d steps, node serving: %v; want two completed steps", err, steps, f.Serving(n))
	}
}
