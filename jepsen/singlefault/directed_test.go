//go:build long

package singlefault

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

const directedKeys = 60

var directedBuckets = []string{"siblings", "linearizable"}

// inDirectedLab runs f on three nodes, each of which stores the first directedKeys keys of directedBuckets. They are too
// large for what the memtables leave of a tiny cache.
func inDirectedLab(t *testing.T, f func(t *testing.T, l *sim.Lab)) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		time.Sleep(5 * time.Second) // until the format level has risen
		value := fmt.Appendf(nil, `{"padding":%q}`, strings.Repeat("x", 6<<10))
		for _, name := range directedBuckets {
			settings := henge.BucketSettings{Linearizable: name == "linearizable"}
			bucket := must.Get(l.Nodes()[0].Process().OpenBucket(t.Context(), name, settings))(t)
			for i := range directedKeys {
				must.Get(bucket.Put(t.Context(), fmt.Sprint(i), value, henge.WriteOptions{}))(t)
			}
		}

		time.Sleep(time.Second) // until the third replicas have the keys
		f(t, l)
	})
}

// countStepsAside returns how often the running processes have stepped aside.
func countStepsAside(t *testing.T, l *sim.Lab) (count float64) {
	for _, n := range l.Nodes() {
		for _, family := range must.Get(n.Process().Metrics().Gather())(t) {
			if family.GetName() == "henge_stepped_aside_total" {
				count += family.GetMetric()[0].GetCounter().GetValue()
			}
		}
	}
	return count
}

// A node that cannot reach its peers rejects forwarded requests at once, so that they fail over without a timeout.
func TestOneWayCut_ForwardedRequestsFailOver(t *testing.T) {
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		l.Net.Cut("n3", rpcAddress("n1"))
		l.Net.Cut("n3", rpcAddress("n2"))

		bucket := l.Node("n1").Process().Bucket("linearizable")
		slowestUpdate := func() (slowest time.Duration) {
			for i := range directedKeys / 4 {
				began := time.Now()
				must.Do(t, increment(t.Context(), bucket, fmt.Sprint(i)))
				slowest = max(slowest, time.Since(began))
			}
			return slowest
		}

		if slowest := slowestUpdate(); slowest < 100*time.Millisecond {
			t.Errorf("no update has noticed the cut; the slowest took %v", slowest)
		}
		time.Sleep(2 * time.Second)
		if slowest := slowestUpdate(); slowest > 50*time.Millisecond {
			t.Errorf("the slowest update took %v, want well below the replica timeout", slowest)
		}
	})
}

// A client's write with a long timeout holds its key on a node that cannot reach its peers. A write that another node has
// forwarded fails over instead of waiting for that key.
func TestOneWayCut_ForwardedWriteWaitsForKey(t *testing.T) {
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		faulty := l.Node("n3").Process()
		key := "0"
		for i := 1; must.Get(faulty.Explain(t.Context(), "linearizable", key))(t).Preference[0].Name != "n3"; i++ {
			key = fmt.Sprint(i)
		}
		l.Net.Cut("n3", rpcAddress("n1"))
		l.Net.Cut("n3", rpcAddress("n2"))

		options := henge.WriteOptions{Timeout: 30 * time.Second}
		var holder sync.WaitGroup
		defer holder.Wait()
		holder.Go(func() {
			if _, err := faulty.Bucket("linearizable").Put(t.Context(), key, nil, options); err == nil {
				t.Error("a put has succeeded without a majority")
			}
		})
		time.Sleep(time.Millisecond)

		began := time.Now()
		must.Get(l.Node("n1").Process().Bucket("linearizable").Put(t.Context(), key, nil, options))(t)
		if took := time.Since(began); took > time.Second {
			t.Errorf("the forwarded put took %v", took)
		}
	})
}

// A node whose reads stall steps aside until they recover. The calls of the program that embeds it succeed, including
// those that are blocked on the disk by then.
func TestSlowReads_EmbeddedNodeStepsAside(t *testing.T) {
	const stall = 10 * time.Second
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		faulty := l.Node("n3")
		disk := restartWithReadDelay(t, faulty, tinyCacheBytes, 0)
		time.Sleep(steadyDelay)
		disk.setDelay(stall)

		// Start a call for each key. Half of them come after the node has stepped aside.
		var callers sync.WaitGroup
		for n := range 2 * directedKeys {
			key, name := fmt.Sprint(n/2), directedBuckets[n%2]
			bucket := faulty.Process().Bucket(name)
			callers.Go(func() {
				time.Sleep(time.Duration(n/directedKeys) * 2 * time.Second)
				began := time.Now()
				var err error
				switch n / 2 % 3 {
				case 0:
					_, err = bucket.Get(t.Context(), key, henge.ReadOptions{})
				case 1:
					_, err = kv.Put(t.Context(), bucket, key, nil, henge.WriteOptions{})
				case 2:
					results := bucket.Batch(t.Context(), []henge.Item{{Put: key}, {Put: key + "a"}}, henge.BatchOptions{})
					err = errors.Join(results[0].Err, results[1].Err)
				}
				if err != nil || time.Since(began) > promisedLatency {
					t.Errorf("call %d in the bucket %s returned %v after %v", n, name, err, time.Since(began))
				}
			})
		}
		callers.Wait()

		hasAlarm := func() bool {
			isSlowDisk := func(alarm string) bool { return strings.HasPrefix(alarm, "slow disk:") }
			return slices.ContainsFunc(faulty.Process().Status(t.Context()).Alarms, isSlowDisk)
		}
		if count := countStepsAside(t, l); count != 1 || !hasAlarm() {
			t.Errorf("nodes have stepped aside %v times, want once; the alarm is raised: %t", count, hasAlarm())
		}

		disk.setDelay(0)
		time.Sleep(stall + steadyDelay)
		if hasAlarm() {
			t.Error("the node has not resumed coordinating")
		}
	})
}

// readAndWrite makes 20 calls per second through each node, for the given time. They may fail.
func readAndWrite(t *testing.T, l *sim.Lab, d time.Duration) {
	var callers sync.WaitGroup
	defer callers.Wait()

	const interval = time.Second / 60
	for n := range int(d / interval) {
		bucket := l.Nodes()[n%3].Process().Bucket(directedBuckets[n/3%2])
		callers.Go(func() {
			if n%5 == 0 {
				_, _ = bucket.Put(t.Context(), fmt.Sprint("new", n), nil, henge.WriteOptions{})
			} else {
				_, _ = bucket.Get(t.Context(), fmt.Sprint(n%(directedKeys-1)), henge.ReadOptions{})
			}
		})
		time.Sleep(interval)
	}
}

// In a rolling restart, each node in turn reads its disk while the others serve from memory. None steps aside for that,
// although such reads count once its caches have had the time to fill.
func TestSlowReads_ColdCache(t *testing.T) {
	must.SkipUnlessLong(t)
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		var disk *readDelayDisk
		for _, n := range l.Nodes() {
			disk = restartWithReadDelay(t, n, tinyCacheBytes, 60*time.Millisecond)
			before := disk.delayed.Load()
			readAndWrite(t, l, 3*time.Second)
			if reads := disk.delayed.Load() - before; reads < 20 {
				t.Errorf("%s has read its disk only %d times", n.Name(), reads)
			}
			if count := countStepsAside(t, l); count > 0 {
				t.Errorf("nodes have stepped aside %v times after the restart of %s", count, n.Name())
			}

			// The cache is warm, and the node forgets how slow its reads were.
			disk.setDelay(0)
			time.Sleep(35 * time.Second)
		}

		// One such read would be tolerable, but a lookup makes several.
		time.Sleep(warmUpPeriod)
		disk.setDelay(20 * time.Millisecond)
		readAndWrite(t, l, 3*time.Second)
		if count := countStepsAside(t, l); count != 1 {
			t.Errorf("nodes have stepped aside %v times for reads that are slow after the warm-up, want once", count)
		}
	})
}

// If all nodes have more data than memory, and their reads are equally slow, none steps aside.
func TestSlowReads_AllNodes(t *testing.T) {
	must.SkipUnlessLong(t)
	inDirectedLab(t, func(t *testing.T, l *sim.Lab) {
		var disks []*readDelayDisk
		for _, n := range l.Nodes() {
			disks = append(disks, restartWithReadDelay(t, n, tinyCacheBytes, 0))
		}
		time.Sleep(warmUpPeriod)

		for _, delay := range []time.Duration{20 * time.Millisecond, 40 * time.Millisecond, 150 * time.Millisecond, 600 * time.Millisecond} {
			for _, disk := range disks {
				disk.setDelay(delay)
			}
			readAndWrite(t, l, 3*time.Second)
			if count := countStepsAside(t, l); count > 0 {
				t.Fatalf("nodes have stepped aside %v times with reads of %v", count, delay)
			}
		}

		for i, disk := range disks {
			if reads := disk.delayed.Load(); reads < 20 {
				t.Errorf("node %d has read its disk only %d times", i+1, reads)
			}
			disk.setDelay(0)
		}

		// The last node to recover is briefly the only slow one.
		readAndWrite(t, l, steadyDelay)
		if count := countStepsAside(t, l); count > 1 {
			t.Errorf("nodes have stepped aside %v times while their disks recovered", count)
		}
	})
}
