//go:build long

package sim_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// Gets avoid a disk that is 50 ms slower, need it again when another replica fails, and return to it when it recovers.
func TestSlowDisk_GetsAvoidIt(t *testing.T) {
	must.SkipUnlessLong(t)
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		const keys, size = 800, 4 << 10 // three times the cache
		r, slow, random := regions{Lab: l, t: t}, l.Nodes()[2], rand.NewChaCha8([32]byte{})
		value := make([]byte, size)
		must.Get(random.Read(value))(t)
		openLoop(t, keys, 5000, func(i int) error {
			_, err := r.bucket(0, "default").Put(t.Context(), strconv.Itoa(i), value, henge.WriteOptions{W: henge.All})
			return err
		})
		slow.Kill() // a restart flushes the memtable
		must.Do(t, slow.Start(t.Context()))
		time.Sleep(15 * time.Second)
		next := 0
		gets := func(count, firstNode int) latencies {
			first := next
			next += count
			return openLoop(t, count, 300, func(i int) error {
				v, err := r.bucket(firstNode+i%(3-firstNode), "default").Get(t.Context(), strconv.Itoa((first+i)*37%keys), henge.ReadOptions{})
				if err == nil && len(v.Siblings[0].Data) != size {
					err = fmt.Errorf("value has %d bytes, want %d", len(v.Siblings[0].Data), size)
				}
				return err
			})
		}
		healthy := gets(1500, 0)
		slow.SlowDiskAndReads(50 * ms)
		degraded := gets(3000, 0) // includes the time to notice the slow disk
		if t.Logf("healthy: %v; with a slow disk: %v", healthy, degraded); degraded.p99() > 2*healthy.p99() {
			t.Errorf("p99 is %v with a slow disk, want at most twice %v", degraded.p99(), healthy.p99())
		}

		l.Net.Cut("n3", "n1")
		gets(100, 2)
		l.Net.Heal()

		slow.SlowDiskAndReads(0)
		time.Sleep(10 * time.Second)
		gets(100, 2)
		bypassed := r.sumMetric("henge_bypassed_reads_total")
		if gets(100, 2); bypassed == 0 || r.sumMetric("henge_bypassed_reads_total") != bypassed {
			t.Errorf("reads still bypass a disk that has recovered, or never did (%v before)", bypassed)
		}
	})
}

// An fsync on one node takes 20 s. Once its hybrid clock has stopped, the keys that it coordinates fail over at once,
// whichever node receives the put.
func TestSlowDisk_PutsAvoidStalledCoordinator(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 4, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		time.Sleep(5 * time.Second) // until the cluster state is stable, because a stalled node cannot install another
		r, stalled := regions{Lab: l, t: t}, l.Nodes()[3]
		stalled.SlowDisk(20 * time.Second)
		defer stalled.SlowDisk(0)
		put := func(i int) error { return r.put(r.bucket(i%4, "default"), strconv.Itoa(i/4)) }
		openLoop(t, 200, 40, put)
		if took := openLoop(t, 400, 40, put); took.p99() > 50*ms {
			t.Errorf("p99 is %v, want at most 50 ms", took.p99())
		}
	})
}

// Every fsync takes longer than the hybrid clock's usual lead. Puts succeed if their timeout allows for that, and
// otherwise name the cause.
func TestSlowDisk_AllDisks(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		sim.Test(t, sim.Options{Nodes: nodes, Seed: 1}, func(t *testing.T, l *sim.Lab) {
			put := func(i int, timeout time.Duration) error {
				_, err := regions{Lab: l, t: t}.bucket(i%nodes, "default").Put(t.Context(), strconv.Itoa(i), nil, henge.WriteOptions{Timeout: timeout})
				return err
			}
			for _, n := range l.Nodes() {
				n.SlowDisk(3 * time.Second)
				defer n.SlowDisk(0)
			}
			if nodes == 1 {
				// Only the first put's own fsync reveals the slow disk.
				time.Sleep(2 * time.Second)
				if err := put(0, 100*ms); henge.OutcomeOf(err) != henge.Unknown {
					t.Errorf("first put with a short timeout: outcome %s, error %v", henge.OutcomeOf(err), err)
				}
				if err := put(0, 100*ms); henge.OutcomeOf(err) != henge.None || !strings.Contains(fmt.Sprint(err), "WAL fsync") {
					t.Errorf("put with a short timeout: outcome %s, error %v", henge.OutcomeOf(err), err)
				}
			}
			t.Log(openLoop(t, 60, 1, func(i int) error { return put(i, 30*time.Second) }))
		})
	}
}

// All disks stall together, as on a shared host. A put succeeds if the stall ends within its timeout, because the last
// coordinator waits.
func TestSlowDisk_LastCoordinatorWaits(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		r := regions{Lab: l, t: t}
		put := func(i int, timeout time.Duration) error {
			_, err := r.bucket(i%3, "default").Put(t.Context(), strconv.Itoa(i), nil, henge.WriteOptions{Timeout: timeout})
			return err
		}
		time.Sleep(5 * time.Second) // just after the start, failed requests are retried
		for _, n := range l.Nodes() {
			n.SlowDisk(8 * time.Second)
		}
		for i := range 75 { // these keep an fsync waiting on each node
			if err := put(i, 100*ms); err == nil {
				t.Fatal("a put succeeded without an fsync")
			}
		}
		for _, n := range l.Nodes() {
			n.SlowDisk(0)
		}
		t.Log(openLoop(t, 30, 300, func(i int) error { return put(i, 3*time.Second) }))
	})
}
