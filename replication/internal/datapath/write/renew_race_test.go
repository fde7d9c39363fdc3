//go:build long

package write

import (
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// A missed renewal is carried along a chain of updates, but not past a blind put or a later renewal.
func TestLineage_HasMissed(t *testing.T) {
	revision := func(counter uint64, op byte, expiry int64) causal.Revision {
		return causal.Revision{Dot: causal.Dot{Actor: 7, Counter: counter}, Op: causal.OpID{op}, Expiry: expiry}
	}
	var l updateLineage
	l.add(revision(2, 0, 0).Dot, revision(1, 5, 0))
	l.add(revision(3, 0, 0).Dot, revision(2, 0, 0))
	l.add(revision(5, 0, 0).Dot, revision(4, 0, 0)) // 4 is a blind put
	renewal := revision(1, 6, 1000)
	for name, tc := range map[string]struct {
		current, reported causal.Revision
		want              bool
	}{
		"one update":               {revision(2, 0, 0), renewal, true},
		"two updates":              {revision(3, 0, 0), renewal, true},
		"blind put":                {revision(4, 0, 0), renewal, false},
		"update after a blind put": {revision(5, 0, 0), renewal, false},
		"renewed since":            {revision(3, 1, 2000), renewal, false},
		"older revision":           {revision(2, 0, 0), revision(1, 4, 1000), false},
		"deleted":                  {causal.Revision{}, renewal, false},
	} {
		if got := l.hasMissed(tc.current, tc.reported); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
