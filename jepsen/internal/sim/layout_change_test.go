package sim

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/ring"
)

// If a partition leaves no side with a majority of the voters, a layout change waits while both sides serve clients,
// and resumes by itself when the partition heals.
func TestLayoutChange_WaitsForMajority(t *testing.T) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		l := must.Get(Open(ctx, Options{Nodes: 4, Spares: 1, Seed: 1, Logger: debugLogger()}))(t)
		sleep(ctx, workloadStart-l.Now())

		n1, spare := l.Node("n1"), l.Node("n5")
		spare.setMembership(true, false)
		must.Do(t, spare.Start(ctx))
		for l.applyLayoutStep(ctx, n1.Process(), henge.LayoutStep{Verb: ring.VerbAdd, Node: "n5"}) != nil {
			sleep(ctx, time.Second)
		}
		sleep(ctx, 50*time.Millisecond) // long enough for the change to propagate, but not to complete

		must.Do(t, l.Do(ctx, Step{Do: FaultSplit, Groups: [][]string{{"n1", "n2"}, {"n3", "n4", "n5"}}}))
		stop, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		w := Workload{Careful: true}
		must.Do(t, l.Serve(ctx, stop, w))

		for _, n := range l.Members() {
			change := n.Process().LayoutProgress(ctx).Change
			if change == nil {
				t.Errorf("%s: the layout change completed with only 2 of 4 voters on each side", n.name)
			} else if len(change.Waiting) == 0 || change.Waiting[0] != "waiting for a majority of voters: 2 of 4 are reachable" {
				t.Errorf("%s: the layout change is waiting for %q", n.name, change.Waiting)
			}
		}

		must.Do(t, l.Recover(ctx))
		if !l.isLayoutStable() {
			t.Error("the layout change did not complete after the partition healed")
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

// When partitions are copied to a new member, a consumer that is up to date does not receive their keys again.
func TestChangeFeed_NoReplayAfterRebalance(t *testing.T) {
	must.SkipUnlessLong(t)
	withLab(t, Options{Nodes: 3, Spares: 1, Seed: 6}, func(t *testing.T, l *Lab) {
		ctx, on := t.Context(), true
		n1 := l.Node("n1").Process()
		must.Get(n1.CreateBucket(ctx, "carts", henge.BucketChange{Changes: &on}))(t)

		const keys = 200
		put := func(i int) {
			must.Get(n1.Bucket("carts").Put(ctx, fmt.Sprint(i), []byte("v"), henge.WriteOptions{}))(t)
		}
		for i := range keys {
			put(i)
		}
		sleep(ctx, 10*time.Minute)

		received := make(chan string, 10*keys)
		feedCtx, cancel := context.WithCancel(ctx)
		go func() {
			defer close(received)
			for change, err := range n1.Bucket("carts").Changes(feedCtx, henge.ChangeOptions{}) {
				if err == nil {
					received <- change.Key
				}
			}
		}()

		must.Do(t, l.Do(ctx, Step{Do: ChangeAdd, Node: "n4"}))
		for began := time.Now(); len(n1.Layout().Nodes) < 4 || !l.isLayoutStable(); sleep(ctx, time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("n4 has not become a member: %+v", n1.Layout())
			}
		}
		put(keys)
		sleep(ctx, time.Minute)
		cancel()

		var gotKeys []string
		for key := range received {
			gotKeys = append(gotKeys, key)
		}
		if len(gotKeys) != 1 || gotKeys[0] != fmt.Sprint(keys) {
			t.Errorf("received %d changes, such as %.5q; want only the last put", len(gotKeys), gotKeys)
		}
	})
}
