package sim

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Five nodes are partitioned 3|2 for ten minutes, with clients on both sides. Both sides accept every write, because
// each has W nodes. After hinted handoff and read repair, the replicas are identical, and every acknowledged write is
// present or was superseded by a write that saw it.
func TestPartition_BothSidesAcceptWrites(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	const begins, lasts = 5 * time.Second, 10 * time.Minute
	seeds.Over(t, 3*time.Second, 1, func(t *testing.T, seed uint64) {
		nodes := []string{"n1", "n2", "n3", "n4", "n5"}
		rand.New(rand.NewPCG(seed, hashString("split"))).Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		minority := map[string]bool{nodes[3]: true, nodes[4]: true}
		out := checkScenario(t, Scenario{
			Options: Options{Nodes: len(nodes), Seed: seed}, Length: begins + lasts,
			Workload: Workload{Clients: 5, Keys: 16, Pause: 800 * time.Millisecond},
			Plan:     Plan{{At: begins, Do: FaultSplit, Groups: [][]string{nodes[:3], nodes[3:]}}, {At: begins + lasts, Do: EndHeal}},
		})
		split, acked := false, map[bool]int{}
		for _, op := range out.History {
			switch {
			case op.F == history.Fault:
				split = !split
			case split && op.Writes() && op.Type == history.OK:
				acked[minority[op.Node]]++
			}
		}
		if acked[true] < 100 || acked[false] < 100 {
			t.Errorf("seed %d: only %d writes on the majority side and %d on the minority side; want at least 100 each", seed, acked[false], acked[true])
		}
	})
}

// A replica that responds after the per-replica timeout is normally avoided. If the third replica is down, the slow one
// is needed for a quorum, and every request must still succeed.
func TestQuorum_UsesSlowReplicaIfNeeded(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 4}, func(t *testing.T, l *Lab) {
		l.Nodes()[2].Kill()
		time.Sleep(settleTime)
		const slow = 150 * time.Millisecond // a round trip exceeds the replica timeout, but not the request timeout
		l.Net.Slow("n1", "n2", slow, 0)
		l.Net.Slow("n2", "n1", slow, 0)
		b := l.Nodes()[0].Process().Bucket("default")
		for i := range 20 {
			key := fmt.Sprintf("k%d", i)
			if _, err := b.Put(t.Context(), key, []byte("v"), henge.WriteOptions{}); err != nil {
				t.Errorf("put: %v", err)
			}
			if _, err := b.Get(t.Context(), key, henge.ReadOptions{}); err != nil {
				t.Errorf("get: %v", err)
			}
		}
	})
}

// After an idle hour, a request's deadline must be based on the current time, not on the last clock reading.
func TestRequest_SucceedsAfterIdleHour(t *testing.T) {
	must.SkipUnlessLong(t)
	withLab(t, Options{Nodes: 3, Seed: 5}, func(t *testing.T, l *Lab) {
		time.Sleep(time.Hour)
		if _, err := l.Nodes()[0].Process().Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}); err != nil {
			t.Errorf("put: %v", err)
		}
		time.Sleep(time.Hour)
		if _, err := l.Nodes()[1].Process().Bucket("default").Get(t.Context(), "k", henge.ReadOptions{}); err != nil {
			t.Errorf("get: %v", err)
		}
	})
}

// Every request succeeds while a node's links are as slow as the timeout allows, from the moment at which they slow
// down. Only longer delays and packet loss suspend the check.
func TestSlowLinks_AvailabilityIsChecked(t *testing.T) {
	must.SkipUnlessLong(t)
	const begins, ends = settleTime + time.Second, settleTime + 11*time.Second
	for name, c := range map[string]struct {
		delay    time.Duration
		loss     float64
		wantSide int
	}{
		"slow":     {delay: checker.MaxLinkDelay, wantSide: 3},
		"too slow": {delay: checker.MaxLinkDelay + 1},
		"lossy":    {loss: 0.1},
	} {
		t.Run(name, func(t *testing.T) {
			out := checkScenario(t, Scenario{
				Options: Options{Nodes: 3, Seed: 1}, Length: ends,
				Workload: Workload{Clients: 4, Keys: 16, Pause: 300 * time.Millisecond},
				Plan:     Plan{{At: begins, Do: FaultSlow, Node: "n2", Delay: c.delay, Loss: c.loss}, {At: ends, Do: EndHeal}},
			})

			isSlow := false
			writesBySide := make(map[int]int)
			for _, op := range out.History {
				if op.F == history.Fault {
					isSlow = !isSlow
				} else if isSlow && op.Writes() {
					writesBySide[op.Side]++
				}
			}
			if len(writesBySide) != 1 || writesBySide[c.wantSide] == 0 {
				t.Errorf("writes by the size of their side: %v; want only %d", writesBySide, c.wantSide)
			}
		})
	}
}

// Between regions, a conditional write stops waiting for a silent coordinator while its successor still has the time
// for both phases.
func TestConditionalWrite_FailsOverBetweenRegions(t *testing.T) {
	for _, roundTrip := range []time.Duration{10 * time.Millisecond, 20 * time.Millisecond, 40 * time.Millisecond, 80 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) { createWithoutCoordinator(t, roundTrip) })
	}
}

func createWithoutCoordinator(t *testing.T, roundTrip time.Duration) {
	t.Helper()
	withLab(t, Options{Nodes: 3, Seed: 6}, func(t *testing.T, l *Lab) {
		for _, pair := range [][2]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}} {
			l.Net.SetDistance(pair[0], pair[1], roundTrip)
		}
		time.Sleep(time.Minute) // until the nodes have measured their distances
		l.Node("n1").PowerOff(0)

		var puts sync.WaitGroup
		for i := range 16 {
			puts.Go(func() {
				_, err := l.Node("n2").Process().Bucket("default").Put(t.Context(), fmt.Sprint("k", i), nil, henge.WriteOptions{IfNoneMatch: "*"})
				if err != nil {
					t.Error(err)
				}
			})
		}
		puts.Wait()
	})
}

// A coordinator with a wrong clock prepares a ballot before it rejects a linearizable write. The next one must not lose to
// that ballot in every retry.
func TestLinearizableWrite_FailsOverFromWrongClock(t *testing.T) {
	withLab(t, Options{Nodes: 5, Replicas: 5, Seed: 7}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		must.Do(t, l.Do(t.Context(), Step{Do: FaultClock, Node: "n1", Offset: 3 * time.Minute}))
		time.Sleep(settleTime)

		for i := range 64 {
			n := l.Nodes()[1+i%4]
			if _, err := n.Process().Bucket("stock").Put(t.Context(), fmt.Sprint("k", i), nil, henge.WriteOptions{}); err != nil {
				t.Errorf("through %s: %v", n.Name(), err)
			}
		}
	})
}

// So does a Redis command, although the coordinator has offered its result before it rejects the write.
func TestAtomicUpdate_FailsOverFromWrongClock(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 7}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "redis", henge.BucketChange{Linearizable: new(true)}))(t)
		must.Do(t, l.Do(t.Context(), Step{Do: FaultClock, Node: "n1", Offset: -3 * time.Minute}))
		time.Sleep(settleTime)

		conn := must.Get(l.Net.Host("app").Dial(t.Context(), l.Node("n2").RedisAddr()))(t)
		replies := bufio.NewReader(conn)
		for i := range 16 {
			began := time.Now()
			must.Get(fmt.Fprintf(conn, "INCR k%d\r\n", i))(t)
			if reply := must.Get(replies.ReadString('\n'))(t); reply != ":1\r\n" || time.Since(began) > 250*time.Millisecond {
				t.Errorf("INCR k%d returned %q after %v", i, reply, time.Since(began))
			}
		}
		must.Do(t, conn.Close())
	})
}

// A request that is on its way to the old replicas while they hand its partition over is retried at the new ones.
func TestForward_FollowsMovedPartition(t *testing.T) {
	withLab(t, Options{Nodes: 3, Replicas: 1, Seed: 8}, func(t *testing.T, l *Lab) {
		l.Net.SetDistance("n1", "n2", 40*time.Millisecond)
		l.Net.SetDistance("n2", "n3", 40*time.Millisecond)
		l.Net.SetDistance("n1", "n3", 40*time.Millisecond)
		time.Sleep(settleTime) // just after a node has started, requests are retried anyway
		must.Do(t, l.Do(t.Context(), Step{Do: ChangeMembers, Leaving: []string{"n3"}}))

		var gets sync.WaitGroup
		defer gets.Wait()
		for i := 0; len(l.Node("n1").Process().Layout().Nodes) > 2; i++ {
			gets.Go(func() {
				bucket := l.Nodes()[i%2].Process().Bucket("default")
				if _, err := bucket.Get(t.Context(), fmt.Sprint("k", i), henge.ReadOptions{Strict: henge.On}); !errors.Is(err, henge.ErrNotFound) {
					t.Error(err)
				}
			})
			time.Sleep(2 * time.Millisecond)
		}
	})
}

// With limit_fallbacks=off, a node that has just been cut off accepts writes with W=1, even as a key's last fallback.
func TestPartition_LastFallbackCoordinates(t *testing.T) {
	withLab(t, Options{Nodes: 5, Replicas: 1, Seed: 8}, func(t *testing.T, l *Lab) {
		time.Sleep(settleTime)
		must.Get(l.Node("n1").Process().SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
			s.LimitFallbacks = false
			return s, nil
		}))(t)
		time.Sleep(settleTime)
		must.Do(t, l.Do(t.Context(), Step{Do: FaultSplit, Groups: [][]string{{"n1"}, {"n2", "n3", "n4", "n5"}}}))

		var puts sync.WaitGroup
		for i := range 16 {
			puts.Go(func() {
				if _, err := l.Node("n1").Process().Bucket("default").Put(t.Context(), fmt.Sprint("k", i), nil, henge.WriteOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		puts.Wait()
	})
}

// A forwarded linearizable write stays with a coordinator whose first phase exceeds the replica timeout, because the
// next one would be as slow.
func TestLinearizableWrite_SlowFirstPhase(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 9}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		for _, name := range l.Names() {
			must.Do(t, l.Do(t.Context(), Step{Do: FaultSlowDisk, Node: name, Delay: 120 * time.Millisecond}))
		}

		node := l.Node("n1").Process()
		for i := range 8 {
			time.Sleep(2 * time.Second) // so that each promise needs an fsync
			key := fmt.Sprint("k", i)
			receipt := must.Get(node.Bucket("stock").Put(t.Context(), key, nil, henge.WriteOptions{}))(t)
			want := must.Get(node.Explain(t.Context(), "stock", key))(t).Preference[0].Node
			if got := receipt.Results[0].Node; got != want {
				t.Errorf("%s has coordinated the put of %s, want %s", got, key, want)
			}
		}
	})
}

// A linearizable write fails over if it waits behind another one on a coordinator whose disk has stalled.
func TestLinearizableWrite_FailsOverFromStalledQueue(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 10}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		time.Sleep(settleTime)
		replicas := must.Get(l.Node("n1").Process().Explain(t.Context(), "stock", "k"))(t).Preference
		must.Do(t, l.Do(t.Context(), Step{Do: FaultSlowDisk, Node: replicas[0].Name, Delay: 1500 * time.Millisecond}))

		var puts sync.WaitGroup
		for range 3 {
			puts.Go(func() {
				if _, err := l.Node(replicas[1].Name).Process().Bucket("stock").Put(t.Context(), "k", nil, henge.WriteOptions{}); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		puts.Wait()
	})
}

// The linearizable reads that have waited for a proposal do not take a round trip each, one after another.
func TestLinearizableRead_WaitersRunInParallel(t *testing.T) {
	const roundTrip = 60 * time.Millisecond
	withLab(t, Options{Nodes: 2, Seed: 11}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "stock", henge.BucketChange{Linearizable: new(true)}))(t)
		l.Net.SetDistance("n1", "n2", roundTrip)
		time.Sleep(time.Minute) // until the nodes have measured their distance
		coordinator := must.Get(l.Node("n1").Process().Explain(t.Context(), "stock", "k"))(t).Preference[0].Name
		stock := l.Node(coordinator).Process().Bucket("stock")

		// The first read after the expiry has to propose it.
		must.Get(stock.Put(t.Context(), "k", nil, henge.WriteOptions{TTL: time.Second}))(t)
		time.Sleep(time.Second)
		var gets sync.WaitGroup
		for range 24 {
			gets.Go(func() {
				if _, err := stock.Get(t.Context(), "k", henge.ReadOptions{}); !henge.IsAbsent(err) {
					t.Errorf("get: %v, want not found", err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		gets.Wait()
	})
}

// A coordinator that has lost its links to the other replicas lets a strict write fail over, although it keeps completing
// sloppy writes for the same sender. That includes the first writes, which it has already sent to those replicas.
func TestStrictWrite_FailsOverFromCutOffCoordinator(t *testing.T) {
	withLab(t, Options{Nodes: 4, Seed: 12}, func(t *testing.T, l *Lab) {
		time.Sleep(settleTime)
		nodes := must.Get(l.Node("n1").Process().Explain(t.Context(), "default", "k"))(t).Preference
		for _, replica := range nodes[1:3] {
			must.Do(t, l.Do(t.Context(), Step{Do: FaultOneWay, From: replica.Name, To: nodes[0].Name}))
		}

		b := l.Node(nodes[3].Name).Process().Bucket("default")
		var puts sync.WaitGroup
		for range 100 {
			must.Get(b.Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)
			time.Sleep(100 * time.Millisecond)
			puts.Go(func() {
				if _, err := b.Put(t.Context(), "k", nil, henge.WriteOptions{Strict: henge.On}); err != nil {
					t.Error(err)
				}
			})
		}
		puts.Wait()
	})
}

// As a network partition begins, an update succeeds on its only reachable fallback, although that node first waits for a
// read from the primary.
func TestPartition_UpdateOnOnlyFallback(t *testing.T) {
	withLab(t, Options{Nodes: 4, Replicas: 1, Seed: 13}, func(t *testing.T, l *Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "carts", henge.BucketChange{Policy: new("merge")}))(t)
		must.Get(l.Node("n1").Process().SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
			s.LimitFallbacks = true
			return s, nil
		}))(t)
		time.Sleep(settleTime)

		nodes := must.Get(l.Node("n1").Process().Explain(t.Context(), "carts", "k"))(t).Preference
		unreachable := []string{nodes[0].Name, nodes[2].Name}
		sender := slices.DeleteFunc(l.Names(), func(name string) bool { return name == nodes[1].Name || slices.Contains(unreachable, name) })[0]
		must.Do(t, l.Do(t.Context(), Step{Do: FaultSplit, Groups: [][]string{unreachable, {nodes[1].Name, sender}}}))

		must.Get(l.Node(sender).Process().Bucket("carts").Merge(t.Context(), "k", henge.Inc("n", 1)))(t)
	})
}

// When all routes become longer, puts that read first succeed as soon as the nodes have measured a few round trips, although
// they consider each other near for much longer.
func TestSlowLinks_AllRoutesLengthen(t *testing.T) {
	const measuringTime = 2 * time.Second
	withLab(t, Options{Nodes: 5, Seed: 14}, func(t *testing.T, l *Lab) {
		time.Sleep(settleTime)
		names := l.Names()
		putKeys := func(opID string, mustSucceedFrom time.Duration) {
			var puts sync.WaitGroup
			for i := range 80 {
				began := l.Now()
				bucket := l.Node(names[i%len(names)]).Process().Bucket("default")
				puts.Go(func() {
					_, err := bucket.Put(t.Context(), fmt.Sprint(i), nil, henge.WriteOptions{OpID: opID})
					if err != nil && began >= mustSucceedFrom {
						t.Errorf("put at %v: %v", began, err)
					}
				})
				time.Sleep(100 * time.Millisecond)
			}
			puts.Wait()
		}
		putKeys("near", 0)

		for i, a := range names {
			for _, b := range names[:i] {
				l.Net.SetDistance(a, b, 210*time.Millisecond)
			}
		}
		putKeys("far", l.Now()+measuringTime)
	})
}

// The links of a key's coordinator lose a quarter of their packets. First attempts mostly still go there, but retries do not.
func TestRetry_AvoidsLossyCoordinator(t *testing.T) {
	must.SkipUnlessLong(t)
	const puts, delay = 100, 25 * time.Millisecond
	withLab(t, Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *Lab) {
		replicas := must.Get(l.Node("n1").Process().Explain(t.Context(), "default", "k"))(t).Preference
		bucket := l.Node(replicas[2].Name).Process().Bucket("default")
		must.Do(t, l.Do(t.Context(), Step{Do: FaultSlow, Node: replicas[0].Name, Delay: delay, Loss: 0.25}))

		delayedByAge := make(map[time.Duration]int)
		for i := range puts {
			for _, age := range []time.Duration{0, time.Second} {
				began := time.Now()
				_, err := bucket.Put(t.Context(), "k", nil, henge.WriteOptions{OpID: fmt.Sprint(i, "-", age), RetryAge: age})
				if err != nil || time.Since(began) >= 2*delay {
					delayedByAge[age]++
				}
				time.Sleep(time.Second)
			}
		}
		if first, retries := delayedByAge[0], delayedByAge[time.Second]; first < puts/2 || retries > puts/5 {
			t.Errorf("the lossy links have delayed %d first attempts and %d retries, of %d each", first, retries, puts)
		}
	})
}
