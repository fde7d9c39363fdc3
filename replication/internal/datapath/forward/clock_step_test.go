package forward_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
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

// The network holds back a forwarded put, which fails over and is overwritten on nodes that cannot reach its
// coordinator. That coordinator must not apply it after the step, and must still accept new writes.
func TestStepBack_ForwardStaysExpired(t *testing.T) {
	for _, method := range []rpc.Method{message.MethodForward, message.MethodForwardUnit} {
		nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			key.Key = p[0].AnotherKeyOf(t, key)
			options := request.WriteOptions{W: 1}
			held := p[2].Machine.Hold(method)
			if method == message.MethodForward {
				must.Do(t, p[2].PutRetried(t, key, options))
			} else {
				p[2].PutUnits(t.Context(), key.Bucket, []request.Item{{Put: key.Key, Write: options}}, func(_ int, r request.BatchResult) {
					must.Do(t, r.Err)
				})
			}

			c.StepAllClocks(stepBack)
			p[0].ForgetKey(t, key)
			held.Release()
			time.Sleep(100 * time.Millisecond)
			if stored := must.Get(p[0].Store.Read(t.Context(), key))(t); stored != nil {
				t.Errorf("the coordinator has applied the expired call of method %d: %+v", method, stored)
			}

			p[1].Overwrite(t, key, 1)
			p[2].ExpectValues(t, key, nodetest.LaterValue)
		})
	}
}

// An attempt arrives in time, and the clocks step back while it waits in its coordinator.
func TestStepBack_WaitingAttemptExpires(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		options := p[0].AttemptWithin(time.Second)
		options.Timeout = time.Minute
		w := must.Get(p[0].Writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(nodetest.RetriedValue), options))(t)

		c.StepAllClocks(stepBack)
		if _, err := p[0].Router.Write(t.Context(), w); !errors.Is(err, write.ErrDeadlinePassed) {
			t.Errorf("the put returned %v, want it to miss its deadline", err)
		}
	})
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
