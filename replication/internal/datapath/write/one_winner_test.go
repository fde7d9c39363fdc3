package write_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// readForUpdate returns the options of an update without a merge function that has read the key through n.
func readForUpdate(t *testing.T, n *nodetest.Node, key storage.Key) request.WriteOptions {
	t.Helper()
	v := must.Get(n.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
	return request.WriteOptions{Context: v.Context, IfMatch: v.ETag, OneWinner: true}
}

// isolateLoser stores an update on the first primary alone, and cuts that off. The others then accept an update to "winner".
func isolateLoser(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node, o request.WriteOptions) {
	t.Helper()
	loser := p[0].PrepareWrite(t, datapath.OpPut, key, "loser", o)
	c.SplitNetwork(p[:1], c.Except(p[0]))
	must.Do(t, loser.StoreLocally(t))
	must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("winner"), readForUpdate(t, p[1], key)))(t)
}

// runWithStock runs f on a key of the default bucket that all its primaries store.
func runWithStock(t *testing.T, size int, f func(t *testing.T, c *nodetest.Cluster, key storage.Key, p, fallbacks []*nodetest.Node)) {
	t.Helper()
	nodetest.Run(t, size, func(t *testing.T, c *nodetest.Cluster) {
		name, p, fallbacks := c.NthKey(0)
		p[0].MustPut(t, name, "stock", request.WriteOptions{W: request.All})
		f(t, c, storage.Key{Bucket: "default", Key: name}, p, fallbacks)
	})
}

func countSiblings(t *testing.T, nodes []*nodetest.Node, key storage.Key) (count int) {
	t.Helper()
	for _, n := range nodes {
		count += len(must.Get(n.Store.Read(t.Context(), key))(t).Siblings)
	}
	return count
}

// An update that is stored and then loses is never shown beside the winner, and GC removes it.
func TestOneWinner_LoserIsHiddenAndCollected(t *testing.T) {
	runWithStock(t, 3, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p, _ []*nodetest.Node) {
		isolateLoser(t, c, key, p, readForUpdate(t, p[0], key))
		c.HealAround(p[0], p[1:]...)
		for _, n := range p {
			n.ExpectValues(t, key, "winner")
		}
		nodetest.Settle()
		if got := countSiblings(t, p, key); got != 6 {
			t.Fatalf("the replicas store %d siblings, want the winner and the loser on each", got)
		}

		c.SetOneSecondGrace(t)
		for began := time.Now(); countSiblings(t, p, key) > 3; time.Sleep(time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatal("the loser was not collected")
			}
		}
		p[0].ExpectValues(t, key, "winner")
	})
}

// A put or delete that replaces the winner before the loser has arrived does not reveal that.
func TestOneWinner_LoserStaysHidden(t *testing.T) {
	t.Run("put", func(t *testing.T) {
		runWithStock(t, 3, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p, _ []*nodetest.Node) {
			isolateLoser(t, c, key, p, readForUpdate(t, p[0], key))
			p[1].MustPut(t, key.Key, "later", request.WriteOptions{})
			c.HealAround(p[0], p[1:]...)
			p[0].ExpectValues(t, key, "later")
		})
	})

	t.Run("delete", func(t *testing.T) {
		runWithStock(t, 3, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p, _ []*nodetest.Node) {
			isolateLoser(t, c, key, p, readForUpdate(t, p[0], key))
			must.Get(p[1].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
			c.HealAround(p[0], p[1:]...)
			p[0].ExpectValues(t, key)
			c.AwaitCollected(t, key)
		})
	})
}

// Only one primary has a put, as if a fallback had completed its quorum, and the loser replaces it there. The winner has never
// seen the put, so it must not hide the loser.
func TestOneWinner_LoserKeepsUnseenPut(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		name, p, _ := c.NthKey(0)
		key := storage.Key{Bucket: "default", Key: name}
		const actor = 7
		nodetest.StoreVersion(t, name, "put", actor, p[0])

		loser := p[0].PrepareWrite(t, datapath.OpPut, key, "loser", request.WriteOptions{IfMatch: causal.Dot{Actor: actor, Counter: 1}.ID()})
		c.SplitNetwork(p[:1], p[1:])
		must.Do(t, loser.StoreLocally(t))
		p[1].MustPut(t, name, "winner", request.WriteOptions{IfNoneMatch: "*"})

		c.HealAround(p[0], p[1:]...)
		v := must.Get(p[2].Get(t.Context(), key.Bucket, name, request.ReadOptions{R: request.All}))(t)
		hasLoser := slices.ContainsFunc(v.Siblings, func(s request.Sibling) bool { return string(s.Data) == "loser" })
		if len(v.Siblings) != 2 || !hasLoser {
			t.Errorf("the key has the values %+v, want the winner and the loser", v.Siblings)
		}
	})
}

// Only an update that cannot merge needs a majority of the primaries, also if a fallback forwards it.
func TestOneWinner_MinorityRejectsOnlySuchUpdates(t *testing.T) {
	runWithStock(t, 5, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p, fallbacks []*nodetest.Node) {
		c.SplitNetwork([]*nodetest.Node{p[0], fallbacks[0]}, []*nodetest.Node{p[1], p[2], fallbacks[1]})
		for _, n := range []*nodetest.Node{p[0], fallbacks[0]} {
			o := readForUpdate(t, n, key)
			_, err := n.Put(t.Context(), key.Bucket, key.Key, []byte("sold"), o)
			if !errors.Is(err, request.ErrQuorum) || request.OutcomeOf(err) != request.None {
				t.Errorf("got %v, want %v with the outcome none", err, request.ErrQuorum)
			}

			o.OneWinner = false
			n.MustPut(t, key.Key, "merged by "+n.Host, o)
		}
	})
}
