package streaming

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/ring"
)

// A segment is skipped only if both trees are known, and have the same leaf for it.
func TestDiffLeaves_UnknownTreeDiffersEverywhere(t *testing.T) {
	empty := make([]uint64, ring.SegmentsPerPartition)
	changed := slices.Clone(empty)
	changed[7] = 1

	for name, tc := range map[string]struct {
		a, b []uint64
		want int
	}{
		"equal":          {empty, empty, 0},
		"one leaf":       {empty, changed, 1},
		"first unknown":  {nil, empty, ring.SegmentsPerPartition},
		"second unknown": {empty, nil, ring.SegmentsPerPartition},
	} {
		differing, got := DiffLeaves(tc.a, tc.b), 0
		for i := range ring.Segment(ring.SegmentsPerPartition) {
			if differing.Has(i) {
				got++
			}
		}
		if got != tc.want {
			t.Errorf("%s: %d segments differ, want %d", name, got, tc.want)
		}
	}
}
