package replication_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/embedded"
	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// occupySlots takes all admission slots for the given time, and reports the completion of a write to the bucket every
// 100 ms, as a long backlog does.
func occupySlots(t *testing.T, n *nodetest.Node, bucket string, length time.Duration) {
	r := n.Gate.NewWriteRequest(t.Context(), bucket, 0, &request.WriteOptions{})
	r.Timeout = time.Second
	for i := range n.Gate.Admission().Limit {
		slot := must.Get(n.Gate.Clients().Admit(t.Context(), r))(t)
		time.AfterFunc(length, slot.Release)
		for at := time.Duration(0); i == 0 && at < length; at += 100 * time.Millisecond {
			time.AfterFunc(at, slot.RecordCompletion)
		}
	}
}

// A retry that is queued for longer than its key remembers the first attempt does not undo a later write.
func TestAdmission_WaitAddsToRetryAge(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		time.Sleep(time.Minute)
		began := time.Now()
		must.Get(p[0].PutRegister(t, "first", request.WriteOptions{OpID: "op"}))(t)

		occupySlots(t, p[1], "b", 35*time.Second)
		time.AfterFunc(34*time.Second, func() { p[0].OverwriteRegister(t, 20) })
		retry := request.WriteOptions{OpID: "op", RetryAge: time.Since(began), Timeout: time.Minute}
		_, err := p[1].Put(embedded.WithCall(t.Context()), "b", "k", []byte("first"), retry)
		if !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("the retry returned %v, want ErrWriteConflict", err)
		}
		p[0].ExpectRegister(t, "later")
	})
}

// The later items of an embedded batch succeed, although they begin after its key has forgotten the batch's start.
func TestAdmission_BatchOutlastsHistory(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		occupySlots(t, p[0], "b", 35*time.Second)
		items := []request.Item{{Put: "k", Value: []byte("first")}, {Put: "k", Value: []byte("later")}}
		request.RunBatch(embedded.WithCall(t.Context()), p[0].Coordinator, "b", items, request.BatchOptions{}, func(i int, r request.BatchResult) {
			if r.Err != nil {
				t.Errorf("item %d: %v", i, r.Err)
			}
		})
		p[0].ExpectRegister(t, "later")
	})
}

// Only the first attempt of an embedded call without any time limit waits for as long as its queue advances.
func TestAdmission_OnlyUntimedCallsOutlastTimeout(t *testing.T) {
	const backlog = 3 * time.Second
	for name, tc := range map[string]struct {
		options                           request.WriteOptions
		clusterMillis                     int64
		isRemote, hasDeadline, isDraining bool
		want                              error
	}{
		"untimed":         {},
		"shutdown":        {isDraining: true, want: request.ErrNotReady},
		"timeout":         {options: request.WriteOptions{Timeout: time.Second}, want: request.ErrOverload},
		"retry":           {options: nodetest.RetryAttempt, want: request.ErrOverload},
		"cluster setting": {clusterMillis: 1000, want: request.ErrOverload},
		"deadline":        {hasDeadline: true, want: request.ErrOverload},
		"remote":          {isRemote: true, want: request.ErrOverload},
	} {
		nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
			n := c.Nodes[0]
			c.UpdateSettings(t, func(s *ring.Settings) { s.TimeoutMillis = tc.clusterMillis }, n)
			ctx := t.Context()
			if !tc.isRemote {
				ctx = embedded.WithCall(ctx)
			}
			if tc.hasDeadline {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, 2*time.Second)
				defer cancel()
			}

			occupySlots(t, n, "default", backlog)
			time.AfterFunc(2*time.Second, func() { n.Gate.SetDraining(tc.isDraining) })
			if _, err := n.Put(ctx, "default", "k", nil, tc.options); !errors.Is(err, tc.want) {
				t.Errorf("%s: %v, want %v", name, err, tc.want)
			}
			time.Sleep(backlog)
		})
	}
}

// Writes that fail as in an outage do not extend the wait of the others.
func TestAdmission_FailuresAreNoProgress(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		const outage = 2 * shed.OutageTimeout
		n := c.Nodes[0]
		r := n.Gate.NewWriteRequest(t.Context(), "default", 0, &request.WriteOptions{})
		for i := range n.Gate.Admission().Limit {
			slot := must.Get(n.Gate.AdmitRequest(t.Context(), r, new(time.Duration)))(t)
			time.AfterFunc(outage, slot.Release)
			time.AfterFunc(time.Duration(i)*100*time.Millisecond, func() { n.Gate.RecordLatency(slot, background.Write, time.Now(), request.ErrQuorum) })
		}

		began := time.Now()
		_, err := n.Put(embedded.WithCall(t.Context()), "default", "k", nil, request.WriteOptions{})
		if took := time.Since(began); !errors.Is(err, request.ErrOverload) || took != shed.OutageTimeout {
			t.Errorf("the put returned %v after %v, want an overload after %v", err, took, shed.OutageTimeout)
		}
		time.Sleep(outage)
	})
}

// In an outage, a bulk job fails within ten seconds and the timeout of its last calls.
func TestAdmission_OutageFailsUntimedCalls(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.Disconnect(n, c.Nodes[1:]...)

		began := time.Now()
		var callers sync.WaitGroup
		for i := range 3000 {
			callers.Go(func() {
				if _, err := n.Put(embedded.WithCall(t.Context()), "default", strconv.Itoa(i), nil, request.WriteOptions{}); err == nil {
					t.Error("a put succeeded without a quorum")
				}
			})
		}
		callers.Wait()
		if took := time.Since(began); took > shed.OutageTimeout+request.DefaultTimeout+10*time.Millisecond {
			t.Errorf("the puts failed after %v", took)
		}
	})
}

// An fsync that outlasts the default timeout fails only the calls of a bulk job that are in flight.
func TestAdmission_StallFailsOnlyCallsInFlight(t *testing.T) {
	const calls, stall = 500, 1200 * time.Millisecond
	nodetest.RunIdleOf(t, 1, func(t *testing.T, _ *nodetest.Cluster, _ string, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		n, disk := p[0], disks[0]
		must.Get(n.CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		time.Sleep(time.Second)
		inFlight := int64(n.Gate.Admission().Limit)

		disk.SetDelay(stall)
		time.AfterFunc(stall/2, func() { disk.SetDelay(0) })
		var failed atomic.Int64
		var callers sync.WaitGroup
		for i := range calls {
			callers.Go(func() {
				if _, err := n.Put(embedded.WithCall(t.Context()), "b", strconv.Itoa(i), nil, request.WriteOptions{}); err != nil {
					failed.Add(1)
				}
			})
		}
		callers.Wait()

		if failed.Load() != inFlight {
			t.Errorf("%d of %d puts have failed, want the %d that were in flight", failed.Load(), calls, inFlight)
		}
	})
}
