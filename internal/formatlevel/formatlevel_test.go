package formatlevel

import (
	"slices"
	"testing"
)

// A fix waits until the cluster has reached its gate.
func TestWaitingFixes_BelowTheirGates(t *testing.T) {
	table := []gate{{2, "a"}, {3, "b"}, {2, "c"}}
	for level, want := range map[int][]string{1: {"a", "b", "c"}, 2: {"b"}, 3: nil} {
		if got := fixesAbove(level, table); !slices.Equal(got, want) {
			t.Errorf("at level %d, got %q, want %q", level, got, want)
		}
	}
}
