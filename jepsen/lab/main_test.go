package lab

import (
	"os"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/hengedb/henge/jepsen/seeds"
)

// A simulation is one world, whose goroutines mostly wait for each other: on two
// processors it takes twice the processor time of one, to wake them over and over, and is
// hardly sooner done. Whoever has more runs more simulations. Its heap is small and
// short-lived: collected at the usual pace it costs a fifth of a brief one's time.
func TestMain(m *testing.M) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1)
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	os.Exit(m.Run())
}

// demand fails if no run has met one of the events. A seed alone, and the few of -short, need not meet all.
func (s *Sometimes) demand(t *testing.T, events ...string) {
	t.Helper()
	t.Log(s.Counts())
	if _, alone := seeds.Single(); alone || testing.Short() {
		return
	}
	if missing := s.Missing(events...); len(missing) > 0 {
		t.Errorf("never happened: %q", missing)
	}
}
