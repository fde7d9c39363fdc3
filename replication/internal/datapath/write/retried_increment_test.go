package write_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

const incrementByOne = `{"inc":{"n":1}}`

// A retried increment counts once. It fails with an unknown outcome only if the counter's history no longer reaches back
// to its first attempt, however many increments came before that.
func TestRetriedIncrement_CountsOnce(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		total := 0
		for i, tc := range []struct {
			isStored bool // the first attempt
			others   int
			want     error
		}{{true, 300, request.ErrWriteConflict}, {true, 100, nil}, {false, 220, nil}} {
			time.Sleep(time.Second)
			began := time.Now()
			o := request.WriteOptions{OpID: fmt.Sprint(i)}
			if tc.isStored {
				first := p[0].AttemptWithin(time.Second) // without a deadline, it would leave a replay record
				first.OpID = o.OpID
				must.Do(t, p[0].MergeUpdate(t, key, incrementByOne, first))
			}
			for range tc.others {
				must.Do(t, p[0].MergeUpdate(t, key, incrementByOne, request.WriteOptions{}))
			}

			o.RetryAge = time.Since(began)
			err := p[1].MergeUpdate(t, key, incrementByOne, o)
			if !errors.Is(err, tc.want) || request.OutcomeOf(err) == request.None {
				t.Errorf("%+v: the retry returned %v", tc, err)
			}

			// The history of that counter does not concern the retries of other updates.
			must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"other":1}}`, o))
			total += tc.others + 1
			p[2].ExpectValues(t, key, fmt.Sprintf(`{"n":%d,"other":%d}`, total, i+1))
		}
	})
}

// The coordinator of a busy counter is cut off. Increments that fail over end as unknown only at rates at which the
// counter's history is about as short as the failover.
func TestRetriedIncrement_Failover(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, rate := range []int{100, 300, 500, 1000, 2000} {
		nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			var calls sync.WaitGroup
			var unknown atomic.Int32
			send := func(count int) {
				for i := range count {
					calls.Go(func() {
						err := p[1+i%2].MergeUpdate(t, key, incrementByOne, request.WriteOptions{})
						if errors.Is(err, request.ErrWriteConflict) {
							unknown.Add(1)
						} else if err != nil {
							t.Errorf("at %d increments per second: %v", rate, err)
						}
					})
					time.Sleep(time.Second / time.Duration(rate))
				}
			}

			const before = 600
			send(before)
			c.Disconnect(p[0], p[1:]...)
			send(rate / 2)
			calls.Wait()

			t.Logf("at %d increments per second, %d ended as unknown", rate, unknown.Load())
			if rate <= 500 {
				c.HealAround(p[0], p[1:]...)
				p[2].ExpectValues(t, key, fmt.Sprintf(`{"n":%d}`, before+rate/2))
			}
		})
	}
}
