package rpc

import (
	"testing"
	"time"
)

// Messages that one outage held up barely change the timeout, whereas a link that stays slow raises it.
func TestRoundTrip_Outliers(t *testing.T) {
	const slow = 400 * time.Millisecond
	for name, tc := range map[string]struct {
		gap       time.Duration // between the arrivals of the slow samples
		wantAbove bool
	}{"one outage": {time.Millisecond, false}, "slow link": {slow, true}} {
		var e Endpoint
		now := time.Unix(1, 0)
		e.roundTrips.observe(1, time.Millisecond, now)
		for range 2 {
			now = now.Add(tc.gap)
			e.roundTrips.observe(1, slow, now)
		}
		smoothed, deviation := e.RoundTrip(1)
		if timeout := smoothed + 4*deviation; (timeout > slow) != tc.wantAbove || !tc.wantAbove && timeout > slow/3 {
			t.Errorf("%s: timeout is %v after two samples of %v", name, timeout, slow)
		}
	}
}
