package lab

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/seeds"
	"github.com/hengedb/henge/ring"
)

// Nodes join, leave and replace one that died for ever, in the seed's own order, while
// faults of all kinds go on and clients write: laws 1 to 4 and 6 hold, the members end
// with one document, and all replicas of every key are identical. In every second seed keys are deleted,
// expire and are reaped: a former owner, or a newcomer that was to be one, brings none of them back.
func TestChangesUnderFaults(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	const length = 3 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4"}, []string{"n5", "n6", "n7"}
	var all Sometimes
	seeds.Over(t, 3*time.Second, 3, func(t *testing.T, seed uint64) {
		plan, clocks := DrawChanges(seed, members, spares, length), DrawClocks(seed, members, length)
		s := Scenario{
			Options: Options{Nodes: len(members), Spares: len(spares), Seed: seed}, Length: length,
			Workload: Workload{Careful: true, Strict: seed%2 == 0},
		}
		if seed%4 >= 2 {
			s.Options.Forget, clocks = ForgetSoon(), clocks.ahead()
			s.Workload = Workload{Clients: 5, Keys: 24, Pause: 700 * time.Millisecond, Mortal: true, Careful: true, Strict: true}
		}
		if s.Plan = plan; seed%4 != 0 { // else nothing but changes
			s.Plan = plan.With(Draw(seed, members, length, AllFaults())).With(clocks)
		}
		all.Add(judge(t, s).Events)
	})
	all.demand(t,
		"a layout change completed: add", "a layout change completed: remove", "a layout change completed: swap",
		"a change under way was edited: pause", "a change under way was edited: revert", "a change was amended",
		"an expelled node came back, and stopped: start", "an expelled node came back, and stopped: link",
		"a strict read of a strict key was judged", "keys reaped amid the faults",
	)
}

// A split leaves a change without a majority of the voters: it waits, while clients are
// served on both sides, and goes on by itself once they hear each other again.
func TestAChangeWithoutAMajorityWaits(t *testing.T) {
	must.HaveTime(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := must.Get(Open(ctx, Options{Nodes: 4, Spares: 1, Seed: 1, Logger: logger()}))(t)
		sleep(ctx, beginAfter-l.Now())
		n1, spare := l.Node("n1"), l.Node("n5")
		spare.setPart(true, false)
		must.Do(t, spare.Start(ctx))
		for l.apply(ctx, n1.Process(), henge.LayoutStep{Verb: ring.VerbAdd, Node: "n5"}) != nil {
			sleep(ctx, time.Second)
		}
		sleep(ctx, 50*time.Millisecond) // everybody has heard of it, and nothing is done
		must.Do(t, l.Do(ctx, Step{Do: FaultSplit, Groups: [][]string{{"n1", "n2"}, {"n3", "n4", "n5"}}}))
		stop, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		w := Workload{Careful: true}
		must.Do(t, l.Serve(ctx, stop, w))
		for _, n := range l.Members() {
			change := n.Process().LayoutProgress(ctx).Change
			if change == nil {
				t.Errorf("%s: the change is over, with 2 of 4 voters on each side", n.name)
			} else if len(change.Waiting) == 0 || change.Waiting[0] != "waiting for a majority of voters: 2 of 4 answer" {
				t.Errorf("%s: the change waits for %q", n.name, change.Waiting)
			}
		}
		must.Do(t, l.Recover(ctx))
		if !l.changed() {
			t.Error("the change is not complete after healing")
		}
		l.ReadAll(ctx, w, history.Final)
		if r := checker.Check(l.History.History(), 2); r.Valid() != checker.Valid {
			t.Errorf("%v", r)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
		sleep(ctx, time.Minute)
	})
}
