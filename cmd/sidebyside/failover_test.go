package main

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/testutil/must"
)

// frozenTarget never responds if isFrozen is set.
type frozenTarget struct{ isFrozen bool }

func (f frozenTarget) Get(ctx context.Context, _ string) error {
	if f.isFrozen {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (f frozenTarget) Put(ctx context.Context, key string, _ []byte) error { return f.Get(ctx, key) }
func (frozenTarget) Close() error                                          { return nil }

// The slowest request shows an outage even if most requests are not affected, and even if the affected ones fail.
func TestFailover_ReportsSlowestRequest(t *testing.T) {
	for name, tc := range map[string]struct {
		frozenNodes int
		slowest     time.Duration
		failed      int64
	}{
		"one node":  {1, attemptTimeout + retryPause, 0},
		"all nodes": {nodes, failoverDeadline, 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Node i listens on port i.
				open := func(_ context.Context, s nodeConfig) (target, error) {
					return frozenTarget{s.port(0, clientPort) < tc.frozenNodes}, nil
				}
				c := &cluster{sys: system{open: open}, config: nodeConfig{Ports: []int{0, 0, 0, 1, 1, 1, 2, 2, 2}}}
				client := timeoutTarget{must.Get(openRetrying(t.Context(), c))(t), failoverDeadline}

				b := benchmark{keys: 10}
				result := must.Get(loadgen.Run(t.Context(), client, toOpenLoop(b.newLoad(mixed, 1), 10, 20*time.Second, failoverDeadline)))(t)

				got := newMeasurement(result)
				slowest := time.Duration(got.Slowest) * time.Microsecond
				if (slowest-tc.slowest).Abs() > tc.slowest/50 || got.Failed != tc.failed || result.Unsent > 0 {
					t.Errorf("slowest %v, %d failed, %d unsent; want %v, %d and 0", slowest, got.Failed, result.Unsent, tc.slowest, tc.failed)
				}
			})
		})
	}
}

func TestGoodput_ExcludesBacklog(t *testing.T) {
	samples := []loadgen.Sample{{At: 1, Rate: 100}, {At: 2.5, Rate: 20}, {At: 3.5, Rate: 5000}}
	if got := rateUntil(samples, 2); got != 60 {
		t.Errorf("%g per second, want 60", got)
	}
}

// A kill replaces one process and a freeze none, and every system is whole again afterwards, so that it can take
// another turn.
func TestFailover_ClusterRecovers(t *testing.T) {
	must.SkipUnlessLong(t)
	if !hengeSystem().canFailOver() {
		t.Skip("node processes can be identified only on Linux")
	}
	binary := hengeBinary(t)

	// The turns mostly wait, so the systems take theirs at the same time even under -parallel 1.
	var systems sync.WaitGroup
	for _, name := range []string{hengeCommand, hengeLinearizable, etcdName, "nats-sync"} {
		systems.Go(func() {
			t.Run(name, func(t *testing.T) { checkRecovery(t, startTestCluster(t, name, binary)) })
		})
	}
	systems.Wait()
}

func checkRecovery(t *testing.T, c *cluster) {
	b, _ := newTestBenchmark(t, "-cases", "kill,freeze", "-keys", "50")
	must.Do(t, fillCluster(t.Context(), c, b.chosenLoads()))

	for i, wantReplaced := range []int{1, 0} {
		l := b.chosenLoads()[i]
		before := c.nodePIDs()
		must.Do(t, b.takeTurn(t.Context(), c, l, 1))

		after := c.nodePIDs()
		replaced := slices.DeleteFunc(slices.Clone(after), func(pid int) bool { return slices.Contains(before, pid) })
		if len(after) != nodes || len(replaced) != wantReplaced {
			t.Errorf("%s: the processes were %v and are %v, want %d replaced", l.title, before, after, wantReplaced)
		}
		if p := b.points[i]; p.Rate == 0 || p.Slowest == 0 {
			t.Errorf("%+v: want successful requests, and the slowest one", p)
		}
	}
}
