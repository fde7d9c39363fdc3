package forward_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/forward"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// The first coordinator succeeds after the failover. The put must still wait for the second, which pins it.
func TestRetried_FailoverAwaitsLatestAttempt(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		replication := p[0].Machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[2].PutRetried(t, key, request.WriteOptions{}) }()
		replication.Await()
		failover := p[2].Machine.Hold(message.MethodForward)
		failover.Await()
		replication.Release()

		must.Do(t, <-result)
		if p[2].CountPins(t, key) == 0 {
			t.Error("the put was acknowledged without a pin")
		}
		failover.Release()
	})
}

// The first coordinator succeeds after the failover, and the second is alive but cannot replicate. The put returns to the
// first for its pin, and fails if that cannot replicate either.
func TestRetried_LateSuccessIsPinned(t *testing.T) {
	for _, canPin := range []bool{true, false} {
		nodetest.RunWithLatency(t, 4, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			replication := p[0].Machine.Hold(message.MethodJoin)
			result := make(chan error, 1)
			go func() { result <- p[3].PutRetried(t, key, request.WriteOptions{Strict: request.On}) }()
			replication.Await()

			// Neither of the other replicas can complete the put as its coordinator.
			secondReplication := p[1].Machine.Hold(message.MethodJoin)
			defer secondReplication.Release()
			defer p[2].Machine.Hold(message.MethodJoin).Release()
			c.Disconnect(p[0], p[3])
			secondReplication.Await()

			c.Reconnect(p[0], p[3])
			replication.Release()
			if !canPin {
				defer p[0].Machine.Hold(message.MethodJoin).Release()
			}

			released := time.Now()
			err := <-result
			if waited := time.Since(released); canPin && waited > request.DefaultTimeout/3 {
				t.Errorf("the put waited %v for its second coordinator, although the first had succeeded", waited)
			}
			if canPin && (err != nil || p[0].CountPins(t, key) == 0) {
				t.Errorf("the put returned %v, and its first coordinator has %d pins", err, p[0].CountPins(t, key))
			}
			if !canPin && request.OutcomeOf(err) != request.Unknown {
				t.Errorf("the put returned %v without a replicated pin, want the outcome unknown", err)
			}
		})
	}
}

// As above, but the first coordinator can be reached only through a relay, which must also relay the next attempt.
func TestRetried_LateSuccessThroughRelay(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.SplitNetwork(p[:1], p[3:])
		replication := p[0].Machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[3].PutRetried(t, key, request.WriteOptions{Strict: request.On}) }()
		replication.Await()

		// Neither of the other replicas can complete the put as its coordinator.
		relay, other := p[1], p[2]
		if relay.Counters.Relays.Load() == 0 {
			relay, other = other, relay
		}
		defer relay.Machine.Hold(message.MethodJoin).Release()
		secondReplication := other.Machine.Hold(message.MethodJoin)
		defer secondReplication.Release()
		c.Disconnect(relay, p[3])
		secondReplication.Await()

		c.Reconnect(relay, p[3])
		replication.Release()
		must.Do(t, <-result)
		if relays, pins := relay.Counters.Relays.Load(), p[0].CountPins(t, key); relays != 2 || pins == 0 {
			t.Errorf("%d attempts were relayed and the first coordinator has %d pins, want 2 attempts and a pin", relays, pins)
		}
	})
}

// The first coordinator succeeds while the last candidate has the put too. That copy can still be applied for a long
// time, so the acknowledgement follows its response.
func TestRetried_ResponseEndsLastCopy(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.IsolateAndMarkDown(p[3], p[1])
		opts := request.WriteOptions{OpID: "x", RetryAge: time.Millisecond, Strict: request.On, Timeout: time.Minute}
		replication := p[0].Machine.Hold(message.MethodJoin)
		result := make(chan error, 1)
		go func() { result <- p[3].PutRetried(t, key, opts) }()
		replication.Await()

		c.Disconnect(p[0], p[3])
		failover := p[3].Machine.Hold(message.MethodForward)
		failover.Await()
		c.Reconnect(p[0], p[3])
		replication.Release()

		must.Do(t, resultAfterRelease(t, result, failover))
	})
}

// Every message takes longer than the failover budget to reach the last candidate, which follows a dead one or is the
// only one. The put succeeds with one more message, because its timeout allows for that.
func TestRetried_SlowLastCandidateGetsWholeTimeout(t *testing.T) {
	for dead := range 2 {
		nodetest.RunWithLatency(t, 4, ring.PolicySiblings, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			n := p[3]
			w := must.Get(n.Writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(nodetest.RetriedValue), request.WriteOptions{Timeout: time.Minute}))(t)
			p[0].Stop()
			time.Sleep(time.Second) // until its connections have closed

			hold := n.Machine.Hold(message.MethodForward)
			candidates := append(slices.Repeat([]ring.NodeID{p[0].Self}, dead), p[1].Self)
			f := n.Router.NewWriteRound(t.Context(), w, candidates, forward.Candidate{})
			result := make(chan error, 1)
			go func() { result <- f.Run().Err }()
			for range 2 {
				time.Sleep(2 * request.DefaultTimeout)
				hold.Release()
				hold = n.Machine.Hold(message.MethodForward)
			}
			hold.Release()

			if err := <-result; err != nil || len(f.Calls) != dead+2 {
				t.Errorf("the put returned %v after %d calls, want a success after %d", err, len(f.Calls), dead+2)
			}
		})
	}
}

// A put has one candidate, because its sender has marked the other replicas down. That coordinator is cut off with the
// put, and the others return. The put is acknowledged once the lost copy has expired, which is long before its deadline,
// and that copy cannot undo the next write.
func TestRetried_OnlyCandidateLosesResponse(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		n := p[3]
		opts := request.WriteOptions{Strict: request.On, Timeout: nodetest.LongTimeout}
		must.Do(t, n.PutRetried(t, key, opts)) // opens the connections
		c.IsolateAndMarkDown(n, p[1], p[2])

		began := time.Now()
		lost := n.Machine.Hold(message.MethodForward)
		result := make(chan error, 1)
		go func() { result <- n.PutRetried(t, key, opts) }()
		lost.Await()
		lost.PassLaterCalls()
		c.Disconnect(p[0], p[1:]...)
		c.Reconnect(n, p[1], p[2])

		must.Do(t, <-result)
		if took := time.Since(began); took < request.DefaultTimeout || took > 3*request.DefaultTimeout {
			t.Errorf("the put took %v, want at least the lifetime of its lost copy, and at most 3s", took)
		}

		n.Overwrite(t, key, 20) // so that the key forgets the put
		c.Reconnect(p[0], p[1:]...)
		lost.Release()
		time.Sleep(5 * time.Second)
		p[0].ExpectValues(t, key, nodetest.LaterValue)
	})
}

// A conditional write has failed over early, and has its result. The client receives that once the silent coordinator
// has responded, which is before its copy would expire.
func TestRetried_ResponseEndsEarlyFailover(t *testing.T) {
	for _, want := range []error{nil, request.ErrWriteConflict} {
		nodetest.RunWithLatency(t, 5, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			if want != nil {
				p[0].Overwrite(t, key, 1)
			}
			c.IsolateAndMarkDown(p[3], p[4])
			opts := request.WriteOptions{IfNoneMatch: "*", Strict: request.Off, Timeout: time.Minute}
			first := p[3].Machine.Hold(message.MethodForward)
			result := make(chan error, 1)
			go func() { result <- p[3].PutRetried(t, key, opts) }()
			first.Await()
			first.PassLaterCalls()

			// The first coordinator is unreachable for long enough to be marked down.
			c.Disconnect(p[0], p[1:]...)
			time.Sleep(600 * time.Millisecond)
			c.Reconnect(p[0], p[1:]...)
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
		nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			if isRelay {
				c.SplitNetwork(p[:1], p[2:])
			}
			hold := p[2].Machine.Hold(message.MethodForward)
			began := time.Now()
			result := make(chan error)
			go func() { result <- p[2].PutRetried(t, key, request.WriteOptions{W: 1}) }()
			hold.Await()
			c.Net.Kill(p[killed].Host)
			hold.Release()

			must.Do(t, <-result)
			if took := time.Since(began); (took >= health.MinTimeout-time.Millisecond) != isRelay {
				t.Errorf("the put took %v of virtual time after replica %d was killed", took, killed)
			}
		})
	}
}
