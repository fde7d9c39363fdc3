package nemesis

import (
	"context"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// A node that is being started when the run's time is over has not failed to start.
func TestAStepThatHasBegunIsFinished(t *testing.T) {
	must.HaveTime(t)
	c := cluster.Run(t, cluster.Options{Nodes: 1})
	f := NewField(c, nil, &Equipment{}, nil)
	n := c.Nodes()[0]
	stop, end := context.WithCancel(t.Context())
	defer end()
	plan := Plan{{Do: Kill, Node: n.Name}, {Do: Start, Node: n.Name}, {Do: Kill, Node: n.Name}}
	told := 0
	err := f.Apply(t.Context(), stop, plan, func(s Step) {
		told++
		if s.Do == Start {
			end()
		}
	})
	if err != nil || told != 2 || !n.Running() || !f.Serving(n) {
		t.Errorf("%v after %d steps, and the node serves: %v; want two steps, both done", err, told, f.Serving(n))
	}
}
