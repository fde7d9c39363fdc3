package lab

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
)

// watched is what clients do in a bucket that consumers follow.
var watched = Workload{Bucket: "carts", Careful: true}

// A consumer that moves from node to node is told of each confirmed change, while nodes die, links
// fail and clocks are seconds apart. In every second seed, nodes join, leave and are replaced instead of set
// clocks. Another consumer hears nothing once its token has ended.
func TestAConsumerIsToldOfEachChange(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	const length = 2 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4"}, []string{"n5", "n6", "n7"}
	var all Sometimes
	seeds.Over(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		s := Scenario{
			Options: Options{Nodes: len(members), Seed: seed, Skew: 3 * time.Second}, Length: length, Workload: watched, Watched: true,
			Plan: Draw(seed, members, length, AllFaults()),
		}
		changes := seed%2 == 0
		if changes {
			s.Options.Spares, s.Options.Skew, s.Plan = len(spares), 0, s.Plan.With(DrawChanges(seed, members, spares, length))
		}
		out := judge(t, s)
		if resets := out.Events["a consumer began anew"]; resets > 0 && !changes {
			t.Errorf("seed %d: a consumer began anew %d times", seed, resets)
		}
		all.Add(out.Events)
	})
	all.demand(t, "a token was revoked", "a token expired")
}

// A new member copies partitions. A consumer that is up to date is not told of their keys again.
func TestANewMemberHasNothingToldAgain(t *testing.T) {
	inBubble(t, Options{Nodes: 3, Spares: 1, Seed: 6}, func(t *testing.T, l *Lab) {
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
		heard := make(chan string, 10*keys)
		life, end := context.WithCancel(ctx)
		go func() {
			defer close(heard)
			for change, err := range n1.Bucket("carts").Changes(life, henge.ChangeOptions{}) {
				if err == nil {
					heard <- change.Key
				}
			}
		}()
		must.Do(t, l.Do(ctx, Step{Do: ChangeAdd, Node: "n4"}))
		for began := time.Now(); len(n1.Layout().Nodes) < 4 || !l.changed(); sleep(ctx, time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatalf("n4 is no member yet: %+v", n1.Layout())
			}
		}
		put(keys)
		sleep(ctx, time.Minute)
		end()
		var told []string
		for key := range heard {
			told = append(told, key)
		}
		if len(told) != 1 || told[0] != fmt.Sprint(keys) {
			t.Errorf("%d changes were told, such as %.5q; want only the last put", len(told), told)
		}
	})
}
