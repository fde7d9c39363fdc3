//go:build unix && long

package drill

import (
	"context"
	"flag"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// TestMain runs at least four tests at once by default, because the drills mostly wait for the nodes' timers.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(runtime.GOMAXPROCS(0), 4))); err != nil {
		panic(err)
	}
	os.Exit(cluster.Main(m))
}

// Each drill runs to completion with short phases, and its checks pass.
func TestDrills(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, run := range map[string]func(context.Context, Options) (bool, error){"checkout": Checkout, "rolling": Rolling, "rules": Rules, "surge": Surge} {
		t.Run(name, func(t *testing.T) {
			phase := time.Second
			if name != "surge" { // surge saturates the CPU, so it must run alone
				t.Parallel()
				phase /= 2
			}
			var output strings.Builder
			passed, err := run(t.Context(), Options{Dir: t.TempDir(), Phase: phase, Out: &output, Counted: true, Restarts: 3})
			if err != nil || !passed {
				t.Errorf("passed: %v, error %v; output:\n%s", passed, err, &output)
			}
			t.Logf("output:\n%s", &output)
		})
	}
}

// No request fails while a cluster of the previous release is upgraded, rolled back, upgraded again and finalized.
func TestUpgrade_FromPreviousRelease(t *testing.T) {
	must.SkipUnlessLong(t)
	var output strings.Builder
	passed, err := Upgrade(t.Context(), Options{
		Dir: t.TempDir(), Binary: cluster.Built(t), Old: cluster.PreviousRelease.Built(t), Phase: time.Second, Out: &output, Counted: true,
	})
	if err != nil || !passed {
		t.Errorf("passed: %v, error %v", passed, err)
	}
	t.Logf("output:\n%s", &output)
}
