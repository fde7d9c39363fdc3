//go:build unix && long

package drill

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// perByteCPU allows about 300 puts of 1 KiB per second. Unlike with slowCPU, that does not depend on how many of them share
// a message.
var perByteCPU = sim.CPUCost{PerKiB: 1200 * time.Microsecond}

// bucketFunc returns a bucket of an embedded node or a Go client.
type bucketFunc func(name string) kv.ExtendedBucket

// forEachCaller runs a test with an embedded node, and with a Go client that has no timeout. The cluster has
// the linearizable buckets "records" and "claims".
func forEachCaller(t *testing.T, cpu sim.CPUCost, test func(t *testing.T, bucket bucketFunc)) {
	for _, caller := range []string{"embedded", "client"} {
		t.Run(caller, func(t *testing.T) {
			simulate(t, func(t *testing.T, _ *scenario, l *sim.Lab) error {
				c := must.Get(newLabTarget(t, l).newClient(0))(t)
				for _, name := range []string{"records", "claims"} {
					must.Get(c.CreateBucket(t.Context(), name, client.BucketChange{Linearizable: new(true)}))(t)
				}
				time.Sleep(time.Second)
				for _, n := range l.Nodes() {
					n.SetCPUCost(cpu)
				}

				test(t, func(name string) kv.ExtendedBucket {
					if caller == "client" {
						return c.Bucket(name)
					}
					return l.Nodes()[0].Process().Bucket(name)
				})
				return c.Close()
			})
		})
	}
}

func putNumbered(ctx context.Context, bucket bucketFunc, i int) error {
	_, err := bucket("default").Put(ctx, strconv.Itoa(i), make([]byte, 1<<10), request.WriteOptions{})
	return err
}

func updateNumbered(ctx context.Context, bucket bucketFunc, i int) error {
	_, err := request.Update(ctx, bucket("default"), strconv.Itoa(i), func([]request.Sibling) ([]byte, error) { return []byte("v"), nil })
	return err
}

func createUnique(ctx context.Context, bucket bucketFunc, i int) error {
	names := kv.Unique[string]{Records: bucket("records"), Claims: bucket("claims"), Value: func(name string) string { return name }}
	return names.Create(ctx, strconv.Itoa(i), strconv.Itoa(i))
}

// batchTo returns a call that puts 100 keys.
func batchTo(name string) func(context.Context, bucketFunc, int) error {
	return func(ctx context.Context, bucket bucketFunc, i int) error {
		items := make([]request.Item, 100)
		for j := range items {
			items[j] = request.Item{Put: strconv.Itoa(i*len(items) + j), Value: make([]byte, 2<<10)}
		}
		for _, result := range bucket(name).Batch(ctx, items, request.BatchOptions{}) {
			if result.Err != nil {
				return result.Err
			}
		}
		return nil
	}
}

// startBurst starts the given number of calls at once.
func startBurst(ctx context.Context, calls int, call func(context.Context, int) error) *loadGenerator {
	g := &loadGenerator{call: call}
	for range calls {
		g.wg.Go(func() { g.makeCall(ctx, time.Now()) })
	}
	return g
}

// A burst without deadlines has no failure, although it outlasts the default timeouts. Nor has a call with a deadline that
// is made meanwhile.
func TestBurst_Simulated(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		call        func(context.Context, bucketFunc, int) error
		calls       int
		cpu         sim.CPUCost
		minDuration time.Duration
	}{
		"puts":                 {putNumbered, 12_000, perByteCPU, 30 * time.Second},
		"updates":              {updateNumbered, 4000, slowCPU, client.DefaultTimeout},
		"unique_values":        {createUnique, 2000, slowCPU, client.DefaultTimeout},
		"batches":              {batchTo("default"), 300, slowCPU, client.DefaultTimeout},
		"linearizable_batches": {batchTo("records"), 60, slowCPU, client.DefaultTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			forEachCaller(t, tc.cpu, func(t *testing.T, bucket bucketFunc) {
				began := time.Now()
				burst := startBurst(t.Context(), tc.calls, func(ctx context.Context, i int) error { return tc.call(ctx, bucket, i) })

				time.Sleep(3 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				if err := putNumbered(ctx, bucket, -1); err != nil {
					t.Errorf("a put with a deadline: %v", err)
				}

				err := burst.wait()
				t.Logf("%d of %d calls failed in %v", burst.failed.Load(), tc.calls, time.Since(began))
				if err != nil || time.Since(began) < tc.minDuration {
					t.Errorf("want no failure in at least %v; the first error is %v", tc.minDuration, err)
				}
			})
		})
	}
}

// At three times the capacity, most of that capacity goes to calls that succeed early in their time, once the overload has
// been detected. The measurement is long enough to include its next detection.
func TestOverload_TimelySuccesses(t *testing.T) {
	must.SkipUnlessLong(t)
	const timeout, length = 2 * time.Second, 42 * time.Second
	forEachCaller(t, perByteCPU, func(t *testing.T, bucket bucketFunc) {
		var timely atomic.Int64
		load := loadGenerator{call: func(ctx context.Context, i int) error {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			began := time.Now()
			err := putNumbered(ctx, bucket, i)
			if err == nil && time.Since(began) < maxTimelyLatency {
				timely.Add(1)
			}
			return err
		}}
		capacity := load.runClosedLoop(t.Context(), 32, 2*time.Second)

		load.runOpenLoop(t.Context(), 3*capacity, 2*timeout)
		timely.Store(0)
		load.runOpenLoop(t.Context(), 3*capacity, length)
		rate := float64(timely.Load()) / length.Seconds()

		t.Logf("%.0f timely successes per second, with a capacity of %.0f", rate, capacity)
		if err := load.wait(); rate < 0.75*capacity || !errors.Is(err, request.ErrOverload) {
			t.Errorf("want 0.75 of the capacity, and the excess rejected; the first error is %v", err)
		}
	})
}
