package seeds

import (
	"slices"
	"testing"
	"time"
)

func TestParseSeeds_OnePerLine(t *testing.T) {
	got, err := parseSeeds("# those that failed\n17 # lost a put\n\n  4\n")
	if err != nil || !slices.Equal(got, []uint64{17, 4}) {
		t.Errorf("got %v, %v; want 17 and 4", got, err)
	}
	if got, err := parseSeeds("seventeen # lost a put\n"); err == nil {
		t.Errorf("got %v, want an error", got)
	}
}

// Neither the time budget nor missing events add seeds at the default level.
func TestOverUntil_DefaultLevelHasFixedSeeds(t *testing.T) {
	for _, name := range []string{"HENGE_LONG", "HENGE_SEED", "HENGE_SEEDS", "HENGE_FROM"} {
		t.Setenv(name, "")
	}
	var got []uint64
	OverUntil(t, time.Second, 30, func() bool { return false }, func(_ *testing.T, seed uint64) { got = append(got, seed) })
	if !slices.Equal(got, []uint64{1, 2, 3}) {
		t.Errorf("ran %d seeds, want seeds 1 to 3", len(got))
	}
}

func TestOverUntil_AddsSeedsUntilCovered(t *testing.T) {
	t.Setenv("HENGE_LONG", "1")
	t.Setenv("HENGE_SEED", "")
	for _, c := range []struct {
		exact        string
		needed, want int
	}{{"", 0, 2}, {"", 7, 7}, {"", 1000, 2 + maxExtraSeeds}, {"3", 7, 3}} {
		t.Setenv("HENGE_SEEDS", c.exact)
		ran := 0
		OverUntil(t, 0, 2, func() bool { return ran >= c.needed }, func(*testing.T, uint64) { ran++ })
		if ran != c.want {
			t.Errorf("HENGE_SEEDS=%q, covered after %d seeds: ran %d, want %d", c.exact, c.needed, ran, c.want)
		}
	}
}

// The test is skipped, so that its checks of coverage do not fail for lack of seeds.
func TestOver_SkipsNearTimeout(t *testing.T) {
	deadline, limited := t.Deadline()
	if !limited {
		t.Skip("go test runs without a timeout")
	}
	t.Setenv("HENGE_SEED", "")
	t.Setenv("HENGE_SEEDS", "")
	t.Setenv("HENGE_LONG", "1")
	defer func(actual time.Time) { processStart = actual }(processStart)
	ran, returned := 0, false
	t.Run("slow", func(t *testing.T) {
		Over(t, 0, 50, func(*testing.T, uint64) { ran, processStart = ran+1, deadline.Add(-4*time.Until(deadline)) })
		returned = true
	})
	if ran != 1 || returned {
		t.Errorf("ran %d seeds, returned %v; want a skip after the first", ran, returned)
	}
}

func TestOver_RegressionSeedsFirst(t *testing.T) {
	t.Setenv("HENGE_SEED", "")
	t.Setenv("HENGE_SEEDS", "3")
	t.Setenv("HENGE_FROM", "10")
	var got []uint64
	Over(t, 0, 1, func(_ *testing.T, seed uint64) { got = append(got, seed) })
	if want := []uint64{8, 10, 11, 12}; !slices.Equal(got, want) {
		t.Errorf("ran %v, want %v", got, want)
	}
	t.Setenv("HENGE_SEED", "5")
	got = nil
	Over(t, 0, 1, func(_ *testing.T, seed uint64) { got = append(got, seed) })
	if want := []uint64{5}; !slices.Equal(got, want) {
		t.Errorf("ran %v, want %v", got, want)
	}
}
