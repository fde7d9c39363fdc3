package report

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/chart"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// minuteOfOps returns a 60 s run that alternates between a get and a put every 10 ms. From 20 s to 30 s, gets take 100
// ms instead of 1 ms and puts fail.
func minuteOfOps() completedOps {
	var r history.Recorder
	for i := range 6000 {
		at, took, end := time.Duration(i)*10*time.Millisecond, time.Millisecond, history.OK
		op := history.Op{Process: i, Bucket: "b", Key: "k", F: history.Get}
		if i%2 == 1 {
			op.F = history.Put
		}
		if broken := at >= 20*time.Second && at < 30*time.Second; broken && op.F == history.Put {
			end = history.Fail
		} else if broken {
			took *= 100
		}
		op.Type, op.T = history.Invoke, at
		r.Add(op)
		op.Type, op.T = end, at+took
		r.Add(op)
	}
	r.Add(history.Op{Process: 6000, Bucket: "b", Key: "k", F: history.Get, Type: history.Invoke, T: time.Hour}) // never completes
	return newCompletedOps(evidence.Run{History: r.History()})
}

// valueAt returns the first value of the named series at or after the given time.
func valueAt(t *testing.T, list []chart.Series, name string, seconds float64) float64 {
	t.Helper()
	for _, s := range list {
		for _, p := range s.Points {
			if s.Name == name && p.X >= seconds {
				return p.Y
			}
		}
	}
	t.Fatalf("no series %q at %v s", name, seconds)
	return 0
}

func TestPlots_ThroughputPerWindow(t *testing.T) {
	rate := minuteOfOps().throughputSeries()
	for _, test := range []struct {
		name               string
		well, broken, last float64
	}{
		{"get ok", 50, 50, 50},
		{"put ok", 50, 0, 50},
		{"put fail", 0, 50, 0},
	} {
		for seconds, want := range map[float64]float64{10: test.well, 25: test.broken, 59.5: test.last} {
			if got := valueAt(t, rate, test.name, seconds); got < 0.95*want || got > 1.05*want {
				t.Errorf("%s at %v s is %v; want %v", test.name, seconds, got, want)
			}
		}
	}
}

func TestPlots_LatencyIsDownsampled(t *testing.T) {
	for _, s := range minuteOfOps().latencySeries() {
		want := map[string]int{"get ok": maxPoints, "put ok": maxPoints, "put fail": 500}[s.Name]
		if len(s.Points) != want {
			t.Errorf("%s has %d points; want %d", s.Name, len(s.Points), want)
		}
		if strings.HasSuffix(s.Name, "ok") && s.Points[want-1].X < 59.9 {
			t.Errorf("%s ends at %v s", s.Name, s.Points[want-1].X)
		}
	}
}
