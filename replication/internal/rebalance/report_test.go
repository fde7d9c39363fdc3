package rebalance

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Report stops counting leftovers at one, because there may be millions and it must finish within seconds.
func TestReport_StopsAtFirstLeftover(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.putKeys(0, 100, 2)
		env.rejectPushes(true) // prevent the former replica from handing over
		env.enterDropPhase()
		quick, err := env.nodes[2].rb.QuickReport(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if r := env.nodes[2].mustReport(); r.Leftovers != 1 || quick.Leftovers != 100 {
			t.Errorf("100 leftovers: Report counts %d, QuickReport %d; want 1 and 100", r.Leftovers, quick.Leftovers)
		}
	})
}

// A node must not report a cluster state version that its store has not installed yet.
func TestReport_WaitsForStateInstall(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		env.nodes[0].StateNotInstalled.Store(true)
		if r, err := env.nodes[0].rb.Report(t.Context()); !errors.Is(err, testcluster.ErrNotInstalled) {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestRateMeter_RecentRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &rateMeter{clock: clock.System{}}
		if m.Rate() != 0 {
			t.Errorf("initial rate = %d, want 0", m.Rate())
		}
		for range 20 {
			m.Add(1000)
			time.Sleep(500 * time.Millisecond)
		}
		if got := m.Rate(); got < 1800 || got > 2200 || m.Load() != 20_000 {
			t.Errorf("rate = %d, total = %d; want about 2,000 and 20,000", got, m.Load())
		}
		time.Sleep(rateWindowSeconds * time.Second)
		if m.Rate() != 0 {
			t.Errorf("rate after idling = %d, want 0", m.Rate())
		}
	})
}

func TestQuickReport_ShowsProgress(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		quick := func(i int) *Report {
			t.Helper()
			r, err := env.nodes[0].rb.fetchReport(t.Context(), env.nodes[i].ID, requestHeader{Kind: kindReport, Quick: true})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}

		env.putKeys(0, 200, 0, 1, 2)
		env.nodes[1].Down.Store(true)
		env.nodes[2].Down.Store(true)
		env.enterCopyPhase()
		time.Sleep(2 * time.Second)

		r := quick(3)
		if r.Copying != 8 || r.Received != 0 || r.Fetched < 200*100 || r.RateIn == 0 || r.StateVersion != 0 || r.Copied != nil {
			t.Errorf("joining node during the copy: %+v", r)
		}
		if r := quick(0); r.Sent < 200*100 || r.Copying != 0 {
			t.Errorf("source node: %+v", r)
		}

		env.nodes[1].Down.Store(false)
		env.nodes[2].Down.Store(false)
		env.enterDropPhase()
		time.Sleep(10 * time.Second)
		if r := quick(3); r.Copying != 0 || r.Received != 8 || r.Remaining != 0 || r.RateIn != 0 {
			t.Errorf("joining node after the switch: %+v", r)
		}

		env.Install(env.WithEntry(ring.Entry{Serving: env.IDs(0, 1, 3)}))
		env.Install(env.Next(func(d *ring.State) { d.Change = nil })) // the requester may not know yet that the change is complete
		if r := quick(2); r.HandedOver != 8 || r.Leftovers != 0 {
			t.Errorf("former replica: %+v", r)
		}
	})
}

// A quick report waits for neither the store nor an fsync, and nodes that are down are skipped.
func TestQuickReport_DoesNotBlock(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		n := env.nodes[0]
		n.StateNotInstalled.Store(true)
		synctest.Wait() // let the driver's initial report requests finish
		before := n.Store.Counters.Barriers.Load()
		if _, err := n.rb.QuickReport(t.Context()); err != nil || n.Store.Counters.Barriers.Load() != before {
			t.Errorf("%v, %d barriers", err, n.Store.Counters.Barriers.Load()-before)
		}
		env.nodes[3].Down.Store(true)
		got := n.rb.QuickReports(t.Context(), env.clusterState().Members)
		if len(got) != 3 || got[env.nodes[1].ID].Node != env.nodes[1].ID {
			t.Errorf("reports from four nodes, one of them down: %+v", got)
		}
	})
}

func TestReport_IncludesRecentFailure(t *testing.T) {
	runTest(t, func(t *testing.T, env *testEnv) {
		rb := env.nodes[0].rb
		rb.recordFailure(transferJob{partition: 1}, errors.New("no route"))
		if r := env.nodes[0].mustReport(); r.Error != "no route" {
			t.Errorf("report right after the failure: %+v", r)
		}
		time.Sleep(failureTTL)
		if r := env.nodes[0].mustReport(); r.Error != "" {
			t.Errorf("report after failureTTL: %+v", r)
		}
		rb.recordFailure(transferJob{partition: 1, changed: env.clusterState().Entry(1).Changed + 1}, errors.New("not here"))
		if r := env.nodes[0].mustReport(); r.Error != "" {
			t.Errorf("report includes the failure of an obsolete job: %+v", r)
		}
	})
}

func TestReport_RejectsNegativeCounts(t *testing.T) {
	good := Report{Hints: 1, Fetched: 5, Space: Space{Known: true, Free: 7}}
	if !good.isValid() {
		t.Errorf("valid report rejected: %+v", good)
	}
	for name, bad := range map[string]Report{
		"hints": {Hints: -1}, "leftovers": {Leftovers: -1}, "partitions": {Progress: Progress{Received: -1}},
		"bytes": {Progress: Progress{Remaining: -1}}, "rate": {Progress: Progress{RateOut: -1}}, "space": {Space: Space{Free: -1}},
	} {
		if bad.isValid() {
			t.Errorf("report with negative %s accepted", name)
		}
	}
}

func FuzzDecodeReport(f *testing.F) {
	full := &Report{
		Node: 1, StateVersion: 2, Copied: []CopyReport{{1, 2, []ring.NodeID{3}}}, Dropped: []DropReport{{1, 2}}, Waiting: []ring.Partition{4},
		Hints: 1, Leftovers: 2, RunningJobs: 3, Progress: Progress{1, 2, 3, 4, 5, 6, 7, 8}, Space: Space{true, 9, 3, true},
		Error: "e", ProposalError: "u",
	}
	b, err := encode(responseHeader{Report: full}, nil)
	if err != nil {
		f.Fatal(err)
	}
	var back responseHeader
	if _, err := decode(b, &back); err != nil || !cmp.Equal(full, back.Report) {
		f.Fatalf("%+v, %v", back.Report, err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		var got responseHeader
		rows, err := decode(b, &got)
		if err != nil {
			return
		}
		again, err := encode(got, rows)
		if err != nil {
			t.Fatal(err)
		}
		var twice responseHeader
		if _, err := decode(again, &twice); err != nil || !cmp.Equal(got.Report, twice.Report) {
			t.Errorf("%+v round-trips as %+v, %v", got.Report, twice.Report, err)
		}
	})
}
