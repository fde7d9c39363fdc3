package peers

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
)

// A disk is compared with the others only if its fsyncs or reads are repeatedly slow, or one has stalled.
func TestOwnDisk_ProbeLimit(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		state   DiskState
		latency diskLatency
		want    time.Duration
	}{
		"briefly elevated": {DiskOK, diskLatency{recent: 80 * ms}, 0},
		"fast":             {DiskOK, diskLatency{recent: ms}, 0},
		"short pause":      {DiskOK, diskLatency{inFlight: 250 * ms}, 0},
		"slow":             {DiskOK, diskLatency{recent: 200 * ms}, 50 * ms},
		"stalled":          {DiskOK, diskLatency{inFlight: 300 * ms}, 25 * ms},
		"long stalled":     {DiskSlow, diskLatency{inFlight: time.Hour}, maxProbeLimit},
		"partly recovered": {DiskSlow, diskLatency{recent: 80 * ms}, 40 * ms},
		"recovered":        {DiskSlow, diskLatency{recent: 40 * ms}, 0},
	} {
		d := ownDisk{state: tc.state}
		if got := d.probeLimit(tc.latency); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// A moderate latency leads to a comparison only while it lasts without a break.
func TestOwnDisk_SustainedLatency(t *testing.T) {
	elevated := diskLatency{recent: 40 * time.Millisecond, mean: 40 * time.Millisecond, steady: 40 * time.Millisecond}
	for name, interruption := range map[string]diskLatency{
		"fast":       {recent: 20 * time.Millisecond, steady: 20 * time.Millisecond},
		"idle":       {},
		"cold cache": {recent: elevated.recent},
	} {
		var d ownDisk
		for range 2 {
			for check := 1; check < 2*elevatedChecks; check++ {
				d.recordLatency(elevated)
				if limit := d.probeLimit(elevated); (limit > 0) != (check >= elevatedChecks) {
					t.Errorf("%s: the limit after %d checks is %v", name, check, limit)
				}
			}
			d.recordLatency(interruption)
		}
	}
}

// An elevated disk is compared by its mean, which a few slow reads do not raise, and never with the limit of a stalled one.
func TestOwnDisk_ElevatedLimit(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		latency diskLatency
		want    time.Duration
	}{
		"after a few misses": {diskLatency{recent: 60 * ms, mean: 16 * ms, steady: 32 * ms}, 4 * ms},
		"after a stall":      {diskLatency{recent: ms, mean: time.Second, steady: 2 * time.Second}, maxElevatedLimit},
		"during a stall":     {diskLatency{mean: 16 * ms, steady: 32 * ms, inFlight: 300 * ms}, 25 * ms},
	} {
		d := ownDisk{elevated: elevatedChecks}
		if got := d.probeLimit(tc.latency); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// Only a disk whose reads are sometimes slow, and have not stalled, gets more time for a read.
func TestOwnDisk_UsualDelay(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		age, slowest time.Duration
		want         bool
	}{
		"fast disk":               {300 * ms, 99 * ms, false},
		"throttled disk":          {500 * ms, 250 * ms, true},
		"stall of throttled disk": {600 * ms, 250 * ms, false},
		"second stall":            {300 * ms, time.Second, false},
	} {
		if got := isUsualDelay(tc.age, tc.slowest); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}

// A disk that stalls every ten seconds soon stays aside. After a healthy period, a single stall is brief again.
func TestOwnDisk_RelapsesDelayReturn(t *testing.T) {
	var d ownDisk
	now := time.Unix(0, 0)
	secondsAside := func(period int) (aside int) {
		d.observe(DiskSlow, now)
		for range period {
			if d.state != DiskOK {
				aside++
			}
			now = now.Add(time.Second)
			d.observe(DiskOK, now)
		}
		return aside
	}

	for i, step := range []struct{ period, want int }{{10, 3}, {10, 6}, {10, 10}, {10, 10}, {100, 12}, {10, 3}} {
		if got := secondsAside(step.period); got != step.want {
			t.Errorf("after stall %d, the node stepped aside for %d s, want %d", i+1, got, step.want)
		}
	}
}

// Invalid messages are rejected before they have any effect.
func TestDiskMonitor_MalformedMessages(t *testing.T) {
	var m DiskMonitor
	for _, body := range [][]byte{nil, {3}, {1, 1}, make([]byte, 9)} {
		for _, handle := range []rpc.Handler{m.HandleState, m.HandleProbe} {
			if _, err := handle(t.Context(), &rpc.Request{Body: body}); !errors.Is(err, message.ErrMalformed) {
				t.Errorf("body %x: got %v, want %v", body, err, message.ErrMalformed)
			}
		}
	}
}
