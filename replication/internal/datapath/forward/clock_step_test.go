package forward_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// After this step of all clocks, the deadlines of the tests' first attempts are in the future again.
const stepBack = -30 * time.Second

// A forwarded put is delayed, in the network or while it waits for admission. It fails over, and is overwritten on nodes
// that cannot reach its coordinator. That coordinator must not apply it after the step, and must still accept new writes.
func TestStepBack_ForwardStaysExpired(t *testing.T) {
	for name, tc := range map[string]struct {
		method          rpc.Method
		awaitsAdmission bool
	}{
		"put in transit":    {message.MethodForward, false},
		"unit in transit":   {message.MethodForwardUnit, false},
		"put not admitted":  {message.MethodForward, true},
		"unit not admitted": {message.MethodForwardUnit, true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				key.Key = p[0].AnotherKeyOf(t, key)
				var release func()
				if tc.awaitsAdmission {
					release = p[0].Router.HoldAdmission(func() { c.Disconnect(p[2], p[0]) }) // which loses the cancellation
				} else {
					release = p[2].Machine.Hold(tc.method).Release
				}

				options := request.WriteOptions{W: 1}
				if tc.method == message.MethodForward {
					must.Do(t, p[2].PutRetried(t, key, options))
				} else {
					p[2].PutUnits(t.Context(), key.Bucket, []request.Item{{Put: key.Key, Write: options}}, func(_ int, r request.BatchResult) {
						must.Do(t, r.Err)
					})
				}

				stepBackAtOnce(p)
				expectNotApplied(t, p[0], key, release)

				c.Reconnect(p[2], p[0])
				p[1].Overwrite(t, key, 1)
				p[2].ExpectValues(t, key, nodetest.LaterValue)
			})
		})
	}
}

// The only candidate has not noticed the step yet, so it rejects every copy as expired. That must not earn it a copy that
// lasts for the whole timeout, for which the put would have to wait once that copy is lost.
func TestStepBack_LaggingCoordinatorGetsNoLongerCopy(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		n := p[3]
		opts := request.WriteOptions{Strict: request.On, Timeout: nodetest.LongTimeout}
		must.Do(t, n.PutRetried(t, key, opts)) // opens the connections
		defer p[0].Machine.Hold(message.MethodPing).Release()
		stepBackAtOnce(p)
		c.IsolateAndMarkDown(n, p[1], p[2])

		// The first copy is rejected, and the second is lost.
		began := time.Now()
		rejected := n.Machine.Hold(message.MethodForward)
		result := make(chan error, 1)
		go func() { result <- n.PutRetried(t, key, opts) }()
		rejected.Await()
		rejected.PassLaterCalls()
		lost := n.Machine.Hold(message.MethodForward)
		defer lost.Release()
		rejected.Release()
		lost.Await()
		lost.PassLaterCalls()
		c.Disconnect(p[0], p[1:]...)
		c.Reconnect(n, p[1], p[2])

		must.Do(t, <-result)
		if took := time.Since(began); took > 3*request.DefaultTimeout {
			t.Errorf("the put took %v, want at most 3s", took)
		}
	})
}

// A put with a long timeout succeeds once its only candidate has noticed the step too.
func TestStepBack_LaggingCoordinatorCatchesUp(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		n := p[3]
		probes := p[0].Machine.Hold(message.MethodPing)
		stepBackAtOnce(p)
		c.IsolateAndMarkDown(n, p[1], p[2])

		time.AfterFunc(2*time.Second, probes.Release)
		must.Do(t, n.PutRetried(t, key, request.WriteOptions{Strict: request.On, Timeout: 10 * time.Second}))
	})
}

// A put begins after the step, on a sender that has not noticed it yet, so the deadline of its lost copy is too late by
// the size of the step. The put must wait for that deadline, because the coordinator still applies the copy until then.
func TestStepBack_LaggingSenderAwaitsItsCopy(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		n := p[3]
		probes := n.Machine.Hold(message.MethodPing)
		stepBackAtOnce(p)

		// The sender notices the step while the copy is in transit.
		lost := n.Machine.Hold(message.MethodForward)
		result := make(chan error, 1)
		go func() { result <- n.PutRetried(t, key, request.WriteOptions{Timeout: time.Minute}) }()
		lost.Await()
		lost.PassLaterCalls()
		probes.Release()

		time.Sleep(-stepBack / 2)
		if len(result) > 0 {
			t.Errorf("the put returned %v while its copy could still be applied", <-result)
			return
		}

		time.Sleep(-stepBack/2 + 2*request.DefaultTimeout)
		if len(result) == 0 {
			t.Error("the put has outlasted its copy")
		}
		must.Do(t, <-result)
		expectNotApplied(t, p[0], key, lost.Release)
	})
}

// stepBackAtOnce is Cluster.StepAllClocks without the wait for a periodic measurement, during which calls would time out.
func stepBackAtOnce(nodes []*nodetest.Node) {
	for _, n := range nodes {
		n.SetClockOffset(stepBack)
	}

	// A node measures the other clocks as soon as it reads its own.
	for _, n := range nodes {
		n.Now()
	}
	time.Sleep(10 * time.Millisecond)
}

// expectNotApplied fails the test if the coordinator applies a delayed write to the key once release has let it proceed.
func expectNotApplied(t *testing.T, coordinator *nodetest.Node, key storage.Key, release func()) {
	t.Helper()
	coordinator.ForgetKey(t, key)
	release()

	time.Sleep(100 * time.Millisecond)
	if stored := must.Get(coordinator.Store.Read(t.Context(), key))(t); stored != nil {
		t.Errorf("the coordinator has applied the expired write: %+v", stored)
	}
}

// An attempt arrives in time, and expires while it waits in its coordinator, or in a node that is about to forward it.
func TestStepBack_WaitingAttemptExpires(t *testing.T) {
	for receiver, want := range []error{write.ErrDeadlinePassed, request.ErrAttemptExpired} {
		nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			n := p[receiver]
			options := n.AttemptWithin(time.Second)
			options.Timeout = time.Minute
			w := must.Get(n.Writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(nodetest.RetriedValue), options))(t)

			c.StepAllClocks(stepBack)
			if _, err := n.Router.Write(t.Context(), w); !errors.Is(err, want) {
				t.Errorf("the put through replica %d returned %v, want %v", receiver, err, want)
			}
		})
	}
}

// The step makes the coordinator close its connection, and the put is resent on a new one. It is delayed there until its
// attempt has expired, or else until it has timed out.
func TestStepBack_ResentCopyExpires(t *testing.T) {
	for name, tc := range map[string]struct{ attemptWindow, timeout time.Duration }{
		"attempt deadline": {time.Second, 10 * time.Second},
		"timeout":          {10 * time.Second, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				options := p[2].AttemptWithin(tc.attemptWindow)
				options.Timeout = tc.timeout
				first := p[2].Machine.Hold(message.MethodForward)
				done := make(chan error, 1)
				go func() { done <- p[2].PutRetried(t, key, options) }()
				first.Await()

				stepBackAtOnce(p)
				first.PassLaterCalls()
				resent := p[2].Machine.Hold(message.MethodForward)
				first.Release()
				resent.Await()
				resent.PassLaterCalls()

				time.Sleep(2 * time.Second)
				expectNotApplied(t, p[0], key, resent.Release)
				t.Logf("the put returned %v", <-done) // any outcome is correct
			})
		})
	}
}

// A proxy delivers a first attempt after the step, to a coordinator that has missed the retry and the write after it.
func TestStepBack_FirstAttemptReadsFirst(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		delayed := p[0].AttemptWithin(time.Second)
		time.Sleep(time.Second)
		must.Do(t, p[1].PutRetried(t, key, nodetest.RetryAttempt))
		p[1].Overwrite(t, key, 1)
		p[0].Overwrite(t, storage.Key{Bucket: key.Bucket, Key: p[0].AnotherKeyOf(t, key)}, 1) // advances its hybrid clock

		c.StepAllClocks(stepBack)
		p[0].ForgetKey(t, key)
		must.Do(t, p[0].PutRetried(t, key, delayed))
		p[2].ExpectValues(t, key, nodetest.LaterValue)
	})
}

// A node that has just resumed rejects a write that may have waited in its socket buffer, unless the attempt's deadline
// shows that its client is still waiting.
func TestRetried_ResumedNodeAcceptsTimelyAttempt(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		put := func(o request.WriteOptions) error {
			_, err := n.Put(request.WithConnection(t.Context(), func() bool { return false }), "default", "k", nil, o)
			return err
		}

		sentBefore := n.AttemptWithin(time.Second)
		const pause = 5 * time.Second
		n.Machine.Clock.Suspended.Store(int64(pause))
		n.SetClockOffset(pause)

		if err := put(request.WriteOptions{}); !errors.Is(err, request.ErrNotReady) {
			t.Errorf("the put without a deadline returned %v, want %v", err, request.ErrNotReady)
		}
		if err := put(sentBefore); !errors.Is(err, request.ErrAttemptExpired) {
			t.Errorf("the attempt from before the pause returned %v, want an expiry", err)
		}
		must.Do(t, put(n.AttemptWithin(time.Second)))
	})
}
