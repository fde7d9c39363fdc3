package ring

import (
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestForcedWithout(t *testing.T) {
	base := mustFirst(t, testMembers(5), 8, 3)
	d := must.Get(base.ForcedWithout([]NodeID{5, 2, 3}, 1, 1234, 99))(t)
	want := &Forced{From: base.Name(), At: 1234, By: 1, Lost: []NodeID{2, 3, 5}}
	if diff := cmp.Diff(want, d.Forced); diff != "" {
		t.Error(diff)
	}
	if d.Era != (Era{Number: 1, Random: 99}) || d.Version != base.Version+1<<20 {
		t.Errorf("era %v, version %d", d.Era, d.Version)
	}
	if diff := cmp.Diff([]NodeID{1, 4}, d.Voters); diff != "" {
		t.Error(diff)
	}
	if len(d.Members) != 5 {
		t.Errorf("%d members; lost members must stay until they are replaced", len(d.Members))
	}
	for p, e := range d.Layout {
		if diff := cmp.Diff(base.Layout[p].Serving, e.Serving); diff != "" || e.Changed != d.Version {
			t.Errorf("partition %d changed in %d: %s", p, e.Changed, diff)
		}
	}
	later := must.Get(d.WithBucket(Bucket{Name: "b", Policy: PolicySiblings}))(t)
	if diff := cmp.Diff(want, later.Forced); diff != "" {
		t.Errorf("a later version: %s", diff)
	}
	if clone := d.Clone(); &clone.Forced.Lost[0] == &d.Forced.Lost[0] {
		t.Error("the clone shares Forced.Lost")
	}
}

func TestForcedWithout_Invalid(t *testing.T) {
	base := mustFirst(t, testMembers(3), 8, 3)
	for name, lost := range map[string][]NodeID{
		"no lost nodes": nil, "unknown node": {2, 9}, "duplicate node": {2, 2}, "all voters lost": {1, 2, 3},
	} {
		t.Run(name, func(t *testing.T) {
			if d, err := base.ForcedWithout(lost, 1, 0, 9); !errors.Is(err, ErrStep) || d != nil {
				t.Errorf("%v, %v", d, err)
			}
		})
	}
}

func TestSetsAside(t *testing.T) {
	first := mustFirst(t, testMembers(3), 8, 3)
	base := must.Get(first.WithBucket(Bucket{Name: "b", Policy: PolicySiblings}))(t)
	d := must.Get(base.ForcedWithout([]NodeID{2, 3}, 1, 0, 9))(t)
	later, otherHash, elsewhere := base.Name(), base.Name(), first.Name()
	later.Version++
	otherHash.Hash[0]++
	elsewhere.Era.Random++
	for name, c := range map[string]struct {
		other Name
		want  bool
	}{
		"the forked state":                  {base.Name(), false},
		"a predecessor of the forked state": {first.Name(), false},
		"a later state of the old era":      {later, true},
		"same version with another hash":    {otherHash, true},
		"an unrelated era":                  {elsewhere, true},
		"its own era":                       {d.Name(), false},
		"no state":                          {Name{}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := d.MayDiscard(c.other); got != c.want {
				t.Errorf("SetsAside(%s) = %v", c.other, got)
			}
		})
	}
	if base.MayDiscard(later) {
		t.Error("SetsAside is true for a state that was never forced")
	}
}

// A lost member votes again only if it is up when a change completes. Otherwise the first change after a force could
// cost the cluster its majority again.
func TestCompleted_ReinstatesLostMembersThatAreUp(t *testing.T) {
	d := edited(t)(mustFirst(t, testMembers(5), 16, 3).ForcedWithout([]NodeID{3, 4, 5}, 1, 0, 9))
	complete := func(step Step, down ...NodeID) {
		t.Helper()
		d = applied(t, d, step)
		for _, phase := range []Phase{PhaseWait, PhaseCopy, PhaseSwitch, PhaseDrop} {
			if len(d.allOf(phase)) > 0 {
				d = edited(t)(d.Advance(d.movesFrom(phase, []NodeID{1, 2, 3, 4, 5, 6, 7})))
			}
		}
		d = edited(t)(d.Completed(down...))
	}
	for _, c := range []struct {
		step Step
		down []NodeID
		want []NodeID
	}{
		{addStep(testMembers(6)[5]), []NodeID{3, 4, 5}, []NodeID{1, 2, 6}},
		{removeStep(3, Expelled), []NodeID{3, 5}, []NodeID{1, 2, 4, 6}},
		{addStep(testMembers(7)[6]), []NodeID{4, 5}, []NodeID{1, 2, 4, 6, 7}}, // 4 was reinstated, so it stays a voter while down
	} {
		if complete(c.step, c.down...); !slices.Equal(d.Voters, c.want) {
			t.Errorf("after %s the voters are %v, want %v", c.step.Verb, d.Voters, c.want)
		}
	}
}

func TestReinstated_RestoresVotes(t *testing.T) {
	d := edited(t)(mustFirst(t, testMembers(5), 16, 3).ForcedWithout([]NodeID{1, 3, 4}, 2, 0, 9))
	next := edited(t)(d.Reinstated(4, 1, 5, 4, 77)) // 5 is a voter already, and 77 is not a member
	if want := []NodeID{1, 2, 4, 5}; !slices.Equal(next.Voters, want) || next.Era != d.Era || next.Version != d.Version+1 {
		t.Errorf("voters %v in %s after %s, want %v", next.Voters, next.Name(), d.Name(), want)
	}
	if again, err := next.Reinstated(4, 1); again != nil || err != nil {
		t.Errorf("a second time: %v, %v", again, err)
	}
	changing := applied(t, d, addStep(testMembers(6)[5]))
	if early, err := changing.Reinstated(1); early != nil || err != nil {
		t.Errorf("during a layout change: %v, %v", early, err)
	}
}

func TestMajorityOf_ExcludesLostMembers(t *testing.T) {
	d := edited(t)(mustFirst(t, testMembers(6), 16, 3).ForcedWithout([]NodeID{4, 5, 6}, 1, 0, 9))
	for want, set := range map[int][]NodeID{0: {4, 5, 6}, 1: {1, 5, 6}, 2: {1, 2, 6}} {
		if got := d.MajorityOf(set); got != want {
			t.Errorf("%d of %v, want %d", got, set, want)
		}
	}
}

// A second force keeps the lost members and the orphaned generations of the first.
func TestForcedWithout_SecondForceKeepsFirst(t *testing.T) {
	first := edited(t)(mustFirst(t, testMembers(6), 16, 3).ForcedWithout([]NodeID{3, 4, 5}, 1, 0, 9))
	made := first.Forced.From.Version + 1 // a generation created by the losing side
	d := edited(t)(first.ForcedWithout([]NodeID{2}, 1, 0, 10))
	if !first.IsOrphaned(made) || !d.IsOrphaned(made) || d.IsOrphaned(first.Version) {
		t.Errorf("orphaned: %v, then %v; generation of the first force: %v", first.IsOrphaned(made), d.IsOrphaned(made), d.IsOrphaned(first.Version))
	}
	for _, id := range []NodeID{2, 3, 4, 5} {
		if !d.IsLost(id) {
			t.Errorf("%s is no longer lost", id)
		}
	}
	if d.IsLost(1) || d.IsLost(6) {
		t.Error("a voter is reported as lost")
	}
}

// A partition that moves away from a lost member is steady as soon as the new set serves it.
func TestAdvance_DoesNotWaitForLostReplica(t *testing.T) {
	d := edited(t)(mustFirst(t, testMembers(5), 16, 3).ForcedWithout([]NodeID{3, 4, 5}, 1, 0, 9))
	d = applied(t, d, addStep(testMembers(6)[5]))
	for _, phase := range []Phase{PhaseWait, PhaseCopy, PhaseSwitch} {
		d = edited(t)(d.Advance(d.allOf(phase)))
	}
	moved := 0
	for p, e := range d.Layout {
		if slices.ContainsFunc(e.Former, func(id NodeID) bool { return id >= 3 && id <= 5 }) {
			t.Errorf("partition %d waits for a lost member: %+v", p, e)
		}
		if e.Changed == d.Version && e.Phase == PhaseSteady {
			moved++
		}
	}
	if moved == 0 {
		t.Error("no partition moved away from a lost member")
	}
}

// A lost member stays a member when its removal is reverted, and the change does not wait for it.
func TestReverted_KeepsLostMember(t *testing.T) {
	d := edited(t)(mustFirst(t, testMembers(5), 16, 3).ForcedWithout([]NodeID{3, 4, 5}, 1, 0, 9))
	d = applied(t, d, removeStep(3, Expelled))
	d = edited(t)(d.Reverted())
	for _, phase := range []Phase{PhaseWait, PhaseCopy, PhaseSwitch, PhaseDrop} {
		if len(d.allOf(phase)) > 0 {
			d = edited(t)(d.Advance(d.movesFrom(phase, []NodeID{1, 2, 3, 4, 5})))
		}
	}
	d = edited(t)(d.Completed(3, 4, 5))
	if !slices.Equal(d.Voters, []NodeID{1, 2}) || len(d.Members) != 5 || len(d.Expelled) != 0 {
		t.Errorf("voters %v of %d members, expelled %v", d.Voters, len(d.Members), d.Expelled)
	}
}

func TestValidate_Forced(t *testing.T) {
	base := mustFirst(t, testMembers(3), 8, 3)
	forced := must.Get(base.ForcedWithout([]NodeID{2, 3}, 1, 0, 9))(t)
	for name, corrupt := range map[string]func(*State){
		"from its own era":      func(d *State) { d.Forced.From.Era = d.Era },
		"from no state":         func(d *State) { d.Forced.From = Name{} },
		"from a later version":  func(d *State) { d.Forced.From.Version = d.Version },
		"by no node":            func(d *State) { d.Forced.By = 0 },
		"no lost members":       func(d *State) { d.Forced.Lost = nil },
		"duplicate lost member": func(d *State) { d.Forced.Lost = []NodeID{2, 2} },
	} {
		t.Run(name, func(t *testing.T) {
			d := forced.Clone()
			corrupt(d)
			if d.Validate() == nil {
				t.Error("Validate accepted it")
			}
		})
	}
}
