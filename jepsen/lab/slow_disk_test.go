package lab_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// Gets avoid a disk that is 50 ms slower, need it again when another replica fails, and return to it when it recovers.
func TestSlowDisk_GetsAvoidIt(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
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
