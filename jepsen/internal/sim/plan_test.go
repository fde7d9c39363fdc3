package sim

import (
	"slices"
	"testing"
	"time"
)

func TestDraw_DeterministicAndWellFormed(t *testing.T) {
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	kinds := make(map[Kind]int)
	for seed := range uint64(200) {
		plan := Draw(seed, nodes, 2*time.Minute, AllFaults())
		if again := Draw(seed, nodes, 2*time.Minute, AllFaults()); len(again) != len(plan) {
			t.Fatalf("seed %d generated %d steps, then %d", seed, len(plan), len(again))
		}

		dead := ""
		for i, step := range plan {
			kinds[step.Do]++
			if i > 0 && step.At < plan[i-1].At {
				t.Errorf("seed %d: %v is earlier than the previous step at %v", seed, step, plan[i-1].At)
			}
			if step.String() == "" {
				t.Errorf("seed %d: step has no description: %+v", seed, step)
			}
			switch step.Do {
			case FaultKill, FaultPower:
				if dead != "" {
					t.Errorf("seed %d: %v while %s is down", seed, step, dead)
				}
				dead = step.Node
			case EndStart:
				if dead != step.Node {
					t.Errorf("seed %d: %v, but the stopped node is %q", seed, step, dead)
				}
				dead = ""
			case FaultSplit:
				all := slices.Concat(step.Groups...)
				slices.Sort(all)
				if !slices.Equal(all, nodes) || len(step.Groups) < 2 {
					t.Errorf("seed %d: %v does not divide all nodes into groups", seed, step)
				}
			case FaultOneWay:
				if step.From == step.To {
					t.Errorf("seed %d: %v", seed, step)
				}
			case FaultSlow, FaultReset, EndHeal:
			}
		}

		if dead != "" {
			t.Errorf("seed %d: %s is never restarted", seed, dead)
		}
	}

	for _, kind := range append(AllFaults(), EndStart, EndHeal) {
		if kinds[kind] < 20 {
			t.Errorf("200 seeds generated only %d steps of kind %q", kinds[kind], kind)
		}
	}
}

func TestSometimes_ReportsMissingEvents(t *testing.T) {
	var s, more Sometimes
	s.Saw("rain")
	s.SawIf(false, "snow")
	more.SawIf(true, "rain")
	s.Add(more.Counts())
	if got := s.Counts()["rain"]; got != 2 {
		t.Errorf("count of rain is %d; want 2", got)
	}
	if got := s.Missing("rain", "snow"); !slices.Equal(got, []string{"snow"}) {
		t.Errorf("missing %q; want snow", got)
	}
}

func TestDrawDiskLosses_LosesAtMostOneStoppedDisk(t *testing.T) {
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}
	kinds := map[Kind]int{}
	for seed := range uint64(200) {
		dead, copied, lost := "", "", 0
		for _, s := range DrawDiskLosses(seed, nodes, 2*time.Minute) {
			kinds[s.Do]++
			switch s.Do {
			case FaultKill, FaultPower:
				dead = s.Node
			case EndStart:
				dead = ""
			case FaultCopy:
				copied = s.Node
			case FaultWipe, FaultRestore:
				if lost++; dead != s.Node || s.Do == FaultRestore && copied != s.Node {
					t.Errorf("seed %d: %v, but the stopped node is %q and the copied disk is that of %q", seed, s, dead, copied)
				}
			case FaultSplit, FaultOneWay, FaultSlow, FaultReset, FaultClock, FaultReturn, EndHeal, ChangeAdd, ChangeGo, ChangeSwap:
			}
			if s.String() == "" {
				t.Errorf("seed %d: step has no description: %+v", seed, s)
			}
		}
		if lost > 1 {
			t.Errorf("seed %d: %d disks are lost, want at most 1", seed, lost)
		}
	}
	for _, kind := range []Kind{FaultWipe, FaultCopy, FaultRestore} {
		if kinds[kind] < 20 {
			t.Errorf("200 seeds generated only %d steps of kind %q", kinds[kind], kind)
		}
	}
}
