package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const unitTestKeys = 24

func inUnitCluster(t *testing.T, size int, f func(t *testing.T, c *cluster)) {
	t.Helper()
	inCluster(t, size, func(t *testing.T, c *cluster) {
		time.Sleep(2 * time.Second)
		f(t, c)
	})
}

// unitPuts returns puts of the keys of cluster.nthKey.
func unitPuts(value string) []request.Item {
	puts := make([]request.Item, unitTestKeys)
	for i := range puts {
		puts[i] = request.Item{Put: fmt.Sprintf("key-%d", i), Value: []byte(value)}
	}
	return puts
}

// runBatchOnce runs a batch without retries, which would hide a unit's failures.
func (n *testNode) runBatchOnce(t *testing.T, bucket string, items []request.Item, o request.BatchOptions) []request.BatchResult {
	o.Patience = time.Nanosecond
	results := slices.Repeat([]request.BatchResult{{Err: errors.New("no result")}}, len(items))
	request.RunBatch(t.Context(), n.Coordinator, bucket, items, o, func(i int, r request.BatchResult) { results[i] = r })
	return results
}

func (n *testNode) mustPutAll(t *testing.T, puts []request.Item) {
	t.Helper()
	for i, r := range n.runBatchOnce(t, "default", puts, request.BatchOptions{}) {
		if r.Err != nil || r.Receipt.Durable < 2 {
			t.Errorf("put %d: %d durable acks, %v", i, r.Receipt.Durable, r.Err)
		}
	}
}

// checkUnitStored checks that each key's primaries store only the value, except for absent. Each of its keys must have
// a hint or, if it is up, be marked for anti-entropy.
func (c *cluster) checkUnitStored(t *testing.T, value string, absent *testNode) {
	t.Helper()
	time.Sleep(1500 * time.Millisecond)
	var forgotten int64
	for i := range unitTestKeys {
		key, primaries, _ := c.nthKey(i)
		hasHint := func(n *testNode) bool { return n.storedHint(t, key) != nil }
		for _, n := range primaries {
			if got := n.storedValues(t, key); n != absent && got != value {
				t.Errorf("%s stores %.20q for %s, want %.20q", n.host, got, key, value)
			}
			if n == absent && !slices.ContainsFunc(c.nodes, hasHint) {
				forgotten++
			}
		}
	}

	for _, n := range c.nodes {
		forgotten -= n.Counters.Dirty.Load()
	}
	if forgotten > 0 {
		t.Errorf("%d keys have no hint and are not marked for anti-entropy", forgotten)
	}
}

// From format level 5, each coordinator sends one message to each replica. Below it, each key has its own.
func TestUnit_OneMessagePerReplica(t *testing.T) {
	inClusterAt(t, formatlevel.Units-1, 3, func(t *testing.T, c *cluster) {
		check := func(value string, want int64) {
			for _, n := range c.nodes {
				want += n.Counters.Messages.Load()
			}
			c.nodes[0].mustPutAll(t, unitPuts(value))
			c.checkUnitStored(t, value, nil)
			for _, n := range c.nodes {
				want -= n.Counters.Messages.Load()
			}
			if want != 0 {
				t.Errorf("%s level: %d messages more than expected", value, -want)
			}
		}

		check("old", 2*unitTestKeys)
		c.net.Upgrade()
		check("new", 3*2)
	})
}

// A node fails as the coordinator of some keys, and as a replica of others.
func TestUnit_NodeFails(t *testing.T) {
	for name, inject := range map[string]func(c *cluster, n *testNode){
		"killed":      func(c *cluster, n *testNode) { c.net.Kill(n.host) },
		"silent":      func(c *cluster, n *testNode) { c.disconnect(n, c.nodes[:4]...) },
		"marked down": func(c *cluster, n *testNode) { c.disconnect(n, c.nodes[:4]...); c.nodes[0].markTimedOut(n) },
		"full":        func(_ *cluster, n *testNode) { n.free.Store(0); time.Sleep(5 * time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
				c.nodes[0].mustPutAll(t, unitPuts("old"))
				settle()
				inject(c, c.nodes[4])

				c.nodes[0].mustPutAll(t, unitPuts("longer"))
				c.checkUnitStored(t, "longer", c.nodes[4])
			})
		})
	}
}

func TestUnit_NeedsQuorum(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		c.disconnect(c.nodes[2], c.nodes[:2]...)
		results := c.nodes[0].runBatchOnce(t, "default", unitPuts("v"), request.BatchOptions{W: request.All})
		for i, r := range results {
			key, _, _ := c.nthKey(i)
			isStored := c.nodes[0].storedValues(t, key) != ""
			if r.Err == nil || isStored && request.OutcomeOf(r.Err) != request.Unknown {
				t.Errorf("%s without a quorum: stored %v, error %v", key, isStored, r.Err)
			}
		}
	})
}

func TestUnit_ReplicasHaveNewerLayout(t *testing.T) {
	inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
		key, p, others := c.nthKey(0)
		c.setReplicasAt(t, key, []*testNode{p[0], others[0], others[1]}, p[1], p[2], others[0], others[1])

		p[0].mustPutAll(t, unitPuts("v"))
		c.checkUnitStored(t, "v", nil)
	})
}

// A forwarded unit that arrives after its sender has failed over does not undo later writes.
func TestUnit_LateForward(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		hold := c.nodes[0].machine.Hold(message.MethodForwardUnit)
		c.nodes[0].mustPutAll(t, unitPuts("old"))
		hold.Await()
		c.nodes[1].mustPutAll(t, unitPuts("new"))

		hold.Release()
		c.checkUnitStored(t, "new", nil)
	})
}

// A coordinator that waits for its replicas keeps its writes, because its keep-alive counts for all of them.
func TestUnit_SlowCoordinator(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		hold := c.nodes[1].machine.Hold(message.MethodJoinUnit)
		var batch sync.WaitGroup
		batch.Go(func() { c.nodes[0].mustPutAll(t, unitPuts("v")) })
		hold.Await()
		time.Sleep(250 * time.Millisecond)

		for i := range unitTestKeys {
			if key, p, _ := c.nthKey(i); p[0] == c.nodes[1] && c.nodes[0].storedValues(t, key) != "" {
				t.Errorf("%s has failed over", key)
			}
		}
		hold.Release()
		batch.Wait()
		c.checkUnitStored(t, "v", nil)
	})
}

func TestUnit_Duplicate(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		puts := unitPuts("old")
		for i := range puts {
			puts[i].Write.OpID = puts[i].Put
			puts[i].Write.Attempt.Deadline = c.nodes[0].Now().Add(time.Minute).UnixMilli()
		}

		c.nodes[0].mustPutAll(t, puts)
		c.nodes[0].mustPutAll(t, unitPuts("new"))
		c.nodes[1].mustPutAll(t, puts)
		c.checkUnitStored(t, "new", nil)
	})
}

func TestUnit_MixedResults(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		puts := append(unitPuts("v"), request.Item{Put: "key-4", Value: []byte("second")})
		puts[0].Write.Context = "malformed"
		puts[1].Write.Attempt.Deadline = 1
		puts[2].Write.IfMatch = "*"
		puts[3].Write.ExpiresAt = c.nodes[0].Now().Add(-time.Minute)
		want := map[int]error{0: request.ErrBadContext, 1: request.ErrAttemptExpired, 2: request.ErrPrecondition, 3: request.ErrBadValue}

		for i, r := range c.nodes[0].runBatchOnce(t, "default", puts, request.BatchOptions{W: request.All}) {
			if stored := c.nodes[1].storedValues(t, puts[i].Put); !errors.Is(r.Err, want[i]) || (stored == "") != (r.Err != nil) {
				t.Errorf("put %d stored %q and returned %v, want %v", i, stored, r.Err, want[i])
			}
		}
		c.nodes[0].mustGet(t, "key-4", "second", request.ReadOptions{})
	})
}

// An object that does not fit into the unit's message, because of a large sibling, is sent alone.
func TestUnit_LargeSibling(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		puts := unitPuts("small")
		puts[0].Write.Context = p[0].mustMiss(t, "default", key)
		p[0].mustPut(t, key, strings.Repeat("x", 200<<10), request.WriteOptions{})

		p[0].mustPutAll(t, puts)
		settle()
		for _, n := range p {
			if !strings.Contains(n.storedValues(t, key), "small") {
				t.Errorf("%s lacks the small sibling", n.host)
			}
		}
	})
}

// getUnits returns the keys that units serve, with their values.
func (n *testNode) getUnits(t *testing.T, bucket string, keys ...string) string {
	var served []string
	n.GetUnits(t.Context(), bucket, keys, func(i int, versions []request.Sibling) {
		served = append(served, fmt.Sprintf("%s=%.10s", keys[i], request.Value{Siblings: versions}.Latest()))
	})
	return strings.Join(served, " ")
}

// From format level 5, any node serves all keys with one message to each of three peers: of five nodes, any four
// include two replicas of every key.
func TestUnit_ReadsShareMessages(t *testing.T) {
	inClusterAt(t, formatlevel.Units-1, 5, func(t *testing.T, c *cluster) {
		key, _ := c.createBucketAndKey(t, ring.PolicyLWW)
		var keys, want []string
		for _, put := range unitPuts("") {
			c.nodes[0].putEverywhere(t, storage.Key{Bucket: key.Bucket, Key: put.Put}, put.Put, 0)
			keys = append(keys, put.Put)
			want = append(want, put.Put+"="+put.Put)
		}
		if got := c.nodes[0].getUnits(t, key.Bucket, keys...); got != "" {
			t.Errorf("served %q at an old format level", got)
		}

		c.net.Upgrade()
		for _, n := range c.nodes {
			before := n.Counters.Messages.Load()
			got := n.getUnits(t, key.Bucket, keys...)
			if sent := n.Counters.Messages.Load() - before; sent > 3 || got != strings.Join(want, " ") {
				t.Errorf("%s sent %d messages, and served %q", n.host, sent, got)
			}
		}

		// Only the first unit waits for a silent peer.
		c.disconnect(c.nodes[4], c.nodes[:4]...)
		for _, n := range c.nodes[:4] {
			n.getUnits(t, key.Bucket, keys...)
			if got := n.getUnits(t, key.Bucket, keys...); got != strings.Join(want, " ") {
				t.Errorf("with a silent peer, %s served %q", n.host, got)
			}
		}
	})
}

func TestUnit_ReadsMixedKeys(t *testing.T) {
	inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
		large, p := c.createBucketAndKey(t, ring.PolicyLWW)
		p[0].putEverywhere(t, large, strings.Repeat("x", 5000), 0)
		for key, ttl := range map[string]time.Duration{"live": 0, "deleted": 0, "expired": time.Second} {
			p[0].putEverywhere(t, storage.Key{Bucket: large.Bucket, Key: key}, "v", ttl)
		}
		must.Get(p[0].Delete(t.Context(), large.Bucket, "deleted", request.WriteOptions{W: request.All}))(t)
		time.Sleep(time.Second)

		for _, n := range p {
			got := n.getUnits(t, large.Bucket, large.Key, strings.Repeat("k", 2000), "live", "deleted", "expired", "missing")
			if want := "live=v deleted= expired= missing="; got != want {
				t.Errorf("%s served %q, want %q", n.host, got, want)
			}
		}
	})
}

// Neither a replica nor another node serves a key unless two current replicas agree on it.
func TestUnit_ReadsNeedQuorum(t *testing.T) {
	// Each fault is injected into replicas 0 and 1.
	for name, inject := range map[string]func(t *testing.T, c *cluster, key storage.Key, p []*testNode, i int){
		"different versions": func(t *testing.T, _ *cluster, key storage.Key, p []*testNode, i int) {
			must.Do(t, p[i].beginAttempt(t, "put", key, "newer", request.WriteOptions{}).storeLocally(t))
		},
		"silent": func(_ *testing.T, c *cluster, _ storage.Key, p []*testNode, i int) { c.disconnect(p[i], p[2:]...) },
		"different epochs": func(t *testing.T, _ *cluster, key storage.Key, p []*testNode, i int) {
			partition := key.Position().Partition(p[i].agent.ClusterState().Partitions)
			p[i].setEpochs(t, partition, func(e *storage.Epochs) { e.Raised.Number += uint64(1 + i) })
		},
		"newer layout": func(t *testing.T, _ *cluster, key storage.Key, p []*testNode, i int) {
			next := p[i].agent.ClusterState().Clone()
			next.Version++
			serving := []ring.NodeID{p[0].self, p[1].self, p[3].self}
			next.Layout[key.Position().Partition(next.Partitions)] = ring.Entry{Changed: next.Version, Serving: serving}
			must.Do(t, p[i].agent.Adopt(t.Context(), must.Get(next.Seal())(t).Raw()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inUnitCluster(t, 5, func(t *testing.T, c *cluster) {
				key, p := c.createBucketAndKey(t, ring.PolicyLWW)
				p[0].putEverywhere(t, key, "v", 0)
				inject(t, c, key, p, 0)
				inject(t, c, key, p, 1)

				for _, n := range p[2:] {
					if got := n.getUnits(t, key.Bucket, key.Key); got != "" {
						t.Errorf("%s served %q", n.host, got)
					}
				}
			})
		})
	}
}

// The replicas agree on a key of a dropped bucket until they purge it.
func TestUnit_ReadsIgnoreDroppedBucket(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, ring.PolicyLWW)
		p[0].mustPut(t, key.Key, "old", request.WriteOptions{W: request.All})
		older := must.Get(p[0].store.Read(t.Context(), storage.Key{Bucket: "default", Key: key.Key}))(t)
		for _, n := range p {
			must.Do(t, n.store.WriteSynced(t.Context(), key, storage.KindJoin, func(tx *storage.Tx) error {
				tx.SetObject(older)
				return nil
			}))
		}

		if got := p[0].getUnits(t, key.Bucket, key.Key); got != "" {
			t.Errorf("served %q", got)
		}
	})
}

// From format level 7, only the coordinator of a new key looks it up. Older releases cannot decode a delta.
func TestDelta_SavesLookups(t *testing.T) {
	for level, lookupsPerKey := range map[int]int64{formatlevel.Deltas - 1: 3, formatlevel.Deltas: 1} {
		inClusterAt(t, level, 3, func(t *testing.T, c *cluster) {
			time.Sleep(2 * time.Second)
			countLookups := func() (sum int64) {
				for _, n := range c.nodes {
					sum += n.store.Counters.Reads.Load()
				}
				return sum
			}

			before := countLookups()
			c.nodes[0].mustPutAll(t, unitPuts("v"))
			settle()
			if got := countLookups() - before; got != lookupsPerKey*unitTestKeys {
				t.Errorf("at level %d, %d new keys took %d lookups", level, unitTestKeys, got)
			}
			c.checkUnitStored(t, "v", nil)
		})
	}
}
