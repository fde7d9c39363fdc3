package drill

import (
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

// The test spends a single night of the drill.
// Other nights take longer, and some need rights.
func TestTheAdviceOfANightWorksAsPrinted(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	replaced := slices.DeleteFunc(nights(), func(n night) bool { return !strings.Contains(n.types, "replace n3 n4") })
	var told strings.Builder
	held, err := watch(t.Context(), Options{Dir: t.TempDir(), Out: &told}, nil, replaced)
	if err != nil || !held || len(replaced) != 1 {
		t.Errorf("held: %v, error %v; it told:\n%s", held, err, &told)
	}
	t.Logf("it told:\n%s", &told)
}
