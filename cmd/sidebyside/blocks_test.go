package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// Void blocks are repeated, until they would be more than a third of all.
func TestBlocks_RepeatVoid(t *testing.T) {
	for name, tc := range map[string]struct {
		void   []int // indexes of the void blocks
		blocks int
		err    error
	}{
		"quiet":             {nil, 4, nil},
		"a third void":      {[]int{0, 3}, 6, nil},
		"over a third void": {[]int{0, 1, 3}, 4, errTooNoisy},
	} {
		b := benchmark{options: options{rounds: 4}, log: io.Discard}
		err := b.runBlocks(allSystems(), func([]system) (block, error) {
			return block{Void: slices.Contains(tc.void, len(b.blocks))}, nil
		})
		if !errors.Is(err, tc.err) || len(b.blocks) != tc.blocks {
			t.Errorf("%s: %d blocks, %v; want %d, %v", name, len(b.blocks), err, tc.blocks, tc.err)
		}
	}
}

// Each block has every system once, and their order varies.
func TestBlocks_ShuffleSystems(t *testing.T) {
	b := benchmark{options: options{rounds: 20}}
	orders := map[string]bool{}
	err := b.runBlocks([]system{{name: "a"}, {name: "b"}, {name: "c"}}, func(order []system) (block, error) {
		names := []string{order[0].name, order[1].name, order[2].name}
		orders[strings.Join(names, "")] = true
		if slices.Sort(names); strings.Join(names, "") != "abc" {
			t.Errorf("a block has the systems %v", names)
		}
		return block{}, nil
	})
	if err != nil || len(orders) < 4 {
		t.Errorf("orders %v, %v; want at least 4", orders, err)
	}
}

// One stalled block in five raises the pooled p99, which a median of p99s would hide. A void block raises only the
// figure beside it.
func TestLatencyRows_PoolValidBlocks(t *testing.T) {
	loop := openLoop{workload: loadgen.Mixes[0], rate: 100}
	b := benchmark{options: options{openLoops: []openLoop{loop}}}
	addBlock := func(isVoid bool, latencies histogram) {
		s := slice{measurement: measurement{System: "Henge", Load: loop.String()}, Latencies: latencies}
		b.blocks = append(b.blocks, block{Slices: []slice{s}, Void: isVoid})
	}
	for range 4 {
		addBlock(false, histogram{1000: 100})
	}
	addBlock(false, histogram{1000: 90, 50_000: 10})
	addBlock(true, histogram{900_000: 100})

	row := b.latencyRows()[0]
	if want := (estimate{Value: 50_000, Low: 1000, High: 50_000}); row.PooledP99 != want {
		t.Errorf("p99 is %+v, want %+v", row.PooledP99, want)
	}
	if row.WithinTarget.Value != 98 || row.P99WithVoid != 900_000 || row.Rounds != 5 {
		t.Errorf("%+v: want 98%% within the target in 5 blocks, and a p99 of 900 ms with the void one", row)
	}
}

func TestHistogram_CountsUnsentRequestsAsSlowest(t *testing.T) {
	h := pool([]histogram{{1000: 98}, newHistogram(loadgen.Result{Unsent: 2})})
	if p99 := h.percentile(99); p99 != failedMicros {
		t.Errorf("p99 is %v µs, want that of a failed request", p99)
	}
}
