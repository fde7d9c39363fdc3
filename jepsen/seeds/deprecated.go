package seeds

import (
	"os"
	"testing"
)

// IsLong reports whether the environment selects the full test level.
//
// Deprecated: Use Count or Over, which also record that the test depends on the level.
func IsLong() bool {
	return os.Getenv("HENGE_LONG")+os.Getenv("HENGE_SEEDS")+os.Getenv("HENGE_SEED") != ""
}

// Draws returns the given number, or with -short a tenth of it, but at least one.
//
// Deprecated: Use Count.
func Draws(all int) int {
	if testing.Short() {
		return max(1, all/10)
	}
	return all
}
