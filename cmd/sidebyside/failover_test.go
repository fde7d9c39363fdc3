package main

import (
	"context"
	"strings"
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
				c := &cluster{sys: system{accessPaths: []accessPath{{open: open}}}, config: nodeConfig{Ports: []int{0, 0, 0, 1, 1, 1, 2, 2, 2}}}
				client := timeoutTarget{must.Get(openRetrying(t.Context(), c))(t), failoverDeadline}

				b := benchmark{keys: 10, seconds: 20}
				result := must.Get(loadgen.Run(t.Context(), client, b.newOpenLoad(mixed, 10, failoverDeadline)))(t)

				got := newMeasurement(result)
				slowest := time.Duration(got.Slowest) * time.Microsecond
				if (slowest-tc.slowest).Abs() > tc.slowest/50 || got.Failed != tc.failed || result.Unsent > 0 {
					t.Errorf("slowest %v, %d failed, %d unsent; want %v, %d and 0", slowest, got.Failed, result.Unsent, tc.slowest, tc.failed)
				}
			})
		})
	}
}

func TestFailover_TableShowsEveryRound(t *testing.T) {
	text := formatFailovers([]measurement{
		{System: "Henge", Load: nodeKilled, Slowest: 20e3},
		{System: "Henge", Load: nodeFrozen, Slowest: 300e3},
		{System: "Henge", Load: nodeKilled, Slowest: 9000e3, Failed: 7},
	})
	if want := "| Henge | killed | 20; 9000 | 0; 7 |\n| Henge | frozen | 300 | 0 |\n"; !strings.HasSuffix(text, want) {
		t.Errorf("got %s\nwant it to end with\n%s", text, want)
	}
}

func TestGoodput_ExcludesBacklog(t *testing.T) {
	samples := []loadgen.Sample{{At: 1, Rate: 100}, {At: 2.5, Rate: 20}, {At: 3.5, Rate: 5000}}
	if got := rateUntil(samples, 2); got != 60 {
		t.Errorf("%g per second, want 60", got)
	}
}
