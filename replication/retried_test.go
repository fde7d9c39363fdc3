package replication

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

const retriedValue, laterValue = `{"x":1}`, `{"later":1}`

var (
	firstAttempt = request.WriteOptions{OpID: "x"}
	retryAttempt = request.WriteOptions{OpID: "x", RetryAge: time.Millisecond}
)

// inEachBucket runs f in a cluster of three nodes for every kind of bucket.
func inEachBucket(t *testing.T, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	inUpdateCluster(t, 3, f)
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyMerge} {
		t.Run(policy, func(t *testing.T) { inSlowCluster(t, 3, policy, f) })
	}
}

func (n *testNode) putRetried(t *testing.T, key storage.Key, o request.WriteOptions) error {
	_, err := n.Put(t.Context(), key.Bucket, key.Key, []byte(retriedValue), o)
	return err
}

// overwrite replaces the value the given number of times, and leaves laterValue.
func (n *testNode) overwrite(t *testing.T, key storage.Key, times int) {
	t.Helper()
	for i := range times {
		must.Get(n.Put(t.Context(), key.Bucket, key.Key, fmt.Appendf(nil, `{"later":%d}`, times-i), request.WriteOptions{}))(t)
	}
}

func (n *testNode) countPins(t *testing.T, key storage.Key) int {
	t.Helper()
	object, _, err := n.replica.ReadLocal(t.Context(), key, true)
	must.Do(t, err)
	return object.CountPins()
}

func (n *testNode) attemptWithin(window time.Duration) request.WriteOptions {
	return request.WriteOptions{OpID: "x", Attempt: request.Attempt{Deadline: n.Now().Add(window).UnixMilli()}}
}

// A first attempt without a deadline arrives when the key has forgotten all but its retry's pin.
func TestRetried_PinStopsLateAttempt(t *testing.T) {
	inEachBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		must.Do(t, p[1].putRetried(t, key, retryAttempt))
		time.Sleep(causal.HistoryWindow + time.Second)
		p[0].overwrite(t, key, 10)

		must.Do(t, p[0].putRetried(t, key, firstAttempt))
		p[2].expectValues(t, key, laterValue)
		if pins := p[0].countPins(t, key); pins != 1 {
			t.Errorf("the key has %d pins, want only that of the retry", pins)
		}
	})
}

// A key has forgotten a put, whose retry replaces the later values. A client that has read the first attempt then writes
// with that context, which must not remove the retry, because the client has seen none of those values.
func TestRetried_ForgottenPutSurvivesOldContext(t *testing.T) {
	for name, isStale := range map[string]bool{"current coordinator": false, "stale coordinator": true} {
		t.Run(name, func(t *testing.T) {
			inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
				if isStale {
					c.disconnect(p[1], p[0], p[2])
				}
				must.Do(t, p[0].putRetried(t, key, p[0].attemptWithin(time.Second)))
				old := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t).Context
				p[0].overwrite(t, key, 8)
				c.reconnect(p[1], p[2])

				// A write that fails over does not read first, so a stale coordinator needs a follow-up.
				w := must.Get(p[1].writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(retriedValue), p[1].attemptWithin(time.Second)))(t)
				w.Outcome.MarkUnanswered()
				must.Get(p[1].writes.Retry(t.Context(), w, p[1].writes.Coordinate))(t)
				if got := p[1].writes.Counters.Overwrites.Load() > 0; got != isStale {
					t.Fatalf("the retry had a follow-up: %v, want %v", got, isStale)
				}

				must.Get(p[1].coordinateOp(t.Context(), datapath.OpPut, key, "z", request.WriteOptions{Context: old}))(t)
				p[2].expectValues(t, key, retriedValue, "z")
			})
		})
	}
}

// Concurrent puts evict the records of two writes, which are then retried. A put that has read both must replace them.
func TestRetried_SiblingIsNotAppliedAgain(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		put := func(value string, o request.WriteOptions) {
			o.OpID = value
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), o))(t)
		}
		readContext := func() request.Context {
			return must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t).Context
		}

		put("old", request.WriteOptions{})
		old := readContext()
		first := p[0].attemptWithin(time.Second) // without a deadline, it would leave a replay record
		first.Context = old
		put("x", first)
		put("y", first)
		both := readContext()
		for i := range 8 {
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("concurrent"), request.WriteOptions{Context: old, OpID: fmt.Sprint(i)}))(t)
		}

		put("x", request.WriteOptions{Context: old, RetryAge: time.Second})
		put("y", request.WriteOptions{Context: old, RetryAge: time.Second})
		if stored := must.Get(p[0].store.Read(t.Context(), key))(t); len(stored.Siblings) != 10 || stored.CountPins() != 2 {
			t.Errorf("after the retries, the key has %d siblings and %d pins, want 10 and 2", len(stored.Siblings), stored.CountPins())
		}
		put("z", request.WriteOptions{Context: both})
		p[2].expectValues(t, key, "concurrent", "z")
	})
}

// A retry's final rejection outlasts the register's history.
func TestRetried_PinKeepsRejection(t *testing.T) {
	inUpdateCluster(t, 3, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		if !p[0].isLinearizable(key) {
			return
		}
		key.Key = "new"
		for _, o := range []request.WriteOptions{retryAttempt, firstAttempt} {
			o.IfMatch = "*"
			if err := p[0].putRetried(t, key, o); !request.IsFinal(err) {
				t.Errorf("the attempt with the age %v returned %v, want a final rejection", o.RetryAge, err)
			}
			time.Sleep(causal.HistoryWindow + time.Second)
			p[0].overwrite(t, key, 1)
		}
	})
}

// A pin does not record the votes, so it must not turn a conditional write into a winner.
func TestRetried_PinProvesNoWin(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		o := retryAttempt
		o.IfNoneMatch = "*"
		must.Do(t, p[0].putRetried(t, key, o))
		p[0].overwrite(t, key, 10)
		if err := p[0].putRetried(t, key, o); !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("the second retry returned %v, want a write conflict", err)
		}
	})
}

// The coordinator stores a forwarded put alone and is cut off. Its copy stays replaced after any number of writes.
func TestRetried_HiddenCopyAfterFailover(t *testing.T) {
	for policy, overwrites := range map[string]int{ring.PolicySiblings: 10, ring.PolicyMerge: 140} {
		inSlowCluster(t, 3, policy, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			hold := p[0].machine.Hold(message.MethodJoin)
			result := make(chan error)
			go func() { result <- p[2].putRetried(t, key, request.WriteOptions{}) }()
			hold.Await()
			c.splitNetwork(p[:1], p[1:])
			must.Do(t, <-result)
			p[1].overwrite(t, key, overwrites)

			hold.Release()
			c.healAround(p[0], p[1:]...)
			p[2].expectValues(t, key, laterValue)
		})
	}
}

// A delete that finds nothing after a failover must still record itself. Its first copy may yet arrive, and is within
// its deadline on a coordinator whose time is behind.
func TestRetried_FailoverPinsEmptyDelete(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		key.Key = p[0].anotherKeyOf(t, key)
		c.disconnect(p[0], p[1:]...)
		must.Get(p[2].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)

		if stored := must.Get(p[2].store.Read(t.Context(), key))(t); stored == nil || stored.CountPins() != 1 {
			t.Errorf("the key has the object %+v, want a tombstone with a pin", stored)
		}
	})
}

// The first coordinator succeeds after the failover, and the attempt expires before another has pinned it. The client
// must resend it, because the second coordinator may have a copy.
func TestRetried_ExpiredFailoverIsNoSuccess(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		replication := p[0].machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[3].putRetried(t, key, p[3].attemptWithin(health.MinTimeout*3/2)) }()
		replication.Await()
		c.disconnect(p[0], p[3])
		failover := p[3].machine.Hold(message.MethodForward)
		defer failover.Release()
		failover.Await()
		c.reconnect(p[0], p[3])
		replication.Release()

		if err := <-result; !errors.Is(err, request.ErrAttemptExpired) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("the put returned %v, want an expiry with an unknown outcome", err)
		}
	})
}

// The first coordinator succeeds after the failover. The put must still wait for the second, which pins it.
func TestRetried_FailoverAwaitsLatestAttempt(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		replication := p[0].machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[2].putRetried(t, key, request.WriteOptions{}) }()
		replication.Await()
		failover := p[2].machine.Hold(message.MethodForward)
		failover.Await()
		replication.Release()

		must.Do(t, <-result)
		if p[2].countPins(t, key) == 0 {
			t.Error("the put was acknowledged without a pin")
		}
		failover.Release()
	})
}

// The first coordinator succeeds after the failover, and the second is alive but cannot replicate. The put returns to the
// first for its pin, and fails if that cannot replicate either.
func TestRetried_LateSuccessIsPinned(t *testing.T) {
	for _, canPin := range []bool{true, false} {
		inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			replication := p[0].machine.Hold(message.MethodJoin)
			result := make(chan error, 1)
			go func() { result <- p[3].putRetried(t, key, request.WriteOptions{Strict: request.On}) }()
			replication.Await()

			// Neither of the other replicas can complete the put as its coordinator.
			secondReplication := p[1].machine.Hold(message.MethodJoin)
			defer secondReplication.Release()
			defer p[2].machine.Hold(message.MethodJoin).Release()
			c.disconnect(p[0], p[3])
			secondReplication.Await()

			c.reconnect(p[0], p[3])
			replication.Release()
			if !canPin {
				defer p[0].machine.Hold(message.MethodJoin).Release()
			}

			released := time.Now()
			err := <-result
			if waited := time.Since(released); canPin && waited > request.DefaultTimeout/3 {
				t.Errorf("the put waited %v for its second coordinator, although the first had succeeded", waited)
			}
			if canPin && (err != nil || p[0].countPins(t, key) == 0) {
				t.Errorf("the put returned %v, and its first coordinator has %d pins", err, p[0].countPins(t, key))
			}
			if !canPin && request.OutcomeOf(err) != request.Unknown {
				t.Errorf("the put returned %v without a replicated pin, want the outcome unknown", err)
			}
		})
	}
}

// As above, but the first coordinator can be reached only through a relay, which must also relay the next attempt.
func TestRetried_LateSuccessThroughRelay(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.splitNetwork(p[:1], p[3:])
		replication := p[0].machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[3].putRetried(t, key, request.WriteOptions{Strict: request.On}) }()
		replication.Await()

		// Neither of the other replicas can complete the put as its coordinator.
		relay, other := p[1], p[2]
		if relay.Counters.Relays.Load() == 0 {
			relay, other = other, relay
		}
		defer relay.machine.Hold(message.MethodJoin).Release()
		secondReplication := other.machine.Hold(message.MethodJoin)
		defer secondReplication.Release()
		c.disconnect(relay, p[3])
		secondReplication.Await()

		c.reconnect(relay, p[3])
		replication.Release()
		must.Do(t, <-result)
		if relays, pins := relay.Counters.Relays.Load(), p[0].countPins(t, key); relays != 2 || pins == 0 {
			t.Errorf("%d attempts were relayed and the first coordinator has %d pins, want 2 attempts and a pin", relays, pins)
		}
	})
}

// The first coordinator succeeds while the last candidate has the put too. That copy can still be applied for a long
// time, so the acknowledgement follows its response.
func TestRetried_ResponseEndsLastCopy(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.isolateAndMarkDown(p[3], p[1])
		opts := request.WriteOptions{OpID: "x", RetryAge: time.Millisecond, Strict: request.On, Timeout: time.Minute}
		replication := p[0].machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[3].putRetried(t, key, opts) }()
		replication.Await()

		c.disconnect(p[0], p[3])
		failover := p[3].machine.Hold(message.MethodForward)
		failover.Await()
		c.reconnect(p[0], p[3])
		replication.Release()

		must.Do(t, resultAfterRelease(t, result, failover))
	})
}

// After a failover, every message takes longer than the failover budget to reach the last candidate. The put succeeds
// with one more message, because its timeout allows for that.
func TestRetried_SlowLastCandidateGetsWholeTimeout(t *testing.T) {
	inSlowCluster(t, 4, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		n := p[3]
		w := must.Get(n.writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(retriedValue), request.WriteOptions{Timeout: time.Minute}))(t)
		p[0].stop()
		time.Sleep(time.Second) // until its connections have closed

		hold := n.machine.Hold(message.MethodForward)
		f := n.newWriteForward(t.Context(), w, []ring.NodeID{p[0].self, p[1].self}, candidate{})
		result := make(chan error, 1)
		go func() { result <- f.run().Err }()
		for range 2 {
			time.Sleep(2 * request.DefaultTimeout)
			hold.Release()
			hold = n.machine.Hold(message.MethodForward)
		}
		hold.Release()

		if err := <-result; err != nil || len(f.Calls) != 3 {
			t.Errorf("the put returned %v after %d calls, want a success after 3", err, len(f.Calls))
		}
	})
}

// A conditional write has failed over early, and has its result. The client receives that once the silent coordinator
// has responded, which is before its copy would expire.
func TestRetried_ResponseEndsEarlyFailover(t *testing.T) {
	for _, want := range []error{nil, request.ErrWriteConflict} {
		inSlowCluster(t, 5, ring.PolicySiblings, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			if want != nil {
				p[0].overwrite(t, key, 1)
			}
			c.isolateAndMarkDown(p[3], p[4])
			opts := request.WriteOptions{IfNoneMatch: "*", Strict: request.Off, Timeout: time.Minute}
			first := p[3].machine.Hold(message.MethodForward)
			result := make(chan error, 1)
			go func() { result <- p[3].putRetried(t, key, opts) }()
			first.Await()
			first.PassLaterCalls()

			// The first coordinator is unreachable for long enough to be marked down.
			c.disconnect(p[0], p[1:]...)
			time.Sleep(600 * time.Millisecond)
			c.reconnect(p[0], p[1:]...)
			if len(result) > 0 {
				t.Fatalf("the put returned %v while a copy could still be applied", <-result)
			}

			// That copy expires after three quarters of the failover budget, which is 150 ms from now.
			released := time.Now()
			first.Release()
			if err := <-result; !errors.Is(err, want) || time.Since(released) > 100*time.Millisecond {
				t.Errorf("the put returned %v, %v after its last copy was delivered; want %v", err, time.Since(released), want)
			}
		})
	}
}

// resultAfterRelease checks that a write waits for the copy that is held, but no longer than for its response.
func resultAfterRelease(t *testing.T, result <-chan error, forward *testcluster.Hold) error {
	t.Helper()
	const remaining = request.DefaultTimeout / 10 // of the failover budget, after which the copy expires
	time.Sleep(request.DefaultTimeout - remaining)
	if len(result) > 0 {
		t.Fatalf("the put returned %v while a copy could still be applied", <-result)
	}

	released := time.Now()
	forward.Release()
	err := <-result
	if took := time.Since(released); took > remaining/2 {
		t.Errorf("the put returned %v of virtual time after its last copy was delivered", took)
	}
	return err
}

// A relay dies with a write that it may have passed on, so the acknowledgement waits until that copy has expired. A
// coordinator that dies takes its copy with it, and delays nothing.
func TestRetried_BrokenForwardExpiresFirst(t *testing.T) {
	for killed, isRelay := range []bool{false, true} {
		inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			if isRelay {
				c.splitNetwork(p[:1], p[2:])
			}
			hold := p[2].machine.Hold(message.MethodForward)
			began := time.Now()
			result := make(chan error)
			go func() { result <- p[2].putRetried(t, key, request.WriteOptions{W: 1}) }()
			hold.Await()
			c.net.Kill(p[killed].host)
			hold.Release()

			must.Do(t, <-result)
			if took := time.Since(began); (took >= health.MinTimeout-time.Millisecond) != isRelay {
				t.Errorf("the put took %v of virtual time after replica %d was killed", took, killed)
			}
		})
	}
}

// An attempt arrives in time, and is then delayed on its way to the coordinator or during the coordinator's read.
func TestRetried_DeadlineHoldsUntilApplied(t *testing.T) {
	for via := range 2 {
		inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
			p[0].overwrite(t, key, 1)
			o := p[via].attemptWithin(time.Millisecond)
			o.RetryAge = time.Second
			if err := p[via].putRetried(t, key, o); !errors.Is(err, request.ErrAttemptExpired) || request.OutcomeOf(err) != request.None {
				t.Errorf("the put through replica %d returned %v, want an expiry without effect", via, err)
			}
			p[2].expectValues(t, key, laterValue)
		})
	}
}

// Even a write that could tolerate a late copy is rejected if its deadline has passed before it begins, as in a batch.
func TestRetried_ExpiredOnArrival(t *testing.T) {
	inUpdateCluster(t, 3, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		if err := p[0].putRetried(t, key, p[0].attemptWithin(0)); !errors.Is(err, request.ErrAttemptExpired) {
			t.Errorf("the put returned %v, want an expiry", err)
		}
	})
}

// A first attempt with a deadline costs what a put without an operation ID does.
func TestRetried_FirstAttemptCostsNothing(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		for via := range 2 {
			before := p[0].Counters.Messages.Load()
			must.Do(t, p[via].putRetried(t, key, p[via].attemptWithin(time.Second)))
			pins := must.Get(p[0].store.Read(t.Context(), key))(t).Pins
			if sent := p[0].Counters.Messages.Load() - before; sent != 2 || len(pins) != 0 {
				t.Errorf("the coordinator sent %d messages and stored %d pins or records, want 2 and 0", sent, len(pins))
			}
		}
	})
}

// A late attempt without a deadline reaches a coordinator that is cut off, but does not know that yet.
func TestRetried_IsolatedCoordinatorStoresNothing(t *testing.T) {
	inEachBucket(t, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		c.disconnect(p[0], p[1:]...)
		must.Do(t, p[1].putRetried(t, key, retryAttempt))
		p[1].overwrite(t, key, 1)
		if err := p[0].putRetried(t, key, firstAttempt); request.OutcomeOf(err) != request.None {
			t.Errorf("the late attempt returned %v, want the outcome none", err)
		}
		c.healAround(p[0], p[1:]...)
		p[2].expectValues(t, key, laterValue)
	})
}

// An attempt without a deadline reads a quorum in time, and is applied only after its retry and a later write.
func TestRetried_AttemptIsDelayedAfterItsRead(t *testing.T) {
	inEachBucket(t, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		result := make(chan error, 1)
		must.Get(p[0].store.Write(t.Context(), key, storage.KindJoin, func(*storage.Tx) error {
			o := firstAttempt
			o.Timeout = 10 * time.Second
			go func() { result <- p[0].putRetried(t, key, o) }()
			time.Sleep(health.MinTimeout)

			c.disconnect(p[0], p[1:]...)
			must.Do(t, p[1].putRetried(t, key, retryAttempt))
			p[1].overwrite(t, key, 1)
			time.Sleep(health.MinTimeout)
			return nil
		}))(t)

		time.Sleep(health.MinTimeout)
		c.healAround(p[0], p[1:]...)
		t.Logf("the first attempt returned %v", <-result) // any outcome is correct
		p[2].expectValues(t, key, laterValue)
	})
}

// A late attempt finds itself replaced, and an ack then reports a concurrent version. It must not overwrite the two.
func TestRetried_DuplicateIsNotRepeated(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		must.Do(t, p[0].putRetried(t, key, firstAttempt))
		p[0].overwrite(t, key, 1)
		settle()
		must.Get(p[2].store.Write(t.Context(), key, storage.KindRepair, func(tx *storage.Tx) error {
			version := causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Policy: causal.Siblings, Generation: tx.Object().Generation, Value: []byte("concurrent")}
			tx.SetObject((*causal.Object)(nil).Put(version))
			return nil
		}))(t)

		replay := p[0].attemptWithin(time.Second)
		replay.W = request.All
		must.Do(t, p[0].putRetried(t, key, replay))
		p[1].expectValues(t, key, "concurrent", laterValue)
	})
}

// Pins need format level 5, and are bounded, counted and collected.
func TestRetried_PinLifecycle(t *testing.T) {
	inClusterAt(t, formatlevel.Pins-1, 3, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, ring.PolicySiblings)
		must.Do(t, p[0].putRetried(t, key, retryAttempt))
		if p[0].countPins(t, key) != 0 {
			t.Error("a pin was stored below its format level")
		}

		c.net.Upgrade()
		for i := range causal.MaxPins + 3 {
			must.Do(t, p[0].putRetried(t, key, request.WriteOptions{OpID: fmt.Sprint(i), RetryAge: time.Second}))
		}
		if evicted := p[0].Counters.EvictedPins.Load(); evicted != 3 || p[0].countPins(t, key) != causal.MaxPins {
			t.Errorf("%d pins were evicted and %d remain", evicted, p[0].countPins(t, key))
		}

		// A write that replaces the pinned version of another coordinator adds a second pin.
		settle() // otherwise p[1] may lack the last write, and repeat its own
		must.Get(p[1].coordinateHere(t, key, laterValue, request.WriteOptions{}))(t)
		if evicted := p[1].Counters.EvictedPins.Load(); evicted != 1 {
			t.Errorf("%d evictions by a second pin were counted, want 1", evicted)
		}

		c.setOneSecondGrace(t)
		time.Sleep(2 * time.Minute)
		if pins := p[1].countPins(t, key); pins != 0 {
			t.Errorf("%d pins remain after the grace period", pins)
		}
	})
}

// A delete has failed in the first run, and the put after it has left the old value as a sibling.
func TestBatch_SkippedDeleteLeavesNoOlderValue(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		must.Do(t, p[0].putRetried(t, key, request.WriteOptions{OpID: "1"}))
		stored := must.Get(p[0].store.Read(t.Context(), key))(t)
		old := causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Policy: causal.Siblings, Generation: stored.Generation, Value: []byte("old")}
		must.Get(p[0].replica.JoinLocal(t.Context(), key, (*causal.Object)(nil).Put(old), storage.KindJoin))(t)
		settle()

		errs := p[0].runBatch(t, key.Bucket, []request.Item{{Delete: key.Key}, {Put: key.Key, Value: []byte(retriedValue)}})
		if !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
			t.Errorf("the batch returned %v, want a write conflict for the delete only", errs)
		}
	})
}

// A put is stored only on an isolated node, and the second run of its batch goes on to the delete. The third run finds
// both, and must not acknowledge them with the value still there.
func TestBatch_RevealedPutStaysOverwritten(t *testing.T) {
	for policy, want := range map[string]error{ring.PolicySiblings: nil, ring.PolicyMerge: request.ErrWriteConflict} {
		inSlowCluster(t, 3, policy, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			c.disconnect(p[0], p[1:]...)
			must.Do(t, p[0].putRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			must.Do(t, p[1].runBatch(t, key.Bucket, []request.Item{{Get: "other"}, {Delete: key.Key}})[1]) // the get stands for the failed put
			c.healAround(p[0], p[1:]...)
			p[2].expectValues(t, key, retriedValue)

			items := []request.Item{{Put: key.Key, Value: []byte(retriedValue), Write: retryAttempt}, {Delete: key.Key, Write: retryAttempt}}
			err := errors.Join(p[0].runBatch(t, key.Bucket, items)...)
			if !errors.Is(err, want) {
				t.Errorf("the third run returned %v in a %s bucket, want %v", err, policy, want)
			}
			if err == nil {
				p[2].expectValues(t, key)
			}
		})
	}
}

// A later put of a document keeps the entries of an earlier one that it has missed, or that it has left unchanged. Only in
// the second case may a further run of the batch succeed.
func TestBatch_RevealedDocumentIsNoSuccess(t *testing.T) {
	for _, want := range []error{request.ErrWriteConflict, nil} {
		inSlowCluster(t, 3, ring.PolicyMerge, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			later := request.Item{Put: key.Key, Value: []byte(`{"later":1,"x":1}`)}
			if want != nil {
				later.Value = []byte(laterValue)
				c.disconnect(p[0], p[1:]...)
			}
			must.Do(t, p[0].putRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			must.Do(t, p[1].runBatch(t, key.Bucket, []request.Item{{Get: "other"}, later})[1])
			c.healAround(p[0], p[1:]...)
			p[2].expectValues(t, key, `{"later":1,"x":1}`)

			later.Write = retryAttempt
			items := []request.Item{{Put: key.Key, Value: []byte(retriedValue), Write: retryAttempt}, later}
			if err := errors.Join(p[0].runBatch(t, key.Bucket, items)...); !errors.Is(err, want) {
				t.Errorf("the third run returned %v, want %v", err, want)
			}
		})
	}
}

// As above, but the node is still isolated during the third run. Its copy of a document cannot be hidden, so the put must
// not be acknowledged.
func TestBatch_HiddenDocumentIsNoSuccess(t *testing.T) {
	for _, later := range []request.Item{{Put: "k", Value: []byte(laterValue)}, {Delete: "k"}} {
		inSlowCluster(t, 3, ring.PolicyMerge, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
			p[0].overwrite(t, key, 12) // more than a key remembers
			time.Sleep(time.Minute)
			c.disconnect(p[0], p[1:]...)
			must.Do(t, p[0].putRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			p[1].overwrite(t, key, 2)
			must.Do(t, p[1].mergeUpdate(t, key, `{"set":{"y":1}}`, request.WriteOptions{}))
			must.Do(t, p[1].runBatch(t, key.Bucket, []request.Item{{Get: "other"}, later})[1])

			later.Write = request.WriteOptions{RetryAge: 5 * time.Second}
			items := []request.Item{{Put: key.Key, Value: []byte(retriedValue), Write: later.Write}, later}
			if errs := p[1].runBatch(t, key.Bucket, items); !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
				t.Errorf("the third run returned %v, want a conflict and a success", errs)
			}
		})
	}
}

// runBatch gives the items operation IDs, runs them, and returns their errors.
func (n *testNode) runBatch(t *testing.T, bucket string, items []request.Item) []error {
	for i := range items {
		items[i].Write.OpID = fmt.Sprint(i)
	}
	errs := make([]error, len(items))
	request.RunBatch(t.Context(), n.Coordinator, bucket, items, request.BatchOptions{}, func(i int, r request.BatchResult) { errs[i] = r.Err })
	return errs
}

// A batch leaves the same values however often it runs, on the coordinator or through other nodes.
func TestBatch_NeverStepsBack(t *testing.T) {
	inEachBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		named := func(name string) storage.Key { return storage.Key{Bucket: key.Bucket, Key: name} }
		p[0].overwrite(t, named("deleted"), 1)
		items := []request.Item{
			{Put: "deleted", Value: []byte(retriedValue), Write: request.WriteOptions{IfNoneMatch: "*"}}, {Delete: "deleted"},
			{Delete: "guarded", Write: request.WriteOptions{IfMatch: "*"}}, {Put: "guarded", Value: []byte(retriedValue)},
			{Delete: "created"}, {Put: "created", Value: []byte(retriedValue)},
		}
		for i := range 12 { // more than a key remembers
			items = append(items, request.Item{Put: "long", Value: fmt.Appendf(nil, `{"n":%d}`, i)})
		}

		began := time.Now()
		for run := range 6 {
			if run >= 3 { // these runs are retries, of which the first is forwarded
				time.Sleep(time.Second)
				for i := range items {
					items[i].Write.RetryAge = time.Since(began)
				}
			}
			for i, err := range p[2-run%3].runBatch(t, key.Bucket, items) {
				if isConditional := i == 0 || i == 2; (err != nil) != isConditional {
					t.Errorf("item %d of run %d returned %v", i, run, err)
				}
			}
			if run == 0 {
				p[0].overwrite(t, named("long"), 1)
			}
			p[0].expectValues(t, named("deleted"))
			p[0].expectValues(t, named("guarded"), retriedValue)
			p[0].expectValues(t, named("created"), retriedValue)
			p[0].expectValues(t, named("long"), laterValue)
		}
	})
}

// A batch whose first attempt was lost leaves only its last value, even if it has more puts than the key remembers.
func TestBatch_ResentPutsLeaveLastValue(t *testing.T) {
	inEachBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		time.Sleep(2 * time.Second)
		var items []request.Item
		for i := range 100 {
			value := fmt.Appendf(nil, `{"later":%d}`, 100-i)
			items = append(items, request.Item{Put: key.Key, Value: value, Write: request.WriteOptions{RetryAge: time.Second}})
		}

		must.Do(t, errors.Join(p[1].runBatch(t, key.Bucket, items)...))
		p[2].expectValues(t, key, laterValue)
	})
}

// An update that failed in the first run is skipped in the second, and must not be acknowledged.
func TestBatch_SkippedFailureIsNoSuccess(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicyMerge, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		must.Do(t, p[0].mergeUpdate(t, key, `{"set":{"n":"text"}}`, request.WriteOptions{}))
		increment := request.Item{Merge: key.Key, Edits: []request.Edit{request.Inc("n", 1)}}
		items := append([]request.Item{increment, {Merge: key.Key, Edits: []request.Edit{request.Set("n", 0)}}}, slices.Repeat([]request.Item{increment}, 12)...)

		for _, want := range []error{request.ErrBadUpdate, request.ErrWriteConflict} {
			errs := p[1].runBatch(t, key.Bucket, items)
			if !errors.Is(errs[0], want) || errors.Join(errs[1:]...) != nil {
				t.Errorf("the batch returned %v, want only %v", errs, want)
			}
			p[0].expectValues(t, key, `{"n":12}`)
		}
	})
}

// A write that times out while it waits for its key has stored nothing, so its retry needs neither a read nor a pin.
func TestRetried_LockTimeoutStoresNothing(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicySiblings, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		must.Get(p[0].store.Write(t.Context(), key, storage.KindJoin, func(*storage.Tx) error {
			if err := p[0].putRetried(t, key, request.WriteOptions{}); !errors.Is(err, request.ErrTimeout) || request.OutcomeOf(err) != request.None {
				t.Errorf("the put returned %v with the outcome %v, want a timeout with the outcome none", err, request.OutcomeOf(err))
			}
			return nil
		}))(t)
	})
}

// The read before a retry starts no read repair, because the write brings all replicas up to date.
func TestRetried_ReadStartsNoRepair(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p, _ := c.nthKey(0)
		storeVersion(t, key, "missed", 1, p[1:]...)
		p[0].mustPut(t, key, "new", retryAttempt)
		settle()

		for _, n := range p {
			if got, repairs := n.storedValues(t, key), n.Counters.Repairs.Load(); got != "new" || repairs != 0 {
				t.Errorf("%s stores %q after %d read repairs, want only the new value and none", n.host, got, repairs)
			}
		}
	})
}

// A put fails in the first run, and the next item's condition holds only because of that. The second run skips the put,
// and must not acknowledge it as overwritten.
func TestBatch_ConditionalItemOverwritesNothing(t *testing.T) {
	inEachBucket(t, func(t *testing.T, _ *cluster, key storage.Key, p []*testNode) {
		key.Key = "absent"
		create := request.Item{Put: key.Key, Value: []byte(laterValue), Write: request.WriteOptions{IfNoneMatch: "*"}}
		must.Do(t, p[0].runBatch(t, key.Bucket, []request.Item{{Get: key.Key}, create})[1]) // the get stands for the failed put

		errs := p[0].runBatch(t, key.Bucket, []request.Item{{Put: key.Key, Value: []byte(retriedValue)}, create})
		if !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
			t.Errorf("the second run returned %v, want a write conflict and a success", errs)
		}
		p[0].expectValues(t, key, laterValue)
	})
}
