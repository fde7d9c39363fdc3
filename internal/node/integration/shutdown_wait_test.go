package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// After n3 has begun to shut down, other nodes are stopped or killed. A node waits only if one that stays needs it.
func TestAwaitSafeToStop_OverlappingStops(t *testing.T) {
	const n1, n2, n3 = 0, 1, 2
	for name, tc := range map[string]struct {
		gap         time.Duration
		stop, kill  []int
		wantWaiting []int
	}{
		"second stop during the delay": {gap: 3 * time.Second, stop: []int{n2}, wantWaiting: []int{n2}},
		"two stops at once":            {gap: time.Millisecond, stop: []int{n2}, wantWaiting: []int{n2}},
		"kill during the delay":        {gap: time.Second, kill: []int{n2}, wantWaiting: []int{n3}},
		"the others stop later":        {gap: 7 * time.Second, stop: []int{n1, n2}},
		"all stop at once":             {stop: []int{n1, n2}},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, c *testCluster) {
				nodes := slices.Clone(c.nodes)
				var stops sync.WaitGroup
				defer stops.Wait()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				stop := func(i int) {
					stops.Go(func() {
						err := nodes[i].AwaitSafeToStop(ctx)
						if err == nil {
							err = nodes[i].Drain(ctx)
							c.close(i)
						}
						if err != nil && !errors.Is(err, context.Canceled) {
							t.Errorf("stop %s: %v", hostOf(i), err)
						}
					})
				}

				stop(n3)
				time.Sleep(tc.gap)
				for _, i := range tc.stop {
					stop(i)
				}
				for _, i := range tc.kill {
					c.close(i)
				}

				time.Sleep(8 * time.Second)
				waiting := slices.DeleteFunc(append([]int{n3}, tc.stop...), func(i int) bool { return nodes[i].Err() != nil })
				if !slices.Equal(waiting, tc.wantWaiting) {
					t.Fatalf("the nodes with the indexes %v wait, want %v", waiting, tc.wantWaiting)
				}

				// A node that waits keeps the quorum, and the status says so until its wait is canceled.
				for _, i := range waiting {
					must.Get(nodes[n1].Bucket("default").Put(ctx, "k", []byte("v"), henge.WriteOptions{}))(t)
					if why := must.Get(nodes[n1].View(ctx))(t).Verdict.Why; !strings.Contains(why, hostOf(i)+" waits to shut down (without this node") {
						t.Errorf("the status says %q", why)
					}

					cancel()
					stops.Wait()
					if at := nodes[i].Status(t.Context()).StopRequestedAt; !at.IsZero() {
						t.Errorf("%s still reports the shutdown of %v", hostOf(i), at)
					}
				}
			})
		})
	}
}
