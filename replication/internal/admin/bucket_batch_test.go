package admin_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/feature/buckets"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// createWhileBusy creates the buckets concurrently on the first node, whose other proposal ends once all calls are waiting.
func (c *testCluster) createWhileBusy(wanted []ring.Bucket) (created []ring.Bucket, errs []error) {
	n := c.nodes[0]
	release := make(chan struct{})
	var calls sync.WaitGroup
	calls.Go(func() {
		_, err := n.Agent.Propose(c.t.Context(), func(*ring.State) (*ring.State, error) {
			<-release
			return nil, nil
		})
		if err != nil {
			c.t.Error(err)
		}
	})

	created = make([]ring.Bucket, len(wanted))
	errs = make([]error, len(wanted))
	for i, b := range wanted {
		synctest.Wait()
		calls.Go(func() { created[i], errs[i] = n.CreateBucket(c.t.Context(), b) })
	}
	synctest.Wait()
	close(release)
	calls.Wait()
	return created, errs
}

func loggedBuckets(count int) (logged []ring.Bucket) {
	for i := range count {
		logged = append(logged, ring.Bucket{Name: fmt.Sprint("b", i), Changes: ring.LogChanges})
	}
	return logged
}

// Concurrent calls share one version. Each bucket has its own log, and every node has the bucket when its call returns.
func TestBucketBatch_SharesOneVersion(t *testing.T) {
	const count = 8
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		created, errs := c.createWhileBusy(loggedBuckets(count))
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}

		versions := map[uint64]bool{}
		logs := map[uint64]bool{}
		for _, b := range created {
			versions[b.Generation] = true
			logs[b.Changes] = true
			if got, err := c.nodes[2].Bucket(b.Name); err != nil || got != b {
				t.Errorf("another node has %+v, %v; want %+v", got, err, b)
			}
		}
		if len(versions) != 1 || len(logs) != count {
			t.Errorf("%d versions have enabled %d logs, want 1 and %d", len(versions), len(logs), count)
		}
	})
}

// Each call gets the result that it would get alone.
func TestBucketBatch_SeparateResults(t *testing.T) {
	for name, tc := range map[string]struct {
		second ring.Bucket
		want   error
	}{
		"same bucket":      {ring.Bucket{Name: "a"}, nil},
		"other properties": {ring.Bucket{Name: "a", Policy: ring.PolicyLWW}, request.ErrBucketExists},
		"invalid":          {ring.Bucket{Name: "b", W: 9}, request.ErrBadValue},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				_, errs := c.createWhileBusy([]ring.Bucket{{Name: "a"}, tc.second, {Name: "c"}})
				if errs[0] != nil || !errors.Is(errs[1], tc.want) || errs[2] != nil {
					t.Errorf("the calls have returned %v, want %v for the second alone", errs, tc.want)
				}
			})
		})
	}
}

// A call whose bucket another has proposed does not claim that nothing has happened.
func TestBucketBatch_SharedOutcomeIsUnknown(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.cut(c.nodes[0], c.nodes[1:]...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := c.nodes[0].CreateBucket(ctx, ring.Bucket{Name: "alone"}); request.OutcomeOf(err) != request.None {
			t.Errorf("a call that has reached no voter: %v", err)
		}

		if _, errs := c.createWhileBusy(loggedBuckets(2)); request.OutcomeOf(errs[1]) != request.Unknown {
			t.Errorf("the second call: %v", errs[1])
		}
	})
}

// Calls on all nodes succeed, although their number times the duration of one decision is far above their timeout.
func TestBucketBatch_SlowDecisions(t *testing.T) {
	nodetest.RunIdle(t, func(t *testing.T, _ string, nodes []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		for _, disk := range disks {
			disk.SetDelay(nodetest.SlowFsync) // for the start time of a new change log
		}

		var calls sync.WaitGroup
		for i := range 32 {
			calls.Go(func() {
				_, err := buckets.Create(t.Context(), nodes[i%len(nodes)].Operator, fmt.Sprint("b", i), wire.BucketChange{Changes: new(true)})
				if err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
	})
}
