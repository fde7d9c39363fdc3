package read_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// Read repair merges: a replica keeps versions that the others lack.
func TestReadRepair_MergesVersions(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		nodetest.StoreVersion(t, key, "a", 1, p[0])
		nodetest.StoreVersion(t, key, "b", 2, p[1], p[2])
		p[2].MustGet(t, key, "a+b", request.ReadOptions{R: request.All})
		nodetest.Settle()
		for _, n := range p {
			if got := n.StoredValues(t, key); got != "a+b" {
				t.Errorf("%s stores %q", n.Host, got)
			}
		}
		if repairs := p[2].Counters.Repairs.Load(); repairs != 3 {
			t.Errorf("%d copies were repaired, want all three", repairs)
		}
	})
}

// A caller that modifies the returned value does not affect what read repair writes.
func TestReadRepair_UnaffectedByCaller(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[1].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		nodetest.DropLocalCopy(t, p[0], key)
		stored := make(chan error, 1)
		go func() { // holds the key lock, which delays the repair
			_, err := p[0].Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindPut, func(*storage.Tx) error {
				time.Sleep(100 * time.Millisecond)
				return nil
			})
			stored <- err
		}()
		synctest.Wait()
		v := p[0].MustGet(t, key, "v", request.ReadOptions{R: request.All})
		v.Siblings[0].Data[0] = 'x'
		if err := <-stored; err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := p[0].StoredValues(t, key); got != "v" {
			t.Errorf("the replica was repaired to %q", got)
		}
	})
}
