//go:build long

package aging

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// maxGrowth is the factor by which the peak of a measure in a late window may exceed that in an early one.
const maxGrowth = 1.5

// sample has the value of each measure at one time, by name.
type sample map[string]int

// raise sets a measure to value, unless it is larger already.
func (s sample) raise(name string, value int) { s[name] = max(s[name], value) }

// peaks returns the largest value of each measure in a window of samples. Most measures rise until garbage collection
// finds them worth a round, so single samples cannot be compared.
func peaks(window []sample) sample {
	peak := make(sample)
	for _, s := range window {
		for name, value := range s {
			peak.raise(name, value)
		}
	}
	return peak
}

// checkLevel logs the peaks of two windows, and fails for each measure that has grown by more than maxGrowth.
func checkLevel(t *testing.T, earlyWindow, lateWindow []sample) {
	t.Helper()
	early, late := peaks(earlyWindow), peaks(lateWindow)

	var table strings.Builder
	fmt.Fprintf(&table, "%-44s %10s %10s\n", "peak of", "early", "late")
	for _, name := range slices.Sorted(maps.Keys(late)) {
		fmt.Fprintf(&table, "%-44s %10d %10d\n", name, early[name], late[name])
		if float64(late[name]) > maxGrowth*float64(early[name]) {
			t.Errorf("%s grew from %d to %d, by more than %v times", name, early[name], late[name], maxGrowth)
		}
	}
	t.Log("\n" + table.String())
}
