package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Garbage collection frees the disk space of deleted keys once every replica has the tombstones, and a node that was
// down for longer than the grace period does not resurrect them. Set HENGE_KEYS=1000000 for a large run.
func TestGC_FreesSpaceWithoutResurrection(t *testing.T) {
	must.SkipUnlessLong(t)
	keys := 3000
	if text := os.Getenv("HENGE_KEYS"); text != "" {
		var err error
		if keys, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}

	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		if _, err := c.nodes[0].SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
			s.GraceMillis = time.Minute.Milliseconds()
			return s, nil
		}); err != nil {
			t.Fatal(err)
		}

		forEachKey(t, c.nodes, keys, func(b *henge.Bucket, key string) error {
			_, err := b.Put(t.Context(), key, []byte(rand.Text()+rand.Text()+rand.Text()+rand.Text()), henge.WriteOptions{})
			return err
		})
		before := gatherMetrics(t, c.nodes[0])["henge_store_table_bytes"]

		c.close(2) // has every key, and stays down beyond the grace period
		forEachKey(t, c.nodes[:2], keys, func(b *henge.Bucket, key string) error {
			_, err := b.Delete(t.Context(), key, henge.WriteOptions{})
			return err
		})
		time.Sleep(5 * time.Minute)
		if purged := gatherMetrics(t, c.nodes[0])["henge_reaped_keys_total"]; purged != 0 {
			t.Fatalf("%v keys were purged while a member was down", purged)
		}

		c.open(2)
		c.waitReady()
		began := time.Now()
		for left := 1.0; left > 0; {
			time.Sleep(10 * time.Second)
			left = 0
			for _, n := range c.nodes {
				left += gatherMetrics(t, n)["henge_deleted_keys"] + gatherMetrics(t, n)["henge_exchange_trees_unknown"]
			}
			if time.Since(began) > 3*time.Hour {
				t.Fatalf("%+v", c.nodes[0].Status(t.Context()).Deletes)
			}
		}
		t.Logf("purged %d keys within %v of virtual time after the restart", keys, time.Since(began))

		time.Sleep(15 * time.Minute) // wait for the idle-time compaction
		for i, n := range c.nodes {
			if rewritten := gatherMetrics(t, n)["henge_reclaims_total"]; rewritten == 0 {
				t.Errorf("node %d reclaimed no tables", i+1)
			}
			now := gatherMetrics(t, n)["henge_store_table_bytes"]
			t.Logf("node %d: tables of %.0f bytes in use, %.0f with all keys", i+1, now, before)
			if keys >= 100_000 && now > before/100 { // with fewer keys, much of the data was still in memtables
				t.Errorf("tables still use over a hundredth of their previous size")
			}
		}

		for i := range min(keys, 1000) {
			for _, n := range c.nodes {
				if _, err := n.Bucket("default").Get(t.Context(), fmt.Sprintf("key-%d", i), henge.ReadOptions{R: henge.All}); !errors.Is(err, henge.ErrNotFound) {
					t.Fatalf("key-%d is back: %v", i, err)
				}
			}
		}
	})
}

// forEachKey calls do for every key, concurrently and through all the given nodes.
func forEachKey(t *testing.T, nodes []*henge.Node, keys int, do func(b *henge.Bucket, key string) error) {
	t.Helper()
	var working sync.WaitGroup
	const workers = 16
	for w := range workers {
		working.Go(func() {
			for i := w; i < keys && !t.Failed(); i += workers {
				if err := do(nodes[w%len(nodes)].Bucket("default"), fmt.Sprintf("key-%d", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	working.Wait()
}
