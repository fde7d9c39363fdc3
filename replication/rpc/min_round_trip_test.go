package rpc

import (
	"testing"
	"time"
)

// The minimum ignores slow samples, and follows a route that has become longer once a window has passed and enough
// samples confirm it.
func TestMinRoundTrip_Window(t *testing.T) {
	var e Endpoint
	now := time.Unix(1000, 0)
	for i, step := range []struct{ after, sample, want time.Duration }{
		{0, 40, 40}, {time.Second, 30, 30}, {time.Second, 900, 30},
		{time.Second, 900, 30}, {time.Second, 900, 30}, {time.Second, 31, 30},
		{minimumWindow, 80, 31}, {time.Second, 81, 31}, {time.Second, 82, 80}, {time.Second, 1, 1},
	} {
		now = now.Add(step.after)
		if e.roundTrips.observe(2, step.sample, now); e.MinRoundTrip(2) != step.want {
			t.Errorf("after sample %d: minimum is %v, want %v", i, e.MinRoundTrip(2), step.want)
		}
	}
}
