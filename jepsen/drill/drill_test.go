//go:build unix

package drill

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// Each drill once, with short parts: that it tells its story to the end, and that this
// build keeps the promise.
func TestDrills(t *testing.T) {
	must.HaveTime(t)
	for name, run := range map[string]func(context.Context, Options) (bool, error){"checkout": Checkout, "rolling": Rolling, "rules": Rules, "surge": Surge} {
		t.Run(name, func(t *testing.T) {
			phase := time.Second
			if name != "surge" { // which leaves the others nothing of the machine
				t.Parallel()
				phase /= 2
			}
			var told strings.Builder
			held, err := run(t.Context(), Options{Dir: t.TempDir(), Phase: phase, Out: &told, Counted: true, Restarts: 3})
			if err != nil || !held {
				t.Errorf("held: %v, error %v; it told:\n%s", held, err, &told)
			}
			t.Logf("it told:\n%s", &told)
		})
	}
}
