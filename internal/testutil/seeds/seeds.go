package seeds

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Single returns the seed in HENGE_SEED, if it is set. Tests can use it to print more detail for a single seed.
func Single() (seed uint64, ok bool) {
	seed, err := strconv.ParseUint(os.Getenv("HENGE_SEED"), 10, 64)
	return seed, err == nil
}

// defaultRegressionSeeds is how many regression seeds run with HENGE_LONG. The newest are used, because code
// changes alter the run that a seed produces, so old seeds are unlikely to reproduce their bugs.
const defaultRegressionSeeds = 1

// Count returns the number of iterations for a randomized test: the given number at the full level, and otherwise a
// tenth of it, but at least one.
func Count(t testing.TB, full int) int {
	if must.IsLong(t) {
		return full
	}
	return max(1, full/10)
}

// Next returns the seed for one run of a randomized test. It is fixed at the default level and random at the full level,
// unless HENGE_SEED sets it.
func Next(t testing.TB) uint64 {
	if seed, ok := Single(); ok {
		return seed
	}
	if !must.IsLong(t) {
		return 1
	}

	seed := rand.Uint64()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat this run with HENGE_LONG=1 HENGE_SEED=%d", seed)
		}
	})
	return seed
}

// Over calls the given function with the test's regression seeds (seeds that failed in the past) and then with fresh
// seeds. It stops at the first seed that fails, and saves that as a regression seed.
//
// The default level runs a tenth of minSeeds, but at least one, and no regression seeds, so that every machine runs the
// same seeds. At the full level, HENGE_SEEDS sets the number of fresh seeds. If it is unset, Over continues until budget
// has elapsed and minSeeds have run. If two thirds of the timeout of go test have passed before then, it skips the rest
// of the test, because on a slow machine fewer seeds are better than a timeout, which discards all results.
func Over(t *testing.T, budget time.Duration, minSeeds uint64, try func(t *testing.T, seed uint64)) {
	t.Helper()
	OverUntil(t, budget, minSeeds, func() bool { return true }, try)
}

// maxExtraSeeds bounds the seeds that OverUntil adds. An event that occurs in every third seed is missed by that many
// with a probability of 1 in 190,000.
const maxExtraSeeds = 30

// OverUntil is like Over, but at the full level runs up to 30 seeds beyond minSeeds while covered returns false, unless
// HENGE_SEEDS is set. It is for tests that require certain events: no fixed set of seeds guarantees them, because the
// run that a seed produces changes with the code and with the machine's load.
func OverUntil(t *testing.T, budget time.Duration, minSeeds uint64, covered func() bool, try func(t *testing.T, seed uint64)) {
	t.Helper()
	if seed, ok := Single(); ok {
		try(t, seed)
		return
	}

	began := time.Now()
	exactCount := envUint(t, "HENGE_SEEDS", 0)
	from := envUint(t, "HENGE_FROM", 1)
	regressions := loadRegressionSeeds(t)
	if !must.IsLong(t) {
		exactCount = max(1, minSeeds/10)
		regressions = nil
	}
	if exactCount > 0 {
		minSeeds = exactCount
	} else {
		regressions = regressions[max(0, len(regressions)-defaultRegressionSeeds):]
	}

	var done uint64
	run := func(seed uint64) {
		if exactCount == 0 && isNearTimeout(t) {
			// .ci/run lists these lines in its summary.
			t.Skipf("skipped: %s ran out of time after %d seeds (its minimum is %d); raise -timeout", t.Name(), done, minSeeds)
		}
		try(t, seed)
		if t.Failed() {
			saveRegressionSeed(t, seed)
			t.Fatalf("seed %d failed; rerun it with HENGE_SEED=%d", seed, seed)
		}
	}
	wantsMore := func() bool {
		switch {
		case done < minSeeds:
			return true
		case exactCount > 0:
			return false
		case time.Since(began) < budget:
			return true
		}
		return done < minSeeds+maxExtraSeeds && !covered()
	}

	for _, seed := range regressions {
		run(seed)
	}
	for ; wantsMore(); done++ {
		run(from + done)
	}
	t.Logf("%d seeds from %d and %d regression seeds in %v", done, from, len(regressions), time.Since(began).Round(time.Millisecond))
}

var processStart = time.Now()

// isNearTimeout reports whether two thirds of the test binary's timeout have passed.
func isNearTimeout(t *testing.T) bool {
	deadline, limited := t.Deadline()
	return limited && time.Until(deadline) < deadline.Sub(processStart)/3
}

// envUint returns the value of a numeric environment variable, or fallback if it is unset.
func envUint(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q: want a number", name, text)
	}
	return n
}

func seedFile(t *testing.T) string { return filepath.Join("testdata", "seeds", t.Name()) }

// loadRegressionSeeds returns the seeds in the test's seed file, if it has one.
func loadRegressionSeeds(t *testing.T) []uint64 {
	t.Helper()
	raw, err := os.ReadFile(seedFile(t))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	seeds, err := parseSeeds(string(raw))
	if err != nil {
		t.Fatalf("%s: %v", seedFile(t), err)
	}
	return seeds
}

func parseSeeds(text string) ([]uint64, error) {
	var seeds []uint64
	for line := range strings.Lines(text) {
		word, _, _ := strings.Cut(line, "#")
		word = strings.TrimSpace(word)
		if word == "" {
			continue
		}
		seed, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("invalid seed %q", word)
		}
		seeds = append(seeds, seed)
	}
	return seeds, nil
}

// saveRegressionSeed appends seed to the test's seed file, unless it is already listed.
func saveRegressionSeed(t *testing.T, seed uint64) {
	t.Helper()
	if slices.Contains(loadRegressionSeeds(t), seed) {
		return
	}

	path := seedFile(t)
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = fmt.Fprintf(f, "%d # describe the failure, or delete this line once a directed test covers it\n", seed)
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
	}
	t.Logf("saving seed %d to %s (error: %v)", seed, path, err)
}
