package lab_test

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

func memberNames(l *lab.Lab) (names []string) {
	for _, n := range l.Members() {
		names = append(names, n.Name())
	}
	return names
}

// A killed process is not alive, even after its node has started another.
func TestNode_Restart(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 1}, func(t *testing.T, l *lab.Lab) {
		n := l.Node("n1")
		first := n.Process()
		if !n.Alive(first) || !n.Serving() {
			t.Fatal("a new node is not alive and serving")
		}

		n.Kill()
		if n.Alive(first) || n.Serving() {
			t.Error("a killed node is alive or serving")
		}

		must.Do(t, n.Start(t.Context()))
		must.Do(t, n.AwaitReady(t.Context()))
		if n.Alive(first) || !n.Alive(n.Process()) || !n.Serving() {
			t.Error("after a restart, the old process is alive, or the new one is not alive and serving")
		}
	})
}

// A slow disk or a stall of one replica delays a put that waits for all replicas.
func TestNode_Delays(t *testing.T) {
	const delay = 200 * time.Millisecond
	for name, fault := range map[string]func(*lab.Node, time.Duration){"SlowDisk": (*lab.Node).SlowDisk, "Stall": (*lab.Node).Stall} {
		t.Run(name, func(t *testing.T) {
			lab.Test(t, lab.Options{Nodes: 3}, func(t *testing.T, l *lab.Lab) {
				timePut := func() time.Duration {
					began := l.Now()
					must.Get(l.Node("n1").Process().Bucket("default").Put(t.Context(), "k", nil, henge.WriteOptions{W: henge.All}))(t)
					return l.Now() - began
				}

				before := timePut()
				fault(l.Node("n2"), delay)
				if during := timePut(); before >= delay || during < delay {
					t.Errorf("a put took %v before the fault and %v during it, want less and more than %v", before, during, delay)
				}
			})
		})
	}
}

// Recover restarts a node, and Drain then waits until it has received the writes that it missed.
func TestLab_RecoverAndDrain(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 4}, func(t *testing.T, l *lab.Lab) {
		countHints := func() (count int64) {
			for _, n := range l.Nodes() {
				if p := n.Process(); p != nil {
					count += p.Status(t.Context()).Hints.Count
				}
			}
			return count
		}
		l.Node("n4").Kill()
		time.Sleep(20 * time.Second)
		for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
			must.Get(l.Node("n1").Process().Bucket("default").Put(t.Context(), key, nil, henge.WriteOptions{W: henge.All}))(t)
		}

		// The cut link keeps the hints where they are after the node has started.
		l.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4"})
		must.Do(t, l.Node("n4").Start(t.Context()))
		if countHints() == 0 {
			t.Fatal("no put has left a hint")
		}
		time.AfterFunc(10*time.Second, l.Net.Heal)
		l.Drain(t.Context())
		if left := countHints(); left > 0 {
			t.Errorf("%d hints remain after Drain", left)
		}

		l.Node("n2").PowerOff(0)
		must.Do(t, l.Recover(t.Context()))
		if !l.Node("n2").Serving() {
			t.Error("a node is not serving after Recover")
		}
	})
}

// A spare has a name from the start, and is a member once its layout change is complete.
func TestLab_AddSpare(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Spares: 1}, func(t *testing.T, l *lab.Lab) {
		all := []string{"n1", "n2", "n3", "n4"}
		if !slices.Equal(l.Names(), all) || !slices.Equal(memberNames(l), all[:3]) {
			t.Errorf("the nodes are %v and the members %v, want %v and %v", l.Names(), memberNames(l), all, all[:3])
		}

		must.Do(t, l.Apply(t.Context(), lab.Plan{{At: time.Second, Do: lab.ChangeAdd, Node: "n4"}}))
		must.Do(t, l.AwaitStableLayout(t.Context()))
		if got := memberNames(l); !slices.Equal(got, all) {
			t.Errorf("the members are %v, want %v", got, all)
		}
	})
}

// Draw uses only the given faults, and Apply executes its plan on schedule.
func TestDraw_PlanIsApplied(t *testing.T) {
	if !slices.Contains(lab.AllFaults(), lab.FaultKill) {
		t.Errorf("%v lacks %v", lab.AllFaults(), lab.FaultKill)
	}

	lab.Test(t, lab.Options{Nodes: 3}, func(t *testing.T, l *lab.Lab) {
		plan := lab.Draw(1, l.Names(), 30*time.Second, lab.Faults{lab.FaultKill})
		isOther := func(s lab.Step) bool { return s.Do != lab.FaultKill && s.Do != lab.EndStart }
		if len(plan) == 0 || slices.ContainsFunc(plan, isOther) {
			t.Fatalf("the plan is %v, want only kills and restarts", plan)
		}

		victim := l.Node(plan[0].Node)
		process := victim.Process()
		began := l.Now()
		must.Do(t, l.Apply(t.Context(), plan))
		if took, last := l.Now()-began, plan[len(plan)-1].At; took < last || victim.Alive(process) {
			t.Errorf("Apply took %v, want at least %v; the first victim is alive: %t", took, last, victim.Alive(process))
		}
	})
}
