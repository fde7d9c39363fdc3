package replication

import (
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/storage/clock"
)

// A burst takes one line for its first request and one for the rest, which a shutdown does not lose. Only the summary of a
// whole interval is a warning.
func TestSlowLog_SummarizesBursts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		lifecycle := background.NewLifecycle(clock.System{}, 1, new(atomic.Int64))
		l := &slowLog{clock: clock.System{}, lifecycle: lifecycle, log: slog.New(slog.NewTextHandler(&out, nil))}
		record := func(all ...time.Duration) {
			for _, took := range all {
				l.record(took, func() []any { return []any{slog.Duration("took", took)} })
			}
		}

		record(1, 2, 9, 3)
		time.Sleep(3 * slowLogInterval)
		record(4, 5)
		must.Do(t, lifecycle.Close())
		lifecycle.Wait()

		got := strings.Join(regexp.MustCompile(`WARN|(count=\d+ )?took=\w+`).FindAllString(out.String(), -1), ", ")
		if want := "took=1ns, WARN, count=3 took=9ns, took=4ns, count=1 took=5ns"; got != want {
			t.Errorf("logged %q, want %q", got, want)
		}
	})
}
