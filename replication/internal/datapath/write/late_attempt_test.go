package write_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A put is completed by a retry and then overwritten, while its coordinator is cut off. When the first attempt finally
// reaches that coordinator, directly or forwarded, the later write stays.
func TestLateAttempt_KeepsLaterWrite(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW} {
		for via := range 2 {
			nodetest.RunWithLatency(t, 3, policy, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				c.SplitNetwork(p[:1], p[1:])
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("x"), request.WriteOptions{OpID: "x"}))(t)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("y"), request.WriteOptions{}))(t)
				c.Reconnect(p[0], p[1:]...)
				time.Sleep(10 * time.Second)
				p[0].ForgetKey(t, key)

				must.Get(p[via].Put(t.Context(), key.Bucket, key.Key, []byte("x"), request.WriteOptions{OpID: "x"}))(t)
				p[2].ExpectValues(t, key, "y")
			})
		}
	}
}

// A delete or a removal of fields that finds nothing is recorded all the same, so that its second copy does not remove
// what was written in between.
func TestLateAttempt_EmptyDeleteIsRecorded(t *testing.T) {
	const value = `{"a":1}`
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW, ring.PolicyMerge} {
		nodetest.RunWithLatency(t, 3, policy, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			for range 2 {
				if policy == ring.PolicyMerge {
					must.Get(p[1].Merge(t.Context(), key.Bucket, key.Key, []byte(`{"drop":["a"]}`), request.WriteOptions{OpID: "drop"}))(t)
				}
				must.Get(p[1].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{OpID: "delete"}))(t)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{OpID: "put"}))(t)
			}
			p[2].ExpectValues(t, key, value)
		})
	}
}

// In a bucket with R=1, a coordinator without a copy still finds the value that a condition names, and the earlier
// attempt of a delete.
func TestLateAttempt_LowReadQuorum(t *testing.T) {
	nodetest.RunWithUpdateBucket(t, 3, ring.Bucket{Name: "b", Policy: ring.PolicyLWW, R: 1}, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		p[0].ForgetKey(t, key)
		must.Get(p[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{IfMatch: "*"}))(t)

		must.Get(p[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{OpID: "x"}))(t)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("y"), request.WriteOptions{W: request.All}))(t)
		p[0].ForgetKey(t, key)
		must.Get(p[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{OpID: "x"}))(t)
		p[2].ExpectValues(t, key, "y")
	})
}

// With R=1, a delete whose majority read fails is not acknowledged on a copy that lacks the value.
func TestLowReadQuorum_DeleteNeedsItsRead(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.R = 1 }, p...)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All}))(t)
		p[0].ForgetKey(t, key)

		defer p[0].Machine.Hold(message.MethodRead).Release()
		for _, opID := range []string{"", "x"} {
			_, err := p[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{OpID: opID, Strict: request.On})
			if !errors.Is(err, request.ErrQuorum) || request.OutcomeOf(err) != request.None {
				t.Errorf("the delete with the ID %q returned %v, want a quorum error with the outcome none", opID, err)
			}
		}
	})
}

// With R=1, an update reads a majority exactly if its write would need one.
func TestLowReadQuorum_UpdateReadsMajority(t *testing.T) {
	for w, want := range map[int]int{1: 1, 2: 2, 3: 2} {
		nodetest.RunWithUpdateBucket(t, 3, ring.Bucket{Name: "b", Policy: ring.PolicyLWW, R: 1, W: w}, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			value := must.Get(p[1].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{ForUpdate: true}))(t)
			if value.Answers.Need != want {
				t.Errorf("with w=%d, the update read %d replicas, want %d", w, value.Answers.Need, want)
			}
		})
	}
}

// While the response to a first attempt's read is delayed, a retry succeeds elsewhere, and the client's next write reaches
// the first coordinator. That write stays.
func TestLateAttempt_OvertakenDuringRead(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.SplitNetwork(p[:1], p[1:2])
		read := p[2].Replica.WithEpochCheck(p[2].Replica.HandleRead)
		delays := make(chan time.Duration, 1)
		delays <- 80 * time.Millisecond
		close(delays)
		p[2].RPC.Handle(message.MethodRead, rpc.Spawn, func(ctx context.Context, req *rpc.Request) ([]byte, error) {
			defer time.Sleep(<-delays)
			return read(ctx, req)
		})

		x := request.WriteOptions{OpID: "x", Strict: request.On}
		var first sync.WaitGroup
		first.Go(func() { must.Get(p[0].CoordinateHere(t, key, "x", x))(t) })
		time.Sleep(20 * time.Millisecond)
		must.Get(p[1].CoordinateHere(t, key, "x", x))(t)
		must.Get(p[0].CoordinateHere(t, key, "y", request.WriteOptions{}))(t)
		first.Wait()

		p[2].ExpectValues(t, key, "y")
	})
}
