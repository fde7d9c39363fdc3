package replication

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/message"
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

// startPuts starts a put of each of unitTestKeys keys that n coordinates. adjust may change the i-th put's context and
// options.
func (c *cluster) startPuts(t *testing.T, n *testNode, value string, adjust func(i int, ctx *context.Context, o *request.WriteOptions)) *queuedPuts {
	p := &queuedPuts{receipts: make([]request.Receipt, unitTestKeys), errs: make([]error, unitTestKeys)}
	for i := 0; len(p.keys) < unitTestKeys; i++ {
		if key, primaries, _ := c.nthKey(i); primaries[0] == n {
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
func inBusyCluster(t *testing.T, f func(t *testing.T, c *cluster, n *testNode)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		n := c.nodes[0]
		c.startPuts(t, n, "old", nil).running.Wait()
		settle()
		f(t, c, n)
	})
}

// Concurrent puts share commits and messages, and keep their own options, receipts and errors.
func TestUnitQueue_SharesWork(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *cluster, n *testNode) {
		const expired, disconnected = 10, 11
		messages := n.Counters.Messages.Load()
		commits := c.nodes[1].store.Counters.Commits.Load()
		p := c.startPuts(t, n, "v", func(i int, ctx *context.Context, o *request.WriteOptions) {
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
		settle()

		messages = n.Counters.Messages.Load() - messages
		commits = c.nodes[1].store.Counters.Commits.Load() - commits
		if messages > unitTestKeys || commits > unitTestKeys/2 {
			t.Errorf("%d puts took %d messages, and %d commits on a replica", unitTestKeys, messages, commits)
		}

		for i, key := range p.keys {
			got := c.nodes[2].storedValues(t, key)
			if i == expired || i == disconnected {
				if p.errs[i] == nil || got != "old" {
					t.Errorf("put %d stored %q and returned %v, want a rejection", i, got, p.errs[i])
				}
				continue
			}

			if r := p.receipts[i]; p.errs[i] != nil || r.Need != 2+i%2 || r.Durable < r.Need || got != "v" {
				t.Fatalf("put %d stored %q, with %d of %d acks: %v", i, got, r.Durable, r.Need, p.errs[i])
			}
			object := must.Get(c.nodes[2].store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
			if ttl := time.UnixMilli(object.FinalExpiry()).Sub(n.Now()).Round(time.Hour); ttl != time.Duration(i+1)*time.Hour {
				t.Errorf("put %d has a TTL of %v", i, ttl)
			}
		}
	})
}

// A caller leaves a unit at once, and the others complete without sending anything again, however late the acks are.
func TestUnitQueue_CallerGivesUp(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *cluster, n *testNode) {
		hold := n.machine.Hold(message.MethodJoinUnit)
		canceled, cancel := context.WithCancel(t.Context())
		defer cancel()
		p := c.startPuts(t, n, "v", func(i int, ctx *context.Context, _ *request.WriteOptions) {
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
		if resent := n.Counters.Messages.Load() - messages; gaveUp < unitTestKeys/4 || resent != 0 {
			t.Errorf("%d puts gave up, and %d messages were sent again", gaveUp, resent)
		}
	})
}

// Callers do not wait for the replica timeout to give up.
func TestUnitQueue_CancelIsPrompt(t *testing.T) {
	inBusyCluster(t, func(t *testing.T, c *cluster, n *testNode) {
		hold := n.machine.Hold(message.MethodJoinUnit)
		defer hold.Release()
		canceled, cancel := context.WithCancel(t.Context())
		p := c.startPuts(t, n, "v", func(_ int, ctx *context.Context, _ *request.WriteOptions) { *ctx = canceled })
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
	inBusyCluster(t, func(t *testing.T, c *cluster, _ *testNode) {
		key, p, _ := c.nthKey(0)
		hold := p[0].machine.Hold(message.MethodJoinUnit)
		defer hold.Release()
		p[0].mustPut(t, key, "lone", request.WriteOptions{})

		messages := p[0].Counters.Messages.Load()
		var puts sync.WaitGroup
		for i := range 64 {
			puts.Go(func() { p[0].mustPut(t, key, fmt.Sprint(i), request.WriteOptions{}) })
		}
		puts.Wait()
		if messages = p[0].Counters.Messages.Load() - messages; messages > 32 {
			t.Errorf("64 puts of one key took %d messages", messages)
		}
	})
}
