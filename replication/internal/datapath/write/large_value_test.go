package write_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

// limitBandwidth limits each connection to 500 Mbit/s, which is its share of a 1 Gbit/s link used by two.
func limitBandwidth(bytes int) { time.Sleep(time.Duration(bytes) * 16 * time.Nanosecond) }

// largeValue returns a value whose transfer takes longer than BaseReplicaTimeout.
func largeValue() string { return string(make([]byte, 8<<20)) }

// A large put is forwarded once and sent to each replica once: no node times out during the transfer, and no hint is
// stored.
func TestLargeValue_SentOncePerReplica(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.RunWithEnv(t, 5, nodetest.Env{Write: limitBandwidth}, func(t *testing.T, c *nodetest.Cluster) {
		key, p, others := c.NthKey(0)
		others[0].MustPut(t, key, largeValue(), request.WriteOptions{})
		time.Sleep(5 * time.Second)
		if forwarded, sent := others[0].Counters.Forwards.Load(), p[0].Counters.Messages.Load(); forwarded != 1 || sent != 2 {
			t.Errorf("forwarded %d times and sent to %d replicas", forwarded, sent)
		}
		for _, n := range c.Nodes {
			if timeouts := n.Counters.Silent.Load(); timeouts > 0 {
				t.Errorf("%s recorded %d replica timeouts", n.Host, timeouts)
			}
			if n.StoredHint(t, key) != nil {
				t.Errorf("%s stores a hint for a healthy node", n.Host)
			}
		}
	})
}

// Concurrent large puts share the connections, so the last one takes as long as all together. No replica times out
// because of that.
func TestLargeValue_ConcurrentPuts(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.RunWithEnv(t, 5, nodetest.Env{Write: limitBandwidth}, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		var wg sync.WaitGroup
		for i := range 10 {
			wg.Go(func() {
				p[0].MustPut(t, key, largeValue()[:1<<20-i], request.WriteOptions{})
			})
		}
		wg.Wait()
		time.Sleep(5 * time.Second)
		if timeouts := p[0].Counters.Silent.Load(); timeouts > 0 {
			t.Errorf("%d replica timeouts", timeouts)
		}
		if left := p[0].LargePutBytes.Load(); left != 0 {
			t.Errorf("%d bytes are still counted as in flight", left)
		}
	})
}

// A node that is sending a large value does not count as unresponsive, so the value is transferred only once, both for
// a forwarded read and for a coordinator with a stale copy.
func TestLargeValue_ReadOnce(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.RunWithEnv(t, 5, nodetest.Env{Write: limitBandwidth}, func(t *testing.T, c *nodetest.Cluster) {
		key, p, others := c.NthKey(0)
		p[1].MustPut(t, key, largeValue(), request.WriteOptions{W: request.All})
		time.Sleep(time.Minute)
		for _, n := range []*nodetest.Node{others[0], p[0]} {
			sentCount := func() int64 { return n.Counters.Forwards.Load() + n.Counters.Messages.Load() }
			before := sentCount()
			if n == p[0] {
				nodetest.DropLocalCopy(t, n, key)
			}
			if v, err := n.Get(t.Context(), "default", key, request.ReadOptions{}); err != nil || len(v.Siblings[0].Data) != len(largeValue()) {
				t.Fatalf("at %s: %v", n.Host, err)
			}
			if nodes := sentCount() - before; nodes != 1 || n.Counters.Silent.Load() != 0 {
				t.Errorf("%s contacted %d nodes, of which %d timed out", n.Host, nodes, n.Counters.Silent.Load())
			}
		}
	})
}

// A large value is read, locally or remotely, only once memory has been reserved for it. If none becomes free in time
// the read is rejected, while small reads still succeed.
func TestLargeValue_WaitsForMemory(t *testing.T) {
	must.SkipUnlessLong(t)
	var sent atomic.Int64
	nodetest.RunWithEnv(t, 5, nodetest.Env{Write: func(bytes int) { sent.Add(int64(bytes)) }}, func(t *testing.T, c *nodetest.Cluster) {
		key, p, others := c.NthKey(0)
		p[0].MustPut(t, key, largeValue(), request.WriteOptions{W: request.All})
		small, _, _ := c.NthKey(1)
		p[0].MustPut(t, small, "small", request.WriteOptions{W: request.All})
		time.Sleep(time.Minute)

		for name, n := range map[string]*nodetest.Node{"a replica": p[0], "another node": others[0]} {
			budget := admission.NewMemoryBudget(32<<20, nil)
			get := func(key string) (int, error) {
				reservation := budget.Share()
				defer reservation.Leave()
				v, err := n.Get(admission.WithShare(t.Context(), reservation), "default", key, request.ReadOptions{})
				if err != nil {
					return 0, err
				}
				return len(v.Siblings[0].Data), nil
			}

			slow := budget.Share()
			if err := slow.Take(16 << 20); err != nil {
				t.Fatal(err)
			}

			began, before := time.Now(), sent.Load()
			_, err := get(key)
			if waited := time.Since(began); !errors.Is(err, request.ErrOverload) || waited < request.DefaultTimeout/2 || waited >= request.DefaultTimeout {
				t.Errorf("%s: after %v: %v", name, waited, err)
			}
			if bytes := sent.Load() - before; bytes > 1<<20 {
				t.Errorf("%s: %d bytes were sent for a rejected read", name, bytes)
			}

			if size, err := get(small); size != len("small") || err != nil {
				t.Errorf("%s: a small value: %v", name, err)
			}

			time.AfterFunc(100*time.Millisecond, slow.Leave)
			if size, err := get(key); size != len(largeValue()) || err != nil {
				t.Errorf("%s: after memory was freed: %d bytes, %v", name, size, err)
			}
		}
	})
}
