package write_test

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// overflowingWrites is more than any history of a key holds.
const overflowingWrites = causal.MaxHistory + 176

// runWithoutLatency runs f on a single node, whose writes take no virtual time, so that it is faster than any machine.
func runWithoutLatency(t *testing.T, bucket ring.Bucket, f func(t *testing.T, n *nodetest.Node, key storage.Key)) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), bucket))(t)
		time.Sleep(time.Second)
		f(t, c.Nodes[0], storage.Key{Bucket: bucket.Name, Key: "k"})
	})
}

// repeatConcurrently divides the given number of calls among the writers. A writer stops at its first error.
func repeatConcurrently(t *testing.T, writers, calls int, write func() error) {
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() {
			time.Sleep(time.Duration(i) * time.Microsecond) // so that admission control rejects none
			for range calls / writers {
				if err := write(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func incrementByUpdate(t *testing.T, n *nodetest.Node, key storage.Key) error {
	_, err := request.Update(t.Context(), bucketKeys{n, key.Bucket}, key.Key, func(siblings []request.Sibling) ([]byte, error) {
		if len(siblings) == 0 {
			return []byte("1"), nil
		}
		count, err := strconv.Atoi(string(siblings[0].Data))
		return []byte(strconv.Itoa(count + 1)), err
	})
	return err
}

// However fast the writers of a linearizable key are, none is rejected, and each update counts once.
func TestPacing_UpdatesCountOnce(t *testing.T) {
	for _, writers := range []int{1, 8} {
		runWithoutLatency(t, nodetest.LinearizableBucket, func(t *testing.T, n *nodetest.Node, key storage.Key) {
			repeatConcurrently(t, writers, overflowingWrites, func() error { return incrementByUpdate(t, n, key) })
			if got := n.ReadValue(t, key); got != strconv.Itoa(overflowingWrites) {
				t.Errorf("%d writers counted to %s, want %d", writers, got, overflowingWrites)
			}
		})
	}
}

// The writes that wait for the key count too, because they enter its history before the next one that arrives.
func TestPacing_ManyWriters(t *testing.T) {
	runWithoutLatency(t, nodetest.LinearizableBucket, func(t *testing.T, n *nodetest.Node, _ storage.Key) {
		repeatConcurrently(t, 400, 2000, func() error {
			_, err := n.PutRegister(t, "v", request.WriteOptions{})
			return err
		})
	})
}

// A writer of 3,000 writes per second never waits. A faster one keeps that rate, and needs no long timeout.
func TestPacing_DelaysOnlyFastWriters(t *testing.T) {
	const interval = time.Second / 3000
	for _, pause := range []time.Duration{interval, 0} {
		runWithoutLatency(t, nodetest.LinearizableBucket, func(t *testing.T, n *nodetest.Node, _ storage.Key) {
			began := time.Now()
			for range overflowingWrites {
				must.Get(n.PutRegister(t, "v", request.WriteOptions{Timeout: 20 * time.Millisecond}))(t)
				time.Sleep(pause)
			}
			if took := time.Since(began); took > overflowingWrites*interval+time.Millisecond { // less than one delay
				t.Errorf("with pauses of %v, %d writes took %v of virtual time", pause, overflowingWrites, took)
			}
		})
	}
}

// A first attempt that the history cannot vouch for has stored nothing, whereas the outcome of a retry is unknown.
func TestPacing_OverflowIsOverload(t *testing.T) {
	runWithoutLatency(t, nodetest.LinearizableBucket, func(t *testing.T, n *nodetest.Node, _ storage.Key) {
		began := time.Now()
		n.OverwriteRegister(t, overflowingWrites)

		_, err := n.PutRegister(t, "first", request.WriteOptions{OpID: "op", Attempt: request.Attempt{Delay: time.Since(began)}})
		if !errors.Is(err, request.ErrOverload) || request.OutcomeOf(err) != request.None {
			t.Errorf("the first attempt returned %v", err)
		}
		_, err = n.PutRegister(t, "first", request.WriteOptions{OpID: "op", RetryAge: time.Since(began)})
		if !errors.Is(err, request.ErrWriteConflict) {
			t.Errorf("the retry returned %v", err)
		}
		n.ExpectRegister(t, "later")
	})
}

// The items of a batch that has no other run are paced like single writes.
func TestPacing_Batches(t *testing.T) {
	runWithoutLatency(t, nodetest.LinearizableBucket, func(t *testing.T, n *nodetest.Node, key storage.Key) {
		items := slices.Repeat([]request.Item{{Put: key.Key}}, overflowingWrites/2)
		var stored atomic.Int64
		for range 2 {
			request.RunBatch(t.Context(), n.Coordinator, key.Bucket, items, request.BatchOptions{}, func(_ int, r request.BatchResult) {
				if r.Err == nil {
					stored.Add(1)
				}
			})
		}
		if stored.Load() != overflowingWrites {
			t.Errorf("%d of %d items were stored", stored.Load(), overflowingWrites)
		}
	})
}

// The other histories of a key, which are its recent operations, its pins and the increments of a counter, limit only
// retries. They reject no first attempt.
func TestPacing_OtherBucketsNeedNone(t *testing.T) {
	const writes = 2 * causal.MaxPins
	for policy, want := range map[string]string{ring.PolicyLWW: "512", ring.PolicySiblings: "512", ring.PolicyMerge: `{"n":512}`} {
		runWithoutLatency(t, ring.Bucket{Name: "b", Policy: policy}, func(t *testing.T, n *nodetest.Node, key storage.Key) {
			for i := range writes {
				if policy == ring.PolicyMerge {
					must.Do(t, n.MergeUpdate(t, key, `{"inc":{"n":1}}`, request.WriteOptions{OpID: strconv.Itoa(i)}))
				} else {
					must.Do(t, incrementByUpdate(t, n, key))
				}
			}
			if got := n.ReadValue(t, key); got != want {
				t.Errorf("%s: the value is %s, want %s", policy, got, want)
			}
		})
	}
}
