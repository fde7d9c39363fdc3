//go:build long

package gc_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// storeEverywhere joins an object into all replicas.
func (c keyCluster) storeEverywhere(t *testing.T, o *causal.Object) {
	t.Helper()
	for _, n := range c.Nodes {
		must.Get(n.Replica.JoinLocal(t.Context(), c.key, o, storage.KindJoin))(t)
	}
}

// addRetiredActors makes the key look as if it had been overwritten across that many restarts.
func (c keyCluster) addRetiredActors(t *testing.T, count int) {
	t.Helper()
	dots := make([]causal.Dot, count)
	for i := range dots {
		dots[i] = causal.Dot{Actor: causal.Actor(i + 1), Counter: 1}
	}

	grown := *c.stored(t, c.leader)
	grown.Context = grown.Context.Join(causal.NewContext(0, dots...))
	c.storeEverywhere(t, &grown)
}

// retryAbortedRound makes the leader repeat an aborted round without its usual pause. A round is aborted if a write brings
// its epoch to a replica before the leader's request does. A trim that has failed its comparison is not due again so soon.
func (c keyCluster) retryAbortedRound() { c.leader.Work.GC.Kick() }

// collectDuring calls write without a pause, from before a GC round until well after it, and returns the number of calls.
func (c keyCluster) collectDuring(t *testing.T, write func(call int)) (calls int) {
	t.Helper()
	writeFor := func(d time.Duration) {
		for end := time.Now().Add(d); time.Now().Before(end); calls++ {
			write(calls)
		}
	}

	writeFor(50 * time.Millisecond)
	go c.SetOneSecondGrace(t)
	for range 3 {
		writeFor(100 * time.Millisecond)
		c.retryAbortedRound()
	}
	writeFor(100 * time.Millisecond)
	nodetest.Settle()
	return calls
}

func (c keyCluster) expectAtMost(t *testing.T, actors, siblings int) {
	t.Helper()
	for _, n := range c.Nodes {
		if o := c.stored(t, n); len(o.Context.Dots()) > actors || len(o.Siblings) > siblings {
			t.Errorf("%s has %d actors and %d siblings, want at most %d and %d", n.Host, len(o.Context.Dots()), len(o.Siblings), actors, siblings)
		}
	}
}

// A key that is read and swapped during its whole round loses its obsolete actors, and no swap fails.
func TestTrim_KeyUnderConditionalWrites(t *testing.T) {
	for name, bucket := range map[string]ring.Bucket{"siblings": siblingsBucket, "lww": lwwBucket, "linearizable": registerBucket} {
		t.Run(name, func(t *testing.T) {
			runWithKey(t, bucket, func(t *testing.T, c keyCluster) {
				must.Get(c.leader.Put(t.Context(), "b", "k", []byte("0"), request.WriteOptions{W: request.All}))(t)
				c.addRetiredActors(t, 40)

				calls := c.collectDuring(t, func(call int) {
					v := must.Get(c.second.Get(t.Context(), "b", "k", request.ReadOptions{}))(t)
					swap := request.WriteOptions{IfMatch: v.ETag}
					if !bucket.Linearizable {
						swap.Context = v.Context
					}
					must.Get(c.second.Put(t.Context(), "b", "k", []byte(strconv.Itoa(call+1)), swap))(t)
				})
				c.expectAtMost(t, 1, 1)
				c.third.ExpectValues(t, c.key, strconv.Itoa(calls))
				if c.leader.Work.GC.Report().Trimmed == 0 {
					t.Error("no trim was counted")
				}
			})
		})
	}
}

// A client that has read a key before its trim does not restore the obsolete actors by writing with that context.
func TestTrim_EarlierContextRestoresNothing(t *testing.T) {
	runWithKey(t, siblingsBucket, func(t *testing.T, c keyCluster) {
		options := request.WriteOptions{W: request.All, TTL: time.Hour}
		must.Get(c.leader.Put(t.Context(), "b", "k", []byte("old"), options))(t)
		c.addRetiredActors(t, 40)
		options.Context = must.Get(c.second.Get(t.Context(), "b", "k", request.ReadOptions{}))(t).Context

		c.SetOneSecondGrace(t)
		time.Sleep(time.Second)
		c.expectAtMost(t, 1, 1)

		must.Get(c.second.Put(t.Context(), "b", "k", []byte("new"), options))(t)
		c.expectAtMost(t, 1, 1)
	})
}

// A counter that never rests has its retired entries folded, with or without a TTL, and keeps its total.
func TestTrim_BusyCounter(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Hour} {
		t.Run(ttl.String(), func(t *testing.T) {
			runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
				c.incrementAcrossRestarts(t, 6, ttl)
				calls := c.collectDuring(t, func(int) { c.update(t, c.second, `{"inc":{"n":1}}`, request.WriteOptions{TTL: ttl}) })

				c.expectAtMost(t, 8, 2)
				c.third.ExpectValues(t, c.key, fmt.Sprintf(`{"n":%d}`, 60+calls))
				if r := c.leader.Work.GC.Report(); r.TrimFolds != 1 {
					t.Errorf("%d folds were counted, want 1; the report is %+v", r.TrimFolds, r)
				}
			})
		})
	}
}

// A counter is folded by its first complete round although the busiest of its coordinators keeps evicting the others' operations.
func TestTrim_CounterWithSeveralCoordinators(t *testing.T) {
	bucket := withQuorumsOfOne(fieldsBucket)
	bucket.Coordinator = ring.CoordinatorNearest
	runWithKey(t, bucket, func(t *testing.T, c keyCluster) {
		c.incrementAcrossRestarts(t, 6, 0)
		writers := append(slices.Repeat([]*nodetest.Node{c.leader}, 18), c.second, c.third)
		calls := c.collectDuring(t, func(call int) {
			c.update(t, writers[call%len(writers)], `{"inc":{"n":1}}`, request.WriteOptions{})
			time.Sleep(250 * time.Microsecond)
		})

		c.third.ExpectValues(t, c.key, fmt.Sprintf(`{"n":%d}`, 60+calls))
		if r := c.leader.Work.GC.Report(); r.TrimFolds != 1 {
			t.Errorf("%d folds were counted, want 1; the report is %+v", r.TrimFolds, r)
		}
	})
}

// A key that all replicas keep overwriting loses its obsolete actors, although the quieter ones have no version or recent
// operation most of the time. That takes a second round, because the leader learns their actors in the first.
func TestTrim_OverwrittenThroughSeveralCoordinators(t *testing.T) {
	for name, bucket := range map[string]ring.Bucket{"lww": lwwBucket, "merge": fieldsBucket} {
		t.Run(name, func(t *testing.T) {
			bucket = withQuorumsOfOne(bucket)
			bucket.Coordinator = ring.CoordinatorNearest
			runWithKey(t, bucket, func(t *testing.T, c keyCluster) {
				writers := append(slices.Repeat([]*nodetest.Node{c.leader}, 18), c.second, c.third)
				put := func(call int) {
					must.Get(writers[call%len(writers)].Put(t.Context(), "b", "k", fmt.Appendf(nil, `{"n":%d}`, call), request.WriteOptions{}))(t)
					time.Sleep(500 * time.Microsecond)
				}
				put(0)
				c.addRetiredActors(t, 40)

				// A change of the grace period starts a scan.
				for _, grace := range []int64{1000, 1001} {
					var call int
					for range 5 * len(writers) {
						put(call)
						call++
					}
					go c.UpdateSettings(t, func(s *ring.Settings) { s.GraceMillis = grace }, c.Nodes...)
					for range 15 * len(writers) {
						put(call)
						call++
						if call%(6*len(writers)) == 0 {
							c.retryAbortedRound()
						}
					}
				}
				c.expectAtMost(t, 3, 3)
			})
		})
	}
}

// A key with a TTL, such as a lock, recovers by itself from a context that is too long to be accepted.
func TestTrim_OverlongContext(t *testing.T) {
	runWithKey(t, lwwBucket, func(t *testing.T, c keyCluster) {
		rewrite := func() error {
			v := must.Get(c.second.Get(t.Context(), "b", "k", request.ReadOptions{}))(t)
			_, err := c.second.Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{Context: v.Context, TTL: time.Hour})
			return err
		}

		must.Get(c.leader.Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All, TTL: time.Hour}))(t)
		c.addRetiredActors(t, 5500)
		if rewrite() == nil {
			t.Fatal("the context is not too long")
		}

		c.SetOneSecondGrace(t)
		time.Sleep(nodetest.GCScanWait)
		must.Do(t, rewrite())
		c.expectAtMost(t, 1, 1)
	})
}

// A counter whose lists of increments exceed the size limit of a document still accepts increments, and sheds its actors.
func TestTrim_FullCounter(t *testing.T) {
	must.SkipUnlessLong(t)
	runWithKey(t, fieldsBucket, func(t *testing.T, c keyCluster) {
		const actors, incrementsPerActor = 470, 256
		generation := must.Get(c.leader.Bucket("b"))(t).Generation
		var full *causal.Object
		for actor := range actors {
			full = causal.Join(full, counterOf(t, generation, causal.Actor(actor+1), incrementsPerActor))
		}
		c.storeEverywhere(t, full)
		if size := full.EncodedLen(); size <= document.MaxBytes {
			t.Fatalf("the counter has only %d bytes", size)
		}
		c.update(t, c.leader, `{"inc":{"n":1}}`, request.WriteOptions{})

		c.SetOneSecondGrace(t)
		time.Sleep(4 * nodetest.GCScanWait)
		c.update(t, c.leader, `{"inc":{"n":1}}`, request.WriteOptions{W: request.All})
		c.expectAtMost(t, 10, 2)
		c.third.ExpectValues(t, c.key, fmt.Sprintf(`{"n":%d}`, actors*incrementsPerActor+2))
	})
}

// counterOf returns a document in which one actor has incremented n the given number of times.
func counterOf(t *testing.T, generation uint64, actor causal.Actor, increments int) (o *causal.Object) {
	t.Helper()
	update := &document.Update{Inc: map[string]json.RawMessage{"n": json.RawMessage("1")}}
	for i := range increments {
		dot := causal.Dot{Actor: actor, Counter: uint64(i + 1)}
		w := &document.Writer{
			Op:   causal.NewOpID("", dot.ID(), "", nil),
			Mint: func() (causal.Dot, causal.Stamp, error) { return dot, causal.Stamp(dot.Counter), nil },
		}
		version := causal.Write{Op: w.Op, Policy: causal.Merge, Generation: generation}
		o = must.Get(document.Edit(o, version, w, func(d *document.Document) error { return d.Apply(update, w) }))(t)
	}
	return o
}
