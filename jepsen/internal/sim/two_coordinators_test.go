//go:build long

package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// A cut link between regions gives a linearizable key two coordinators, because the reads on its far side propose too.
// At most 1 % of the gets and puts fail, although none is retried.
func TestTwoCoordinators_BothMakeProgress(t *testing.T) {
	seeds.Over(t, 0, 3, func(t *testing.T, seed uint64) {
		for _, far := range []int{1, 2} {
			t.Run(fmt.Sprint("replica ", far), func(t *testing.T) {
				sim.Test(t, sim.Options{Nodes: 3, Seed: seed}, func(t *testing.T, l *sim.Lab) { contendAcrossCutLink(t, l, seed, far) })
			})
		}
	})
}

// A put that gets the key's lock with too little time for both phases stores nothing, and leaves the key to the next one.
func TestTwoCoordinators_LatePutDoesNotPropose(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		bucket := l.Node(spreadKeyOverRegions(t, l)[0]).Process().Bucket("stock")
		var puts sync.WaitGroup
		startPut := func(name string, timeout time.Duration, wantsSuccess bool) {
			puts.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				_, err := bucket.Put(ctx, "tea", []byte(name), henge.WriteOptions{Timeout: time.Second})
				if (err == nil) != wantsSuccess || henge.OutcomeOf(err) == henge.Unknown {
					t.Errorf("the %s put returned %v", name, err)
				}
			})
		}

		// The other puts arrive in the second phase of the first, too late to share its proposal.
		startPut("first", time.Second, true)
		time.Sleep(regionRoundTrip * 3 / 2)
		startPut("late", 2*regionRoundTrip, false)
		time.Sleep(time.Millisecond)
		startPut("last", time.Second, true)
		puts.Wait()
	})
}

const regionRoundTrip = 80 * time.Millisecond

// spreadKeyOverRegions stores a linearizable key, puts each of its three replicas in a region of its own, and returns their names.
func spreadKeyOverRegions(t *testing.T, l *sim.Lab) (names []string) {
	first := l.Node("n1").Process()
	must.Get(first.CreateBucket(t.Context(), "stock", linearizable))(t)
	must.Get(first.Bucket("stock").Put(t.Context(), "tea", nil, henge.WriteOptions{}))(t)

	replicas := must.Get(first.Explain(t.Context(), "stock", "tea"))(t).Preference
	for i, replica := range replicas {
		l.Node(replica.Name).SlowDisk(2 * time.Millisecond)
		l.Net.SetDistance(replica.Name, replicas[(i+1)%3].Name, regionRoundTrip)
		names = append(names, replica.Name)
	}
	time.Sleep(20 * time.Second) // until the nodes have measured their distances
	return names
}

// contendAcrossCutLink sends 50 requests per second for one key through all nodes, and meanwhile cuts the link between
// the key's first replica and the one with the index far.
func contendAcrossCutLink(t *testing.T, l *sim.Lab, seed uint64, far int) {
	const attempts, maxInterval = 500, 40 * time.Millisecond
	replicas := spreadKeyOverRegions(t, l)

	var failed atomic.Int64
	var requests sync.WaitGroup
	r := rand.New(rand.NewPCG(seed, 0))
	for i := range attempts {
		if i == attempts/10 {
			l.Net.Cut(replicas[0], replicas[far])
			l.Net.Cut(replicas[far], replicas[0])
		}

		via := r.IntN(len(replicas))
		bucket := l.Node(replicas[via]).Process().Bucket("stock")
		requests.Go(func() {
			var err error
			if i%2 == 0 {
				_, err = bucket.Get(t.Context(), "tea", henge.ReadOptions{})
			} else {
				_, err = bucket.Put(t.Context(), "tea", []byte("1"), henge.WriteOptions{})
			}
			if err != nil {
				failed.Add(1)
				t.Logf("attempt %d through replica %d: %v", i, via, err)
			}
		})
		time.Sleep(time.Duration(r.Int64N(int64(maxInterval))))
	}
	requests.Wait()

	if failed.Load() > attempts/100 {
		t.Errorf("%d of %d attempts failed", failed.Load(), attempts)
	}
}
