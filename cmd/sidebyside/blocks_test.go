package main

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// A probe voids its block if the machine is slow or busy. The limits are written out, so that they cannot change unnoticed.
func TestProbe_IsNoisy(t *testing.T) {
	for name, tc := range map[string]struct {
		probe probe
		want  bool
	}{
		"quiet":           {probe{SyncP99: 1000}, false},
		"at every limit":  {probe{SyncP99: 5000, ForeignCores: 0.2}, false},
		"slow fsyncs":     {probe{SyncP99: 5100}, true},
		"another program": {probe{ForeignCores: 0.21}, true},
	} {
		if got := tc.probe.isNoisy(); got != tc.want {
			t.Errorf("%s: noisy is %v, want %v: %v", name, got, tc.want, tc.probe)
		}
	}
}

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
		b := benchmark{rounds: 4, log: io.Discard}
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
	b := benchmark{rounds: 20}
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
	b := benchmark{openLoops: []openLoop{loop}}
	addBlock := func(isVoid bool, latencies histogram) {
		s := slice{System: "Henge", Load: loop.String(), Latencies: map[string]histogram{"put": latencies}}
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

// A p99 is compared with the floor's under the same load, in the valid blocks only.
func TestLatencyRows_CompareWithFloor(t *testing.T) {
	loop := openLoop{workload: loadgen.Mixes[0], rate: 100}
	sliceOf := func(system, load string, latencies histogram) slice {
		return slice{System: system, Load: load, Latencies: map[string]histogram{"put": latencies}}
	}
	b := benchmark{openLoops: []openLoop{loop}, blocks: []block{
		{Slices: []slice{sliceOf("Henge", loop.String(), histogram{6000: 100}), sliceOf(floorName, "another load", histogram{9000: 100})}},
		{Slices: []slice{sliceOf(floorName, loop.String(), histogram{9000: 100})}, Void: true},
	}}
	expectCell := func(want string) {
		t.Helper()
		if cells := strings.Join(b.latencyRows()[0].cells(), " | "); !strings.Contains(cells, want) {
			t.Errorf("the row lacks %q: %s", want, cells)
		}
	}

	expectCell("not measured")
	b.blocks[0].Slices = append(b.blocks[0].Slices, sliceOf(floorName, loop.String(), histogram{2000: 100}))
	expectCell("(ratio 3.0)")
}

func TestHistogram_CountsUnsentRequestsAsSlowest(t *testing.T) {
	h := pool([]histogram{{1000: 98}, newHistogram(loadgen.Result{Unsent: 2})})
	if p99 := h.percentile(99); p99 != failedMicros {
		t.Errorf("p99 is %v µs, want that of a failed request", p99)
	}
}
