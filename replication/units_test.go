package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const unitTestKeys = 24

func inUnitCluster(t *testing.T, size int, f func(t *testing.T, c *cluster)) {
	t.Helper()
	inCluster(t, size, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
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
	inCluster(t, 3, func(t *testing.T, c *cluster) {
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
		c.raiseLevel(t)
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

// A put replaces a version that its coordinator has missed.
func TestUnit_ReplacesMissedVersion(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		storeVersion(t, key, "missed", 77, p[1:]...)

		p[0].mustPutAll(t, unitPuts("v"))
		p[0].mustGet(t, key, "v", request.ReadOptions{R: request.All})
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

// A unit serves the keys on which R replicas agree, and no others.
func TestUnit_ReadsNeedQuorum(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		stale, p := c.createBucketAndKey(t, ring.PolicyLWW)
		keys := []string{stale.Key, "deleted", "a", "b", "missing"}
		for _, key := range keys[:4] {
			must.Get(p[0].Put(t.Context(), stale.Bucket, key, []byte(key), request.WriteOptions{W: request.All}))(t)
		}
		must.Get(p[0].Delete(t.Context(), stale.Bucket, "deleted", request.WriteOptions{W: request.All}))(t)
		for _, n := range p[:2] {
			must.Do(t, n.beginAttempt(t, "put", stale, "newer", request.WriteOptions{}).storeLocally(t))
		}

		served := func() (values string) {
			p[2].GetUnits(t.Context(), stale.Bucket, keys, func(i int, v request.Sibling) { values += fmt.Sprintf("%s=%s ", keys[i], v.Data) })
			return values
		}
		if got := served(); got != "a=a b=b " {
			t.Errorf("served %q, want a and b", got)
		}
		c.disconnect(p[2], p[:2]...)
		if got := served(); got != "" {
			t.Errorf("an isolated node served %q", got)
		}
	})
}
