package write_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// queuedPuts is single puts that reach their coordinator at the same time.
type queuedPuts struct {
	keys     []string
	receipts []request.Receipt
	errs     []error
	running  sync.WaitGroup
}

// startPuts starts a put of each of UnitKeys keys that n coordinates. adjust may change the i-th put's context and
// options.
func startPuts(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, value string, adjust func(i int, ctx *context.Context, o *request.WriteOptions)) *queuedPuts {
	p := &queuedPuts{receipts: make([]request.Receipt, nodetest.UnitKeys), errs: make([]error, nodetest.UnitKeys)}
	for i := 0; len(p.keys) < nodetest.UnitKeys; i++ {
		if key, primaries, _ := c.NthKey(i); primaries[0] == n {
			p.keys = append(p.keys, key)
		}
	}

	for i, key := range p.keys {
		ctx := t.Context()
		var o request.WriteOptions
		if adjust != nil {
			adjust(i, &ctx, &o)
		}
		p.running.Go(func() { p.receipts[i], p.errs[i] = n.Put(ctx, "default", key, []byte(value), o) })
	}
	return p
}

// inBusyCluster runs f on one processor, so that puts which start together are runnable while a unit is open.
func inBusyCluster(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	nodetest.RunWithUnits(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		startPuts(t, c, n, "old", nil).running.Wait()
		nodetest.Settle()
		f(t, c, n)
	})
}

// Concurrent puts share commits and messages, and keep their own options, receipts and errors.
func TestUnitQueue_SharesWork(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		const expired, disconnected = 10, 11
		messages := n.Counters.Messages.Load()
		commits := c.Nodes[1].Store.Counters.Commits.Load()
		p := startPuts(t, c, n, "v", func(i int, ctx *context.Context, o *request.WriteOptions) {
			o.TTL = time.Duration(i+1) * time.Hour
			if i%2 == 1 {
				o.W = request.All
			}
			if i == expired {
				o.TTL = 0
				o.ExpiresAt = n.Now().Add(-time.Minute)
			}
			*ctx = request.WithConnection(*ctx, func() bool { return i == disconnected })
		})
		p.running.Wait()
		nodetest.Settle()

		messages = n.Counters.Messages.Load() - messages
		commits = c.Nodes[1].Store.Counters.Commits.Load() - commits
		if messages > nodetest.UnitKeys || commits > nodetest.UnitKeys/2 {
			t.Errorf("%d puts took %d messages, and %d commits on a replica", nodetest.UnitKeys, messages, commits)
		}

		for i, key := range p.keys {
			got := c.Nodes[2].StoredValues(t, key)
			if i == expired || i == disconnected {
				if p.errs[i] == nil || got != "old" {
					t.Errorf("put %d stored %q and returned %v, want a rejection", i, got, p.errs[i])
				}
				continue
			}

			if r := p.receipts[i]; p.errs[i] != nil || r.Need != 2+i%2 || r.Durable < r.Need || got != "v" {
				t.Fatalf("put %d stored %q, with %d of %d acks: %v", i, got, r.Durable, r.Need, p.errs[i])
			}
			object := must.Get(c.Nodes[2].Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
			if ttl := time.UnixMilli(object.FinalExpiry()).Sub(n.Now()).Round(time.Hour); ttl != time.Duration(i+1)*time.Hour {
				t.Errorf("put %d has a TTL of %v", i, ttl)
			}
		}
	})
}

// A caller leaves a unit at once, and the others complete without sending anything again, however late the acks are.
func TestUnitQueue_CallerGivesUp(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		hold := n.Machine.Hold(message.MethodJoinUnit)
		canceled, cancel := context.WithCancel(t.Context())
		defer cancel()
		p := startPuts(t, c, n, "v", func(i int, ctx *context.Context, _ *request.WriteOptions) {
			if i%2 == 0 {
				*ctx = canceled
			}
		})
		hold.Await()
		time.Sleep(10 * time.Millisecond)
		messages := n.Counters.Messages.Load()

		cancel()
		time.Sleep(250 * time.Millisecond) // beyond the replica timeout
		hold.Release()
		p.running.Wait()

		gaveUp := 0
		for i, err := range p.errs {
			if i%2 == 0 && errors.Is(err, context.Canceled) && request.OutcomeOf(err) == request.Unknown {
				gaveUp++
			} else if err != nil {
				t.Errorf("put %d: %v", i, err)
			}
		}
		if resent := n.Counters.Messages.Load() - messages; gaveUp < nodetest.UnitKeys/4 || resent != 0 {
			t.Errorf("%d puts gave up, and %d messages were sent again", gaveUp, resent)
		}
	})
}

// Callers do not wait for the replica timeout to give up.
func TestUnitQueue_CancelIsPrompt(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		hold := n.Machine.Hold(message.MethodJoinUnit)
		defer hold.Release()
		canceled, cancel := context.WithCancel(t.Context())
		p := startPuts(t, c, n, "v", func(_ int, ctx *context.Context, _ *request.WriteOptions) { *ctx = canceled })
		hold.Await()

		canceledAt := time.Now()
		cancel()
		p.running.Wait()
		if waited := time.Since(canceledAt); waited > 0 {
			t.Errorf("the puts returned %v after they were canceled", waited)
		}
	})
}

// A lone put, and the puts of a hot key, need no unit.
func TestUnitQueue_SkippedByOneKey(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *nodetest.Cluster, _ *nodetest.Node) {
		key, p, _ := c.NthKey(0)
		hold := p[0].Machine.Hold(message.MethodJoinUnit)
		defer hold.Release()
		p[0].MustPut(t, key, "lone", request.WriteOptions{})

		messages := p[0].Counters.Messages.Load()
		var puts sync.WaitGroup
		for i := range 64 {
			puts.Go(func() { p[0].MustPut(t, key, fmt.Sprint(i), request.WriteOptions{}) })
		}
		puts.Wait()
		if messages = p[0].Counters.Messages.Load() - messages; messages > 32 {
			t.Errorf("64 puts of one key took %d messages", messages)
		}
	})
}
