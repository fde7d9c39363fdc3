//go:build long

package gc_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// These tests reset counters on whole nodes; see storage/causal/resets.go.

// counterReset is a way to reset the counter n. want is the document if 10 has been added since the writer's read.
type counterReset struct{ op, body, want string }

var counterResets = map[string]counterReset{
	"set":    {datapath.OpMerge, `{"set":{"n":5}}`, `{"n":15}`},
	"drop":   {datapath.OpMerge, `{"drop":["n"]}`, `{"n":10}`},
	"put":    {datapath.OpPut, `{"n":5}`, `{"n":15}`},
	"delete": {datapath.OpDelete, "", `{"n":10}`},
}

var toAll = request.WriteOptions{W: request.All}

func forEachReset(t *testing.T, bucket ring.Bucket, f func(*testing.T, keyCluster, counterReset)) {
	for name, reset := range counterResets {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, bucket, func(t *testing.T, c keyCluster) { f(t, c, reset) })
		})
	}
}

// send makes a write with the given node as its coordinator.
func (c keyCluster) send(t *testing.T, n *nodetest.Node, op, body string, o request.WriteOptions) error {
	_, err := n.CoordinateOp(t.Context(), op, c.key, body, o)
	return err
}

func (c keyCluster) add(t *testing.T, n *nodetest.Node, amount int, o request.WriteOptions) {
	t.Helper()
	must.Do(t, c.send(t, n, datapath.OpMerge, fmt.Sprintf(`{"inc":{"n":%d}}`, amount), o))
}

func (c keyCluster) get(t *testing.T) request.Value {
	t.Helper()
	return must.Get(c.leader.Get(t.Context(), c.key.Bucket, c.key.Key, request.ReadOptions{R: request.All}))(t)
}

func (c keyCluster) expectEverywhere(t *testing.T, want string) {
	t.Helper()
	for _, n := range c.Nodes {
		n.ExpectValues(t, c.key, want)
	}
}

// foldNow lets GC fold the counter, and then stops it.
func (c keyCluster) foldNow(t *testing.T) {
	t.Helper()
	c.SetOneSecondGrace(t)
	time.Sleep(2 * nodetest.GCScanWait)
	if o := c.stored(t, c.leader); len(o.Siblings) != 1 || o.Siblings[0].ContentType != causal.Fold {
		t.Fatalf("the document has %d entries, want one fold", len(o.Siblings))
	}
	c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = (24 * time.Hour).Milliseconds() }, c.Nodes...)
}

// A reset with a context cancels what its client has read, and changes the ETag although the counter's entry stays.
func TestReset_KeepsLaterIncrement(t *testing.T) {
	for _, bucket := range []ring.Bucket{fieldsBucket, documentsBucket} {
		forEachReset(t, bucket, func(t *testing.T, c keyCluster, reset counterReset) {
			c.add(t, c.leader, 60, toAll)
			read := c.get(t)
			c.add(t, c.leader, 10, toAll)
			before := c.get(t).ETag

			must.Do(t, c.send(t, c.leader, reset.op, reset.body, request.WriteOptions{Context: read.Context}))
			c.expectEverywhere(t, reset.want)
			if c.get(t).ETag == before {
				t.Errorf("the ETag is still %s", before)
			}
		})
	}
}

// A reset on one side of a network partition keeps the increments of the other, even more than a counter lists.
func TestReset_DuringPartition(t *testing.T) {
	forEachReset(t, withQuorumsOfOne(fieldsBucket), func(t *testing.T, c keyCluster, reset counterReset) {
		c.add(t, c.leader, 60, toAll)
		c.isolate(c.leader)
		must.Do(t, c.send(t, c.second, reset.op, reset.body, request.WriteOptions{}))
		c.add(t, c.leader, -290, request.WriteOptions{})
		for range 300 {
			c.add(t, c.leader, 1, request.WriteOptions{})
		}

		c.heal(c.leader)
		c.get(t)
		nodetest.Settle()
		c.expectEverywhere(t, reset.want)
	})
}

// A context from before a restart and a fold cancels only the increments that it covers.
func TestReset_AfterFold(t *testing.T) {
	forEachReset(t, fieldsBucket, func(t *testing.T, c keyCluster, reset counterReset) {
		c.incrementAcrossRestarts(t, 5, 0)
		c.add(t, c.leader, 10, toAll)
		read := c.get(t)
		c.incrementAcrossRestarts(t, 1, 0)
		c.foldNow(t)

		must.Do(t, c.send(t, c.leader, reset.op, reset.body, request.WriteOptions{Context: read.Context}))
		c.expectEverywhere(t, reset.want)
	})
}

// A context from before two folds still resets what the first of them has merged. After a third, the write is rejected.
func TestReset_AfterSeveralFolds(t *testing.T) {
	for folds, want := range map[int]error{2: nil, 3: request.ErrPrecondition} {
		runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
			c.incrementAcrossRestarts(t, 6, 0)
			read := c.get(t)
			c.foldNow(t)
			for range folds - 1 {
				c.incrementAcrossRestarts(t, 5, 0)
				c.foldNow(t)
			}

			if err := c.send(t, c.leader, datapath.OpDelete, "", request.WriteOptions{Context: read.Context}); !errors.Is(err, want) {
				t.Fatalf("after %d folds, the delete returned %v, want %v", folds, err, want)
			}
			if want == nil {
				c.expectEverywhere(t, `{"n":50}`)
			} else {
				c.expectEverywhere(t, `{"n":160}`)
			}
		})
	}
}

// A reset is rejected if the counter's list does not reach back to its read, and succeeds with a new context.
func TestReset_ContextTooOld(t *testing.T) {
	forEachReset(t, fieldsBucket, func(t *testing.T, c keyCluster, reset counterReset) {
		c.add(t, c.leader, 60, toAll)
		read := c.get(t)
		for range causal.MaxListedIncrements + 1 {
			c.add(t, c.leader, 1, toAll)
		}

		err := c.send(t, c.leader, reset.op, reset.body, request.WriteOptions{Context: read.Context})
		if !errors.Is(err, request.ErrPrecondition) {
			t.Fatalf("the reset returned %v", err)
		}
		c.expectEverywhere(t, `{"n":317}`)

		read = c.get(t)
		c.add(t, c.leader, 10, toAll)
		must.Do(t, c.send(t, c.leader, reset.op, reset.body, request.WriteOptions{Context: read.Context}))
		c.expectEverywhere(t, reset.want)
	})
}

// A coordinator that lacks increments which its client has read fetches them, and rejects the reset while it cannot.
func TestReset_CoordinatorLacksIncrements(t *testing.T) {
	forEachReset(t, withQuorumsOfOne(fieldsBucket), func(t *testing.T, c keyCluster, reset counterReset) {
		c.add(t, c.leader, 50, toAll)
		c.isolate(c.leader)
		c.add(t, c.leader, 10, request.WriteOptions{})
		o := request.WriteOptions{Context: c.listContext(t, c.leader)}
		c.add(t, c.leader, 10, request.WriteOptions{})
		want := request.ErrQuorum
		if reset.op == datapath.OpPut { // it does not wait for other nodes, because most puts reset nothing
			want = request.ErrPrecondition
		}
		if err := c.send(t, c.second, reset.op, reset.body, o); !errors.Is(err, want) {
			t.Fatalf("the reset returned %v, want %v", err, want)
		}

		c.heal(c.leader)
		must.Do(t, c.send(t, c.second, reset.op, reset.body, o))
		nodetest.Settle()
		c.expectEverywhere(t, reset.want)
	})
}

// The retry of an increment that a reset has cancelled does not count again. It fails if the document cannot tell.
func TestReset_RetryOfCancelledIncrement(t *testing.T) {
	for others, want := range map[int]error{10: nil, 20: request.ErrWriteConflict} {
		runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
			first := c.leader.AttemptWithin(time.Second) // without a deadline, it would leave a replay record
			first.OpID = "retried"
			began := time.Now()
			c.add(t, c.leader, 100, first)
			for range others {
				c.add(t, c.leader, 1, toAll)
			}
			c.update(t, c.leader, `{"drop":["n"]}`, toAll)
			c.add(t, c.leader, 10, toAll)

			err := c.leader.MergeUpdate(t, c.key, `{"inc":{"n":100}}`, request.WriteOptions{OpID: first.OpID, RetryAge: time.Since(began)})
			if !errors.Is(err, want) {
				t.Errorf("after %d other increments, the retry returned %v, want %v", others, err, want)
			}
			c.expectEverywhere(t, `{"n":10}`)
		})
	}
}

// While a node is down, a document keeps a bounded number of resets, and each is exact. GC drops them once that node is back.
func TestReset_ManyWhileNodeIsDown(t *testing.T) {
	const resets = 2000
	runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
		c.add(t, c.leader, 60, toAll)
		c.isolate(c.third)
		for i := range resets {
			c.add(t, c.leader, 1+i, request.WriteOptions{})
			must.Do(t, c.send(t, c.second, datapath.OpMerge, `{"drop":["n"]}`, request.WriteOptions{}))
		}
		c.add(t, c.leader, 10, request.WriteOptions{})

		if o := c.stored(t, c.leader); len(o.Resets) != causal.MaxResets || o.EncodedLen() > 32<<10 {
			t.Errorf("the document has %d resets in %d bytes", len(o.Resets), o.EncodedLen())
		}
		c.heal(c.third)
		c.expectEverywhere(t, `{"n":10}`)

		c.SetOneSecondGrace(t)
		time.Sleep(2 * nodetest.GCScanWait)
		c.expectNoResets(t)
	})
}

// A trim drops the old resets of a document that never rests.
func TestReset_TrimmedWhileInUse(t *testing.T) {
	runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
		for range 20 {
			c.add(t, c.second, 1, toAll)
			c.update(t, c.leader, `{"drop":["n"]}`, toAll)
		}
		c.add(t, c.leader, 0, toAll)
		if resets := len(c.stored(t, c.leader).Resets); resets != 20 {
			t.Fatalf("the document has %d resets", resets)
		}

		time.Sleep(time.Second)
		calls := c.collectDuring(t, func(int) { c.add(t, c.leader, 1, request.WriteOptions{}) })
		c.expectNoResets(t)
		c.expectEverywhere(t, fmt.Sprintf(`{"n":%d}`, calls))
	})
}

func (c keyCluster) expectNoResets(t *testing.T) {
	t.Helper()
	for _, n := range c.Nodes {
		if resets := len(c.stored(t, n).Resets); resets > 0 {
			t.Errorf("%s still has %d resets", n.Host, resets)
		}
	}
}

// This documents a limit; docs/protocol-retries.md says why no bounded counter avoids it. An increment that both sides of a
// network partition have applied counts twice if the first has forgotten it before they meet.
func TestRetriedIncrement_ForgottenDuringPartition(t *testing.T) {
	for others, copies := range map[int]int{causal.MaxListedIncrements - 1: 1, causal.MaxListedIncrements: 2} {
		runWithKey(t, withQuorumsOfOne(fieldsBucket), func(t *testing.T, c keyCluster) {
			c.isolate(c.leader)
			first := c.leader.AttemptWithin(time.Second)
			first.OpID = "retried"
			c.add(t, c.leader, 1000, first)
			c.add(t, c.second, 1000, request.WriteOptions{OpID: first.OpID, RetryAge: time.Second})
			for range others {
				c.add(t, c.leader, 1, request.WriteOptions{})
			}

			c.heal(c.leader)
			c.get(t)
			nodetest.Settle()
			c.expectEverywhere(t, fmt.Sprintf(`{"n":%d}`, 1000*copies+others))
		})
	}
}
