package replication

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A scan of a bucket that is dropped halfway ends with an error instead of appearing complete.
func TestScan_BucketDropped(t *testing.T) {
	for by, size := range []int{1, 3, 3} {
		inCluster(t, size, func(t *testing.T, c *cluster) {
			for i := range 100 {
				c.nodes[0].mustPut(t, fmt.Sprint("key-", i), "v", request.WriteOptions{W: request.All})
			}
			keys := 0
			var last error
			for _, err := range c.nodes[0].Scan(t.Context(), "default", request.ScanOptions{}) {
				if last = err; err != nil {
					break
				}
				if keys++; keys == 1 {
					must.Do(t, c.nodes[by].DropBucket(t.Context(), "default", 0))
					time.Sleep(time.Minute)
				}
			}
			if !errors.Is(last, request.ErrNoBucket) {
				t.Errorf("dropped by node %d: %d keys, and then %v", by, keys, last)
			}
		})
	}
}

// While a cluster grows, partitions have different numbers of replicas, and so different quorums.
func TestScan_QuorumPerPartition(t *testing.T) {
	inClusterAtEachLevel(t, 3, func(t *testing.T, c *cluster) {
		const all = 100
		for i := range all {
			c.nodes[0].mustPut(t, fmt.Sprint("key-", i), "v", request.WriteOptions{W: request.All})
		}
		next := c.nodes[0].agent.ClusterState().Clone()
		next.Version++
		for p := 1; p < next.Partitions; p++ {
			next.Layout[p].Serving, next.Layout[p].Changed = next.Layout[p].Serving[:1], next.Version
		}
		next = must.Get(next.Seal())(t)
		for _, n := range c.nodes {
			must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
		}
		keys := 0
		for _, err := range c.nodes[0].Scan(t.Context(), "default", request.ScanOptions{}) {
			if err != nil {
				t.Fatalf("after %d keys: %v", keys, err)
			}
			keys++
		}
		if keys != all {
			t.Errorf("%d keys of %d", keys, all)
		}
	})
}

// A page is truncated after a limited number of bytes, even if they all belong to other buckets.
func TestScan_PageByteLimit(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		large := strings.Repeat("x", 4<<20)
		for i := range (16<<20)/len(large) + 2 {
			storeVersion(t, fmt.Sprint("key-", i), large, 77, n)
		}
		page, err := n.replica.ScanLocal(t.Context(), message.ScanRequest{Bucket: "other", Last: ^ring.Position(0)})
		if err != nil || page.End == nil || len(page.Rows) > 0 {
			t.Errorf("%d rows, truncated at %v, %v", len(page.Rows), page.End, err)
		}
	})
}

// Reads with r=1 may miss a write, but the initial scan of a change feed, which backups use, must not.
func TestFeed_InitialScanReadsQuorum(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicySiblings, R: 1, Changes: ring.LogChanges}))(t)
		time.Sleep(time.Second)
		must.Get(c.nodes[0].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All}))(t)
		must.Get(c.nodes[1].store.Write(t.Context(), storage.Key{Bucket: "b", Key: "k"}, storage.KindRepair, func(tx *storage.Tx) error {
			tx.Purge(nil) // this node has missed the put
			return nil
		}))(t)
		for change, err := range c.nodes[1].Changes(t.Context(), "b", request.ChangeOptions{Since: request.SinceStart}) {
			must.Do(t, err)
			if change.Current {
				t.Error("the key is missing")
			}
			break
		}
	})
}

// ScanOptions.R overrides the bucket's r, so a scan of an r=1 bucket can include a key that one replica lacks.
func TestScan_ReadQuorumOverride(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicySiblings, R: 1}))(t)
		time.Sleep(time.Second)
		must.Get(c.nodes[0].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All}))(t)
		must.Get(c.nodes[1].store.Write(t.Context(), storage.Key{Bucket: "b", Key: "k"}, storage.KindRepair, func(tx *storage.Tx) error {
			tx.Purge(nil) // this replica missed the put
			return nil
		}))(t)
		count := func(o request.ScanOptions) (keys int) {
			for _, err := range c.nodes[1].Scan(t.Context(), "b", o) {
				must.Do(t, err)
				keys++
			}
			return keys
		}
		ringOrder := request.CursorAt(0)
		if got := count(request.ScanOptions{Cursor: ringOrder}); got != 0 {
			t.Errorf("r=1 in ring order listed %d keys, want only the local replica's 0", got)
		}
		for _, cursor := range []string{"", ringOrder} {
			if got := count(request.ScanOptions{Cursor: cursor, R: request.Quorum}); got != 1 {
				t.Errorf("r=quorum from cursor %q listed %d keys, want 1", cursor, got)
			}
		}
	})
}

// A scan whose consumer is slow or idle does not occupy an admission slot.
func TestScan_IdleConsumerHoldsNoSlot(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		for i := range 2 {
			key, _, _ := c.nthKey(i)
			n.mustPut(t, key, "v", request.WriteOptions{})
		}
		for i := range 200 {
			next, stop := iter.Pull2(n.Scan(t.Context(), "default", request.ScanOptions{}))
			defer stop()
			if _, err, ok := next(); err != nil || !ok {
				t.Fatalf("scan %d while the earlier ones are idle: %v", i+1, err)
			}
		}
	})
}

// A former replica still has a key's change log record, but not the key. While it cannot reach the new replicas, it must
// not conclude that the key was deleted, because that event would be later than the value's, and hide it for good.
func TestFeed_IsolatedFormerReplica(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		former := p[1]
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)

		feed := must.Get(former.Watch(key.Bucket, request.ChangeOptions{}))(t)
		must.Get(feed.Next(t.Context(), time.Second))(t)
		cursor := feed.Cursor()
		feed.Close()
		time.Sleep(time.Minute) // until the node has discarded what it shares between consumers

		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All}))(t)
		partition := key.Position().Partition(former.agent.ClusterState().Partitions)
		c.moveReplica(t, p[0], partition, former, p[3])
		c.disconnect(former, p[0], p[2], p[3])
		time.AfterFunc(20*time.Second, func() { c.reconnect(former, p[0], p[2], p[3]) })

		for change, err := range former.Changes(t.Context(), key.Bucket, request.ChangeOptions{Since: cursor}) {
			must.Do(t, err)
			if change.Key != key.Key || change.Deleted {
				t.Errorf("the first event has the key %q and deleted=%v, want the put", change.Key, change.Deleted)
			}
			break
		}
		time.Sleep(20 * time.Second)
	})
}

// A consumer on the side of a fallback sees only the sibling that was written there. Once the hint has been handed off,
// it must receive the key again, with both siblings.
func TestFeed_SiblingsMergedAfterPartition(t *testing.T) {
	inCluster(t, 5, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, ring.PolicySiblings)
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)

		feed := must.Get(p[4].Watch(key.Bucket, request.ChangeOptions{}))(t)
		defer feed.Close()
		siblings := 0
		follow := func(d time.Duration) {
			for began := time.Now(); time.Since(began) < d; {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					siblings = len(event.Value.Siblings)
				}
			}
		}

		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("a"), request.WriteOptions{W: request.All}))(t)
		follow(3 * time.Second)

		for _, fallback := range p[3:] {
			c.disconnect(fallback, p[:3]...)
		}
		follow(10 * time.Second)
		must.Get(p[4].Put(t.Context(), key.Bucket, key.Key, []byte("b"), request.WriteOptions{}))(t)
		follow(10 * time.Second)

		for _, fallback := range p[3:] {
			c.reconnect(fallback, p[:3]...)
		}
		follow(time.Minute)
		if siblings != 2 {
			t.Errorf("the last event has %d siblings, want 2", siblings)
		}
	})
}
