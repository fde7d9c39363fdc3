package document

import (
	"testing"

	testmust "github.com/hengedb/henge/internal/testutil/must" // this package's tests have a function named must
	"github.com/hengedb/henge/internal/testutil/statespace"
)

// skipUnlessLong skips a slow test at the default level, unless HENGE_SEARCH selects a deeper search.
func skipUnlessLong(t *testing.T) {
	t.Helper()
	if statespace.Depth() == statespace.Quick {
		testmust.SkipUnlessLong(t)
	}
}
