//go:build long

package sim_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// A replica that has joined by a rebalance logs every hint as a change, even that of a renewal; see storage.Tx.HandedOff.
// A feed without renewals then has events for the keys of its hints, and none for those of an original replica.
func TestFeed_HintsOfRenewals(t *testing.T) {
	const keys = 20
	for name, tc := range map[string]struct {
		target string
		want   int // the number of keys with an event
	}{"original replica": {"n2", 0}, "joined replica": {"n4", keys}} {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 3, Spares: 1, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				c := newFeedCluster(t, l, feedSchedule{nodes: 3, buckets: []string{"lww"}})
				bucket := l.Node("n3").Process().Bucket("lww")
				for i := range keys {
					must.Get(bucket.Put(t.Context(), fmt.Sprint("k", i), []byte("v"), henge.WriteOptions{}))(t)
				}
				time.Sleep(4 * feedSkew) // so that the records of the copies are backdated
				c.replace(1, 1, "")
				time.Sleep(4 * feedSkew)

				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var consumer sync.WaitGroup
				var events []string
				consumer.Go(func() {
					for e, err := range bucket.Changes(ctx, henge.ChangeOptions{NoRenewals: true}) {
						if e.Key != "" {
							events = append(events, e.Key)
						}
						if e.Reset || err != nil && ctx.Err() == nil {
							t.Errorf("the feed was reset or has failed: %v", err)
						}
					}
				})
				time.Sleep(time.Second)

				l.Net.Split([]string{tc.target}, slices.DeleteFunc(l.Names(), func(name string) bool { return name == tc.target }))
				time.Sleep(detectionDelay)
				for i := range keys {
					must.Get(bucket.Renew(t.Context(), fmt.Sprint("k", i), time.Hour))(t)
				}
				c.heal()
				l.Drain(t.Context())
				time.Sleep(feedSkew)

				stop()
				consumer.Wait()
				hints := countDeliveredHints(t, l)
				repeated := slices.Compact(slices.Sorted(slices.Values(events)))
				t.Logf("%d renewals, %d hints, and %d events of %d keys", keys, hints, len(events), len(repeated))
				if hints < keys || len(repeated) != tc.want {
					t.Errorf("want a hint for each renewal, and events of %d keys", tc.want)
				}
			})
		})
	}
}

func countDeliveredHints(t *testing.T, l *sim.Lab) (hints int) {
	for _, n := range l.Members() {
		for _, family := range must.Get(n.Process().Metrics().Gather())(t) {
			if family.GetName() == "henge_hints_delivered_total" {
				hints += int(family.GetMetric()[0].GetCounter().GetValue())
			}
		}
	}
	return hints
}
