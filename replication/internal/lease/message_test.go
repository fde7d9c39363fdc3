package lease

import (
	"math"
	"slices"
	"testing"
)

// An accepted lease request is within the limits, and survives being encoded again.
func FuzzDecodeRequest(f *testing.F) {
	f.Add(encodeRequest([]partitionRoot{{3, 7}, {300, math.MaxUint64}}))
	f.Add(encodeRequest([]partitionRoot{{durationEntry, math.MaxUint64}, {1, 2}}))
	f.Add(encodeRequest(make([]partitionRoot, maxRootsPerRequest+1)))
	f.Add([]byte{0x80})
	f.Fuzz(func(t *testing.T, b []byte) {
		roots, err := decodeRequest(b)
		if err != nil {
			return
		}
		if again, err := decodeRequest(encodeRequest(roots)); err != nil || !slices.Equal(again, roots) {
			t.Errorf("%v became %v, %v", roots, again, err)
		}
		if d := requestedDuration(roots); d < 0 {
			t.Errorf("the requested duration is %v", d)
		}
		if len(roots) > 0 && roots[0].partition == durationEntry {
			roots = roots[1:]
		}
		if len(roots) > maxRootsPerRequest || slices.ContainsFunc(roots, func(r partitionRoot) bool { return r.partition > maxPartition }) {
			t.Errorf("accepted %d roots: %v", len(roots), roots)
		}
	})
}
