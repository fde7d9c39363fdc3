package write_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// In an lww bucket, a delete removes an earlier value that only the other side of a network partition has, even if
// that side has none of the key's primaries.
func TestPartition_LWWDeleteOfUnseenValue(t *testing.T) {
	for _, first := range []int{2, 3} {
		nodetest.RunWithLatency(t, 5, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			c.SplitNetwork(p[:first], p[first:])
			must.Get(p[first].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
			if receipt := must.Get(p[1].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t); !receipt.WasAbsent {
				t.Errorf("the delete reports that it found a value: %+v", receipt)
			}

			for _, n := range p[:first] {
				c.Reconnect(n, p[first:]...)
			}
			time.Sleep(30 * time.Second)
			p[0].ExpectValues(t, key)
		})
	}
}

// So does an atomic update that deletes a key for which it finds no value.
func TestPartition_UpdateDeletesUnseenValue(t *testing.T) {
	nodetest.RunWithUpdateBucket(t, 5, nodetest.LWWBucket, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		p[0].MustRunCommand(t, key, "delete")
		nodetest.Settle()
		c.SplitNetwork(p[:2], p[2:])
		must.Get(p[2].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
		p[1].MustRunCommand(t, key, "delete")

		for _, n := range p[:2] {
			c.Reconnect(n, p[2:]...)
		}
		time.Sleep(30 * time.Second)
		p[0].ExpectValues(t, key)
	})
}

// The minority side does not claim that a key is absent from a bucket that it does not know.
func TestPartition_NewLinearizableBucket(t *testing.T) {
	t.Run("auto_buckets on", func(t *testing.T) {
		testNewLinearizableBucket(t, ring.Settings{AutoBuckets: true}, request.ErrNotFound)
	})
	t.Run("auto_buckets off", func(t *testing.T) { testNewLinearizableBucket(t, ring.Settings{}, request.ErrNoBucket) })
}

func testNewLinearizableBucket(t *testing.T, settings ring.Settings, miss error) {
	nodetest.RunWithEnv(t, 5, nodetest.Env{Write: nodetest.AddLatency}, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = settings.AutoBuckets }, c.Nodes...)
		key, p := nodetest.RegisterKey, c.RegisterPrimaries()
		fallbacks := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *nodetest.Node) bool { return slices.Contains(p, n) })
		if _, err := p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: 1}); !errors.Is(err, miss) || errors.Is(err, request.ErrNoReplica) {
			t.Errorf("get before the partition: %v, want only %v", err, miss)
		}

		minority := []*nodetest.Node{p[2], fallbacks[0]}
		c.SplitNetwork(minority, []*nodetest.Node{p[0], p[1], fallbacks[1]})
		must.Get(p[0].CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		must.Get(p[0].PutRegister(t, "v", request.WriteOptions{}))(t)

		for _, n := range minority {
			_, getErr := n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{})
			_, deleteErr := n.Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{})
			_, putErr := n.PutRegister(t, "w", request.WriteOptions{IfMatch: "*"})
			_, renewErr := n.Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Hour})
			for op, err := range map[string]error{"renewal": renewErr, "get": getErr, "delete": deleteErr, "put with If-Match": putErr} {
				if !errors.Is(err, request.ErrNoReplica) {
					t.Errorf("%s at %s: %v, want ErrNoReplica", op, n.Host, err)
				}
			}
		}
	})
}

// In a bucket that sets a coordinator, a condition needs a majority even if the bucket's W is lower. Plain writes, and
// requests with a low W of their own, stay available.
func TestPartition_InheritedWDoesNotExemptCondition(t *testing.T) {
	bucket := ring.Bucket{Name: "b", Policy: ring.PolicyLWW, Coordinator: ring.CoordinatorNearest, R: 1, W: 1}
	nodetest.RunWithUpdateBucket(t, 3, bucket, func(t *testing.T, c *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
		c.SplitNetwork(p[:1], p[1:])
		time.Sleep(5 * time.Second)

		must.Get(p[1].Put(t.Context(), "b", "new", nil, request.WriteOptions{IfNoneMatch: "*"}))(t)
		if _, err := p[0].Put(t.Context(), "b", "new", nil, request.WriteOptions{IfNoneMatch: "*"}); !errors.Is(err, request.ErrQuorum) {
			t.Errorf("the same condition on the minority side: %v, want ErrQuorum", err)
		}
		must.Get(p[0].Put(t.Context(), "b", "new", nil, request.WriteOptions{IfNoneMatch: "*", W: 1}))(t)
		must.Get(p[0].Put(t.Context(), "b", "new", nil, request.WriteOptions{}))(t)
	})
}

// A take loses its votes to another coordinator, whose write is then stored only there. When the take is repeated and finds
// nothing to do, that rival must not bring the value back.
func TestPartition_UnchangedUpdateOutranksRival(t *testing.T) {
	nodetest.RunWithUpdateBucket(t, 3, nodetest.LWWBucket, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		p[0].MustRunCommand(t, key, "set old")
		nodetest.Settle()
		old := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		c.SplitNetwork(p[:1], p[1:2])

		replication := p[0].Machine.Hold(message.MethodJoin)
		result := make(chan error)
		go func() {
			_, err := p[0].RunCommand(t.Context(), key, "take")
			result <- err
		}()
		replication.Await()
		time.Sleep(5 * time.Millisecond)

		w := must.Get(p[1].Writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte("rival"), request.WriteOptions{IfMatch: old.ETag}))(t)
		rival := must.Get(p[1].Writes.NewAttempt(w))(t)
		must.Do(t, rival.Prepare(t.Context(), w))
		must.Do(t, rival.Store(t.Context(), w))
		rival.Close()
		replication.Release()
		if err := <-result; request.OutcomeOf(err) != request.Unknown {
			t.Fatalf("the first take returned %v, want an unknown outcome", err)
		}

		if got := p[0].MustRunCommand(t, key, "take"); got != "" {
			t.Fatalf("the second take returned %q, want nothing", got)
		}
		if value, err := p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("after the take, a read returned %q and %v", value.Latest(), err)
		}
	})
}

// An update that has nothing left to do, because its failed first attempt is stored on the coordinator alone, is not
// undone when that node is cut off.
func TestPartition_UnchangedUpdateIsReplicated(t *testing.T) {
	nodetest.RunWithUpdateBucket(t, 3, nodetest.LWWBucket, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		p[0].MustRunCommand(t, key, "set old")
		nodetest.Settle()
		stored := must.Get(p[0].Store.Read(t.Context(), key))(t)
		deleted := stored.Put(causal.Write{
			Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: stored.MaxStamp().Next(), Policy: causal.LWW, Generation: stored.Generation, Tombstone: true,
		})
		must.Get(p[0].Replica.JoinLocal(t.Context(), key, deleted, storage.KindJoin))(t)
		nodetest.Settle()

		p[0].MustRunCommand(t, key, "take")
		c.SplitNetwork(p[:1], p[1:])
		if got := p[1].MustRunCommand(t, key, "add new"); got != "new " {
			t.Errorf("the value is %q, although the old one was taken", got)
		}
	})
}

// A relay does not wait for the silent coordinator of a linearizable key, whether or not the write has a condition.
func TestPartition_RelayOfLinearizableWriteDoesNotWait(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		receipt := must.Get(p[2].PutRegister(t, "v", request.WriteOptions{}))(t)
		c.Disconnect(p[0], p[1:]...)
		for i := range 3 {
			started := time.Now()
			receipt = must.Get(p[1].PutRegister(t, "v", request.WriteOptions{IfMatch: receipt.ETag}))(t)
			if elapsed := time.Since(started); elapsed > 3*nodetest.BaseReplicaTimeout {
				t.Errorf("put %d took %v of virtual time", i, elapsed)
			}
		}
	})
}
