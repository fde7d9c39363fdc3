package write_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// These tests run schedules on whole nodes in which the hiding of a duplicate could lose an acknowledged write. The
// searches of this package cover all such schedules, but on a model of the nodes.

// schedule runs the attempts of named writes on one key. a, b and c are the key's primaries in order.
type schedule struct {
	*nodetest.Cluster
	t       *testing.T
	key     storage.Key
	a, b, c *nodetest.Node
	others  []*nodetest.Node
}

// A namedWrite has its name as its operation ID.
type namedWrite struct {
	name, op, body string
	context        request.Context
}

func putOf(value string) namedWrite { return namedWrite{name: value, op: datapath.OpPut, body: value} }

func updateOf(name, body string) namedWrite {
	return namedWrite{name: name, op: datapath.OpMerge, body: body}
}

func (w namedWrite) withContext(context request.Context) namedWrite {
	w.context = context
	return w
}

// attemptKind is what an attempt knows of the earlier ones.
type attemptKind int

const (
	asFirst    attemptKind = iota
	asFailover             // a forwarding node has sent it to another coordinator before
	asRetry                // its client has sent it before, so it reads first
)

func inSchedule(t *testing.T, size int, policy string, f func(s *schedule)) {
	nodetest.RunWithLatency(t, size, policy, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		f(&schedule{Cluster: c, t: t, key: key, a: p[0], b: p[1], c: p[2], others: p[3:]})
	})
}

// try runs an attempt with n as its coordinator.
func (s *schedule) try(n *nodetest.Node, w namedWrite, kind attemptKind) error {
	o := request.WriteOptions{OpID: w.name, Context: w.context, Attempt: n.AttemptWithin(5 * time.Second).Attempt}
	if kind == asRetry {
		o.RetryAge = time.Millisecond
	}
	op, err := n.Writes.Begin(s.t.Context(), nil, w.op, s.key, []byte(w.body), o)
	if err != nil {
		return err
	}
	if kind == asFailover {
		op.Outcome.MarkUnanswered()
	}

	ctx, cancel := n.Lifecycle.WithTimeout(s.t.Context(), op.Params.Timeout)
	defer cancel()
	_, err = n.Writes.Retry(ctx, op, n.Writes.Coordinate)
	return err
}

// run requires the attempts to be acknowledged, one after another.
func (s *schedule) run(n *nodetest.Node, kind attemptKind, writes ...namedWrite) {
	s.t.Helper()
	for _, w := range writes {
		must.Do(s.t, s.try(n, w, kind))
	}
}

// strandOnA cuts a off after it has stored the attempts, and before it has replicated them.
func (s *schedule) strandOnA(kind attemptKind, writes ...namedWrite) {
	hold := s.a.Machine.Hold(message.MethodJoin)
	var attempts sync.WaitGroup
	for _, w := range writes {
		attempts.Go(func() {
			if err := s.try(s.a, w, kind); request.OutcomeOf(err) != request.Unknown {
				s.t.Errorf("the stranded attempt of %s returned %v, want an unknown outcome", w.name, err)
			}
		})
		hold.Await()
		time.Sleep(10 * time.Millisecond)
	}

	s.cutOffA()
	hold.Release()
	attempts.Wait()
}

// cutOffA leaves b and c with the majority.
func (s *schedule) cutOffA() {
	s.Reconnect(s.b, s.c)
	s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b, s.c})
}

// splitWithFallbacks gives a a quorum on one side of a network partition, and b and c on the other.
func (s *schedule) splitWithFallbacks() {
	s.SplitNetwork([]*nodetest.Node{s.a, s.others[0]}, []*nodetest.Node{s.b, s.c, s.others[1]})
}

// forgetWrites puts as many values through a as the key remembers.
func (s *schedule) forgetWrites() {
	for i := range 8 {
		s.run(s.a, asFirst, putOf(fmt.Sprint(i)))
	}
}

func (s *schedule) readContext(n *nodetest.Node) request.Context {
	return must.Get(n.Get(s.t.Context(), s.key.Bucket, s.key.Key, request.ReadOptions{}))(s.t).Context
}

// oldContext returns the context of a slow client. Its put leaves a sibling, without which a read would hide nothing.
func (s *schedule) oldContext() request.Context {
	s.run(s.a, asFirst, putOf("old"))
	time.Sleep(2 * time.Second)
	return s.readContext(s.a)
}

// healAndRead ends all faults, and returns the sorted values that the replicas have together.
func (s *schedule) healAndRead() (values []string) {
	for i, n := range s.Nodes {
		s.Reconnect(n, s.Nodes[:i]...)
	}
	time.Sleep(3 * time.Second)

	v, err := s.c.Get(s.t.Context(), s.key.Bucket, s.key.Key, request.ReadOptions{R: request.All, Strict: request.On})
	if err != nil && !errors.Is(err, request.ErrNotFound) {
		s.t.Fatal(err)
	}
	for _, sibling := range v.Siblings {
		values = append(values, string(sibling.Data))
	}
	slices.Sort(values)
	return values
}

func (s *schedule) healAndExpect(want ...string) {
	s.t.Helper()
	if got := s.healAndRead(); !slices.Equal(got, want) {
		s.t.Errorf("the key has the values %q, want %q", got, want)
	}
}

// y replaces x on one side of a network partition. On the other, the retry of x replaces the later z, and so must stay.
func TestLostWrite_RetryAcrossPartition(t *testing.T) {
	inSchedule(t, 5, ring.PolicySiblings, func(s *schedule) {
		s.splitWithFallbacks()
		s.run(s.a, asFirst, putOf("x"), putOf("y"))
		s.run(s.b, asFirst, putOf("z"))
		s.run(s.b, asRetry, putOf("x"))
		s.healAndExpect("x", "y")
	})
}

// A context brings b the dot of x without its operation ID, so the failover of x replaces the write with that context.
func TestLostWrite_FailoverAfterPutWithContext(t *testing.T) {
	inSchedule(t, 3, ring.PolicySiblings, func(s *schedule) {
		old := s.oldContext()
		s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b})
		s.run(s.a, asFirst, putOf("x"), putOf("y"))
		current := s.readContext(s.a)

		s.cutOffA()
		s.run(s.b, asFirst, putOf("z").withContext(current))
		s.run(s.b, asFailover, putOf("x"))
		s.run(s.b, asFirst, putOf("other").withContext(old))
		s.healAndExpect("other", "x")
	})
}

// The failover of x replaces z before z has learned of y. The follow-up of z then removes y with a copy that has no value.
func TestLostWrite_FailoverBeforeFollowUp(t *testing.T) {
	inSchedule(t, 3, ring.PolicySiblings, func(s *schedule) {
		old := s.oldContext()
		s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b})
		s.run(s.a, asFirst, putOf("x"), putOf("y"))
		s.cutOffA()

		hold := s.b.Machine.Hold(message.MethodJoin)
		results := make(chan error, 2)
		go func() { results <- s.try(s.b, putOf("z"), asFirst) }()
		hold.Await()
		go func() { results <- s.try(s.b, putOf("x"), asFailover) }()
		time.Sleep(10 * time.Millisecond)
		hold.Release()
		must.Do(s.t, errors.Join(<-results, <-results))

		s.run(s.b, asFirst, putOf("other").withContext(old))
		s.healAndExpect("other", "x")
	})
}

// A retry replaces eight later puts on a node that is then cut off. The next retry finds the first version on a stale node,
// whose merge evicts its record. The pin must have the date of that version, or it would hide the first retry.
func TestLostWrite_PinOfEvictedRecord(t *testing.T) {
	inSchedule(t, 3, ring.PolicySiblings, func(s *schedule) {
		old := s.oldContext()
		s.run(s.a, asFirst, putOf("x"))
		time.Sleep(time.Second)
		s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b})
		s.forgetWrites()

		s.strandOnA(asRetry, putOf("x"))
		s.run(s.b, asRetry, putOf("x"))
		s.run(s.b, asFirst, putOf("other").withContext(old))
		s.healAndExpect("other", "x")
	})
}

// A clock that is behind dates the failover of x before its first version, which the key has forgotten. The failover replaces
// eight later puts, and a context of the first version must not hide it.
func TestLostWrite_FailoverWithSlowClock(t *testing.T) {
	inSchedule(t, 3, ring.PolicySiblings, func(s *schedule) {
		s.b.SetClockOffset(-time.Second)
		s.oldContext()
		s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b})
		s.run(s.a, asFirst, putOf("x"))
		first := s.readContext(s.a)
		s.forgetWrites()

		s.cutOffA()
		s.run(s.b, asFailover, putOf("x"))
		s.run(s.b, asFirst, putOf("other").withContext(first))
		s.healAndExpect("other", "x")
	})
}

// Two writes to a document fail over in the opposite order, so that each replaces the other on one node.
func TestLostWrite_DocumentWritesCross(t *testing.T) {
	for name, tc := range map[string]struct {
		x, y namedWrite
		want string
	}{
		"field":   {updateOf("x", `{"set":{"qty":2}}`), updateOf("y", `{"set":{"qty":3}}`), `{"qty":2}`},
		"element": {updateOf("x", `{"add":{"s":["m"]}}`), updateOf("y", `{"add":{"s":["m"]}}`), `{"s":["m"]}`},
		"puts":    {putOf(`{"f":1}`), putOf(`{"g":1}`), `{"f":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			inSchedule(t, 3, ring.PolicyMerge, func(s *schedule) {
				s.strandOnA(asFirst, tc.x, tc.y)
				s.run(s.b, asFailover, tc.y, tc.x)
				s.healAndExpect(tc.want)
			})
		})
	}
}

// Two coordinators each put a document, and repeat it over the other's. Without any retry, they must not leave it empty.
func TestLostWrite_DocumentRepeatsCross(t *testing.T) {
	inSchedule(t, 3, ring.PolicyMerge, func(s *schedule) {
		s.SplitNetwork([]*nodetest.Node{s.c}, []*nodetest.Node{s.a, s.b})

		// Each put reads before the other is stored, and both are replicated at once.
		holds := []*testcluster.Hold{s.a.Machine.Hold(message.MethodJoin), s.b.Machine.Hold(message.MethodJoin)}
		results := make(chan error, 2)
		go func() { results <- s.try(s.a, putOf(`{"f":1}`), asFirst) }()
		go func() { results <- s.try(s.b, putOf(`{"g":1}`), asFirst) }()
		for _, hold := range holds {
			hold.Await()
		}
		for _, hold := range holds {
			go hold.Release()
		}
		must.Do(s.t, errors.Join(<-results, <-results))

		if repeats := s.a.Writes.Counters.Overwrites.Load() * s.b.Writes.Counters.Overwrites.Load(); repeats == 0 {
			s.t.Error("one of the puts has not missed the other")
		}
		if got := s.healAndRead(); len(got) == 0 {
			s.t.Error("the key is absent")
		}
	})
}

// An element is added and removed on one side of a network partition. On the other, the retry of that addition replaces a
// later one, and so must stay.
func TestLostWrite_DocumentRetryAcrossPartition(t *testing.T) {
	inSchedule(t, 5, ring.PolicyMerge, func(s *schedule) {
		add := updateOf("x", `{"add":{"s":["apple"]}}`)
		s.splitWithFallbacks()
		s.run(s.a, asFirst, add, updateOf("y", `{"remove":{"s":["apple"]}}`))
		s.run(s.b, asFirst, updateOf("z", add.body))
		s.run(s.b, asRetry, add)
		s.healAndExpect(`{"s":["apple"]}`)
	})
}

// A put follows all other writes, and leaves a field unchanged that a duplicate on an unreachable node has removed.
func TestLostWrite_PutKeepsUnchangedField(t *testing.T) {
	for name, tc := range map[string]struct{ write, put string }{
		"field":   {`{"set":{"qty":2}}`, `{"owner":"p","qty":2}`},
		"element": {`{"add":{"s":["m"]}}`, `{"owner":"p","s":["m"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			inSchedule(t, 3, ring.PolicyMerge, func(s *schedule) {
				x, y := updateOf("x", tc.write), putOf(`{"owner":"y"}`)
				s.strandOnA(asFirst, x, y)
				s.run(s.b, asFailover, y, x)
				time.Sleep(3 * time.Second)

				s.run(s.b, asFirst, putOf(tc.put))
				s.healAndExpect(tc.put)
			})
		})
	}
}

// The first attempt of a removal runs after its retry, and removes an entry that is newer than the pin. A later put must
// not rely on that entry, even if the removal's first version is older than the horizon of its pin. Here the put also knows
// that a primary is down; TestMutation_PutKeepsEntryNewerThanPin shows that the pin alone suffices.
func TestLostWrite_PutKeepsEntryNewerThanPin(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		write, removal, put string
		pause               time.Duration
	}{
		"field":   {`{"set":{"qty":2}}`, `{"drop":["qty"]}`, `{"owner":"p","qty":2}`, 0},
		"element": {`{"add":{"s":["m"]}}`, `{"remove":{"s":["m"]}}`, `{"owner":"p","s":["m"]}`, 0},
		"old pin": {`{"set":{"qty":2}}`, `{"drop":["qty"]}`, `{"owner":"p","qty":2}`, causal.PinHorizon + time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			inSchedule(t, 3, ring.PolicyMerge, func(s *schedule) {
				// Only b stores the retry.
				y := updateOf("y", tc.removal)
				hold := s.b.Machine.Hold(message.MethodJoin)
				result := make(chan error)
				go func() { result <- s.try(s.b, y, asFailover) }()
				hold.Await()
				s.SplitNetwork([]*nodetest.Node{s.b}, []*nodetest.Node{s.a, s.c})
				hold.Release()
				if err := <-result; request.OutcomeOf(err) != request.Unknown {
					s.t.Fatalf("the retry of the removal returned %v, want an unknown outcome", err)
				}

				time.Sleep(tc.pause)
				s.run(s.a, asFirst, updateOf("x", tc.write))
				s.strandOnA(asFirst, y)
				s.run(s.b, asFailover, y)
				s.run(s.b, asFirst, putOf(tc.put))
				s.healAndExpect(tc.put)
			})
		})
	}
}

// The first coordinator dates a field in the future, and is cut off with the write that replaces it. The failover of that
// write has the same millisecond, and the removal of its entry must drop the duplicate all the same.
func TestMerge_FailoverAfterFutureTimestamp(t *testing.T) {
	for name, removal := range map[string]namedWrite{"drop": updateOf("y", `{"drop":["f"]}`), "delete": {name: "y", op: datapath.OpDelete}} {
		t.Run(name, func(t *testing.T) {
			inSchedule(t, 3, ring.PolicyMerge, func(s *schedule) {
				s.a.SetClockOffset(10 * time.Second)
				time.Sleep(3 * time.Second)
				s.run(s.a, asFirst, updateOf("old", `{"set":{"f":"old"}}`))

				x := updateOf("x", `{"set":{"f":"x"}}`)
				s.strandOnA(asFirst, x)
				s.run(s.b, asFailover, x)
				s.run(s.b, asFirst, removal)
				s.healAndExpect()
			})
		})
	}
}

// A batch is resent after its key has had eight other writes. One coordinator has forgotten the first item and applies it
// again, and a stale one remembers the second. The batch must not succeed with the first item's value.
func TestLostWrite_ResentBatchEndsWithFirstItem(t *testing.T) {
	inSchedule(t, 3, ring.PolicySiblings, func(s *schedule) {
		runBatch := func(retryAge time.Duration, afterItem func()) (errs []error) {
			var items []request.Item
			for _, value := range []string{"x", "y"} {
				o := request.WriteOptions{OpID: value, RetryAge: retryAge, Attempt: s.c.AttemptWithin(5 * time.Second).Attempt}
				items = append(items, request.Item{Put: s.key.Key, Value: []byte(value), Write: o})
			}
			request.RunBatch(s.t.Context(), s.c.Coordinator, s.key.Bucket, items, request.BatchOptions{}, func(_ int, r request.BatchResult) {
				errs = append(errs, r.Err)
				afterItem()
			})
			return errs
		}

		must.Do(s.t, errors.Join(runBatch(0, func() {})...))
		time.Sleep(time.Second)
		s.SplitNetwork([]*nodetest.Node{s.a}, []*nodetest.Node{s.b})
		s.forgetWrites()

		errs := runBatch(time.Second, s.cutOffA)
		if errs[0] != nil || !errors.Is(errs[1], request.ErrWriteConflict) || request.OutcomeOf(errs[1]) != request.Unknown {
			s.t.Errorf("the items returned %v, want a success and a write conflict with an unknown outcome", errs)
		}
		s.healAndExpect("x")
	})
}

// A batch of more writes than its key remembers is resent after its first run has stored any number of them. Without other
// faults, every item succeeds, and the last one stays.
func TestLostWrite_LongBatchIsResent(t *testing.T) {
	const length = 20
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW, ring.PolicyMerge} {
		inSchedule(t, 3, policy, func(s *schedule) {
			for _, stored := range []int{0, 1, 9, length} {
				s.key.Key = fmt.Sprint("k", stored)
				var items []request.Item
				for i := range length {
					items = append(items, request.Item{Put: s.key.Key, Value: fmt.Appendf(nil, `{"n":%d}`, i), Write: s.c.AttemptWithin(5 * time.Second)})
				}
				must.Do(s.t, errors.Join(runBatch(s.t, s.c, s.key.Bucket, items[:stored])...))

				for i := range items {
					items[i].Write.RetryAge = time.Millisecond
				}
				for i, err := range runBatch(s.t, s.c, s.key.Bucket, items) {
					if err != nil {
						s.t.Errorf("%s, after %d items: item %d returned %v", policy, stored, i, err)
					}
				}
				s.healAndExpect(string(items[length-1].Value))
			}
		})
	}
}

// Each side of a network partition drops one of a document's two fields. The replicas must accept the empty result.
func TestMerge_LastFieldsAreDroppedConcurrently(t *testing.T) {
	inSchedule(t, 5, ring.PolicyMerge, func(s *schedule) {
		s.run(s.a, asFirst, putOf(`{"f":1,"g":1}`))
		time.Sleep(time.Second)
		s.splitWithFallbacks()
		s.run(s.a, asFirst, updateOf("x", `{"drop":["f"]}`))
		s.run(s.b, asFirst, updateOf("y", `{"drop":["g"]}`))
		s.healAndExpect()

		for _, n := range []*nodetest.Node{s.a, s.b, s.c} {
			if stored := must.Get(n.Store.Read(t.Context(), s.key))(t); len(stored.Live(0)) > 0 {
				t.Errorf("%s still stores a field", n.Host)
			}
		}
	})
}
