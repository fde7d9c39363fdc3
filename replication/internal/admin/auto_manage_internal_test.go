//go:build long

package admin

import (
	"testing"
	"time"

	"github.com/hengedb/henge/replication/internal/automanage"
)

// Only the time between two polls without an obstacle counts, and not a pause of the process or a jump of its clock.
func TestRemovalCountdown_CountsHealthyTime(t *testing.T) {
	const interval = 10 * time.Second

	var c removalCountdown
	now := time.Unix(0, 0)
	for i, poll := range []struct {
		after  time.Duration
		effect automanage.CountdownEffect
		want   time.Duration
	}{
		{interval, automanage.Advances, 0},
		{interval, automanage.Advances, interval},
		{interval, automanage.Pauses, interval},
		{interval, automanage.Advances, interval},
		{-time.Hour, automanage.Advances, interval},
		{time.Hour, automanage.Advances, 2*interval + maxRemovalPollDelay},
		{interval, automanage.Restarts, 0},
		{interval, automanage.Advances, 0},
	} {
		now = now.Add(poll.after)
		c = c.after(now, interval, poll.effect)
		if c.elapsed != poll.want {
			t.Errorf("after poll %d, %v have elapsed, want %v", i, c.elapsed, poll.want)
		}
	}
}
