package rebalance

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
)

func TestDriver_CompletesAllPhases(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 500, 0, 1, 2)
		env.putKeys(500, 20, 2)
		env.enterWaitPhase()
		env.NoQuorum.Store(false)
		time.Sleep(time.Minute)
		if env.nodes[0].ClusterState().Change != nil {
			t.Fatalf("layout change not complete after a minute: %+v", env.clusterState().Layout[0])
		}
		for _, phase := range []ring.Phase{ring.PhaseCopy, ring.PhaseSwitch, ring.PhaseDrop} {
			if env.phasesSeen[phase] == 0 {
				t.Errorf("no partition was seen in phase %q", phase)
			}
		}
		for i, want := range []int{520, 520, 0, 520} {
			if i < 2 {
				want = 500 // keys that only the former replica had may not have reached these nodes yet
			}
			if got := env.nodes[i].Count(); got < want || i == 2 && got != 0 {
				t.Errorf("node %d has %d objects, want %d", i, got, want)
			}
		}
	})
}

// The first two drivers are responsive but cannot reach a majority, so the third completes the change.
func TestDriver_BackupTakesOverStalledChange(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		for _, m := range env.clusterState().Members[:2] {
			env.Node(m.ID).ProposalsFail.Store(true)
		}
		env.enterWaitPhase()
		env.NoQuorum.Store(false)
		time.Sleep(4*takeoverDelay + time.Minute)
		if env.clusterState().Change != nil {
			t.Errorf("layout change not complete: %+v", env.clusterState().Layout[0])
		}
	})
}

// A long copy leaves the cluster state unchanged, so backup drivers become active. A backup that cannot reach the
// joining node must not remove it from the change.
func TestDriver_BackupNeverRemovesJoiner(t *testing.T) {
	must.SkipUnlessLong(t)
	runTest(t, func(t *testing.T, env *testEnv) {
		to, cutOff := env.nodes[3].ID, env.Node(env.clusterState().Members[1].ID)
		env.Before(func(_ context.Context, m *testcluster.Message) error {
			if m.From == cutOff && m.To.ID == to {
				return testcluster.ErrUnreachable
			}
			return nil
		})
		env.putKeys(0, 10, 0, 1, 2)
		env.nodes[3].BudgetBlocked.Store(true) // the copy never finishes
		env.Install(env.Next(func(d *ring.State) {
			d.Voters = slices.DeleteFunc(d.Voters, func(id ring.NodeID) bool { return id == to }) // a joining node is not a voter
		}))
		env.enterWaitPhase()
		env.NoQuorum.Store(false) // only now, or a driver would complete the initial change concurrently
		time.Sleep(4*takeoverDelay + 10*time.Minute)
		if e := env.clusterState().Layout[0]; e.Phase != ring.PhaseCopy || !slices.Contains(e.Next, to) {
			t.Errorf("joining node was removed although the primary driver can reach it: %+v", e)
		}
	})
}

func TestDriver_PhasePreconditions(t *testing.T) {
	a, b, c, d := ring.NodeID(1), ring.NodeID(2), ring.NodeID(3), ring.NodeID(4)
	old, next := []ring.NodeID{a, b, c}, []ring.NodeID{a, b, d}
	at := func(version uint64) *Report { return &Report{StateVersion: version} }
	copiedFrom := func(changed uint64, from ...ring.NodeID) *Report {
		return &Report{StateVersion: 9, Copied: []CopyReport{{0, changed, from}}}
	}
	copying := ring.Entry{Serving: old, Next: next, Phase: ring.PhaseCopy, Changed: 5}
	switching := ring.Entry{Serving: next, Former: old, Phase: ring.PhaseSwitch, Changed: 5}
	back := ring.Entry{Serving: old, Next: next, Phase: ring.PhaseBack, Changed: 5}
	dropping := ring.Entry{Serving: next, Former: []ring.NodeID{c}, Phase: ring.PhaseDrop, Changed: 5}
	for name, tc := range map[string]struct {
		entry   ring.Entry
		reports map[ring.NodeID]*Report
		down    []ring.NodeID
		moves   bool

		expelled []ring.NodeID
	}{
		"copied from all":                     {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), b: at(5), c: at(5), d: copiedFrom(5, a, b, c)}, moves: true},
		"copied from majority, third is down": {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), b: at(5), d: copiedFrom(5, a, b)}, down: []ring.NodeID{c}, moves: true},
		"copied from majority, third is up":   {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), b: at(5), c: at(5), d: copiedFrom(5, a, b)}},
		"copied from minority":                {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), d: copiedFrom(5, a)}, down: []ring.NodeID{b, c}},
		"copied for older entry":              {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), b: at(5), c: at(5), d: copiedFrom(4, a, b, c)}},
		"old replica has not installed copy":  {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), b: at(5), c: at(4), d: copiedFrom(5, a, b, c)}},
		"all installed switch":                {entry: switching, reports: map[ring.NodeID]*Report{a: at(5), b: at(6), c: at(5)}, moves: true},
		"live node has not installed switch":  {entry: switching, reports: map[ring.NodeID]*Report{a: at(5), b: at(6), c: at(4)}},
		"live node did not report":            {entry: switching, reports: map[ring.NodeID]*Report{a: at(5), b: at(6)}},
		"minority installed switch":           {entry: switching, reports: map[ring.NodeID]*Report{a: at(5)}, down: []ring.NodeID{b, c}},
		"all installed back":                  {entry: back, reports: map[ring.NodeID]*Report{a: at(5), b: at(6), d: at(5)}, moves: true},
		"new replica has not installed back":  {entry: back, reports: map[ring.NodeID]*Report{a: at(5), b: at(6), c: at(5), d: at(4)}},
		"copied from all but expelled nodes":  {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), d: copiedFrom(5, a)}, down: []ring.NodeID{b, c}, expelled: []ring.NodeID{b, c}, moves: true},
		"minority even without expelled node": {entry: copying, reports: map[ring.NodeID]*Report{a: at(5), d: copiedFrom(5, a)}, down: []ring.NodeID{b, c}, expelled: []ring.NodeID{c}},
		"dropped":                             {entry: dropping, reports: map[ring.NodeID]*Report{c: {Dropped: []DropReport{{0, 5}}}}, moves: true},
		"dropped for older entry":             {entry: dropping, reports: map[ring.NodeID]*Report{c: {Dropped: []DropReport{{0, 4}}}}},
		"not dropped":                         {entry: dropping, reports: map[ring.NodeID]*Report{c: at(9)}},
	} {
		t.Run(name, func(t *testing.T) {
			v := clusterView{
				state:   &ring.State{Layout: []ring.Entry{tc.entry}, Change: &ring.Change{}, Expelled: tc.expelled},
				up:      func(id ring.NodeID) bool { return !slices.Contains(tc.down, id) },
				reports: tc.reports,
			}
			if moves := v.readyMoves(); (len(moves) == 1) != tc.moves {
				t.Errorf("moves = %+v, want a move: %v", moves, tc.moves)
			}
		})
	}
}

// Small partitions are copied many at a time, and large ones a few at a time. Completed copies do not count against the
// limit.
func TestDriver_BatchesSmallPartitions(t *testing.T) {
	const a, b = ring.NodeID(1), ring.NodeID(2)
	state := &ring.State{Version: 5, Change: &ring.Change{}}
	var copied []CopyReport
	for i := range 200 {
		e := ring.Entry{Serving: []ring.NodeID{a}, Next: []ring.NodeID{b}, Phase: ring.PhaseWait, Changed: 5}
		if i < maxCopiesPerNode {
			e.Phase = ring.PhaseCopy
			copied = append(copied, CopyReport{Partition: ring.Partition(i), Changed: 5, Sources: []ring.NodeID{a}})
		}
		state.Layout = append(state.Layout, e)
	}
	for name, tc := range map[string]struct {
		report Report
		want   int
	}{
		"first batch in progress": {Report{StateVersion: 5}, 0},
		"large partitions":        {Report{StateVersion: 5, Copied: copied, Received: 10, Fetched: 1 << 30}, 2 * maxCopiesPerNode},
		"small partitions":        {Report{StateVersion: 5, Copied: copied, Received: 10, Fetched: 1 << 10}, maxCopiesPerNode + maxSmallCopiesPerNode},
	} {
		v := clusterView{state: state, up: func(ring.NodeID) bool { return true }, reports: map[ring.NodeID]*Report{a: {StateVersion: 5}, b: &tc.report}}
		if got := len(v.readyMoves()); got != tc.want {
			t.Errorf("%s: %d partitions move, want %d", name, got, tc.want)
		}
	}
}

// The estimate includes the phase transitions even if there is no data to move.
func TestSteps_NonzeroWithoutData(t *testing.T) {
	empty, large := EstimatePhaseOverhead(153, 0), EstimatePhaseOverhead(153, 1<<40)
	if EstimatePhaseOverhead(0, 0) != 0 || empty < time.Second || large <= empty {
		t.Errorf("estimate for 153 partitions = %v when empty, %v when large", empty, large)
	}
}
