package nemesis

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
)

var fiveNodes = []string{"n1", "n2", "n3", "n4", "n5"}

func mustDraw(t *testing.T, seed uint64, names []string, length time.Duration) Plan {
	t.Helper()
	p := must.Get(Draw(seed, names, fiveNodes, "n6", length))(t)
	if err := p.Check(append(slices.Clone(fiveNodes), "n6")); err != nil {
		t.Fatalf("seed %d: %v", seed, err)
	}
	return p
}

// A plan has at most one node fault and one network fault active at a time, and ends every fault that it starts.
func TestDraw_OneFaultPerTrack(t *testing.T) {
	ends := map[Kind]Kind{Kill: Start, Stop: Start, Power: Start, Pause: Resume, Fill: Room, Links: Heal}
	for seed := range uint64(200) {
		p := mustDraw(t, seed, Names(), 5*time.Minute)
		var nodeFault, linkFault Kind
		gone := ""
		for _, s := range p {
			if gone != "" && s.Node == gone {
				t.Fatalf("seed %d: %s has been replaced, but the plan has step %q", seed, gone, s.Words)
			}
			which := &nodeFault
			if s.isNetworkStep() {
				which = &linkFault
			}
			switch begins, end := ends[s.Do], *which != "" && ends[*which] == s.Do; {
			case begins != "" && *which != "":
				t.Fatalf("seed %d: %q starts while %q is still active", seed, s.Words, *which)
			case begins != "":
				*which = s.Do
			case end:
				*which = ""
			}
			if s.Do == Swap {
				gone = s.Node
			}
		}
		if nodeFault != "" || linkFault != "" {
			t.Errorf("seed %d: faults %q and %q are still active at the end", seed, nodeFault, linkFault)
		}
	}
}

func TestDraw_UsesEveryNemesis(t *testing.T) {
	for seed := range uint64(50) {
		p := mustDraw(t, seed, []string{"kill", "pause", "halves", "ring", "oneway"}, time.Minute)
		var descriptions []string
		for _, s := range p {
			descriptions = append(descriptions, s.Words)
		}
		all := strings.Join(descriptions, "; ")
		for _, want := range []string{"is killed", "is paused", "halves:", "ring of majorities:", "one way:"} {
			if !strings.Contains(all, want) {
				t.Errorf("seed %d: %q is not in %s", seed, want, all)
			}
		}
	}
}

func TestDraw_Deterministic(t *testing.T) {
	a, b := mustDraw(t, 9, Names(), time.Minute), mustDraw(t, 9, Names(), time.Minute)
	if d := cmp.Diff(a, b); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff(a, mustDraw(t, 10, Names(), time.Minute)); d == "" {
		t.Error("different seeds generated the same plan")
	}
}

func TestPlan_RoundTrip(t *testing.T) {
	p := mustDraw(t, 3, Names(), 2*time.Minute)
	var file bytes.Buffer
	must.Do(t, p.Write(&file))
	got := must.Get(ReadPlan(&file))(t)
	if d := cmp.Diff(p, got); d != "" {
		t.Error(d)
	}
}

func TestPlan_RejectsInvalidInput(t *testing.T) {
	for name, p := range map[string]Plan{
		"unknown node":               {{Do: Kill, Node: "n9"}},
		"no node":                    {{Do: Pause}},
		"unknown kind":               {{Do: "melt", Node: "n1"}},
		"steps out of order":         {{At: 2, Do: Kill, Node: "n1"}, {At: 1, Do: Start, Node: "n1"}},
		"link to an unknown node":    {{Do: Links, Edges: []Edge{{"n1", "n7"}}}},
		"swap without a replacement": {{Do: Swap, Node: "n1"}},
	} {
		if err := p.Check(fiveNodes); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, err := Draw(1, []string{"melt"}, fiveNodes, "", time.Minute); err == nil {
		t.Error("Draw accepted an unknown nemesis")
	}
	if _, err := ReadPlan(strings.NewReader(`[{"at":1,"do":"kill","node":"n1","how":"softly"}]`)); err == nil {
		t.Error("ReadPlan accepted an unknown field")
	}
}

func FuzzReadPlan(f *testing.F) {
	p := must.Get(Draw(1, Names(), fiveNodes, "n6", time.Minute))(f)
	var file bytes.Buffer
	must.Do(f, p.Write(&file))
	f.Add(file.Bytes())
	f.Add([]byte(`[{"at":-1}]`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		p, err := ReadPlan(bytes.NewReader(raw))
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := p.Write(&again); err != nil {
			t.Skip(err) // a number that JSON cannot represent
		}
		q, err := ReadPlan(&again)
		if err != nil || !cmp.Equal(p, q) {
			t.Errorf("%v became %v, %v", p, q, err)
		}
	})
}

func TestFindings_ChooseSkipsUnsupported(t *testing.T) {
	f := Findings{{Signals, true, ""}, {Network, true, ""}, {LoopDisks, false, "no mkfs"}}
	able, skipped, err := f.Choose([]string{"kill", "power", "ring", "clock"})
	if err != nil || !slices.Equal(able, []string{"kill", "ring"}) {
		t.Errorf("able: %q, %v", able, err)
	}
	want := []string{"nemesis power: no mkfs", "nemesis clock: not probed"}
	if d := cmp.Diff(want, skipped); d != "" {
		t.Error(d)
	}
}

func TestPlan_UpgradedBetweenFaults(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	for seed := range uint64(50) {
		plan := must.Get(Draw(seed, []string{"halves", "kill", "pause", "clock"}, nodes, "", 5*time.Minute))(t)
		plan = plan.Upgraded(nodes, 5*time.Minute)
		must.Do(t, plan.Check(nodes))
		down, old := make(map[string]bool), map[string]bool{"n1": true, "n2": true, "n3": true}
		back, finalized := 0, 0
		for _, s := range plan {
			switch {
			case s.isNetworkStep():
			case s.Do == Finalize:
				finalized++
				if len(down) > 0 || back != 1 || old["n1"] || old["n2"] || old["n3"] {
					t.Fatalf("seed %d: finalized at %v, with %v down and %v on the previous release", seed, s.At, down, old)
				}
			case s.Do == Release:
				if len(down) > 0 || old[s.Node] == s.Old {
					t.Fatalf("seed %d: %s at %v, with %v down", seed, s.Words, s.At, down)
				}
				if old[s.Node] = s.Old; s.Old {
					back++
				}
			case s.endsNodeFault():
				delete(down, s.Node)
			default:
				down[s.Node] = true
			}
		}
		if back != 1 || finalized != 1 {
			t.Fatalf("seed %d: %d rollbacks and %d steps that finalize, want one of each", seed, back, finalized)
		}
	}
}

// Upgrades wait while a disk is throttled, and resume when the limit is removed.
func TestPlan_UpgradedAfterThrottle(t *testing.T) {
	const throttleEnd = 10 * time.Second
	plan := Plan{{Do: Throttle, Node: "n1", Ops: 20}, {At: throttleEnd, Do: Throttle, Node: "n1"}}
	plan = plan.Upgraded([]string{"n1", "n2"}, time.Minute)
	upgrades := slices.DeleteFunc(plan, func(s Step) bool { return s.Do != Release })
	if len(upgrades) != 4 || upgrades[0].At < throttleEnd {
		t.Errorf("got %+v; want three upgrades and one rollback, all after %v", upgrades, throttleEnd)
	}
}
