package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// maxReadGap is the longest time between reading two clocks for which their difference is still meaningful.
const maxReadGap = 10 * time.Millisecond

// Slept returns the time spent in suspend: CLOCK_BOOTTIME, which includes it, minus CLOCK_MONOTONIC, which does not.
func (System) Slept() time.Duration {
	for {
		before := readClock(unix.CLOCK_MONOTONIC)
		all := readClock(unix.CLOCK_BOOTTIME)
		after := readClock(unix.CLOCK_MONOTONIC)
		if after-before < maxReadGap { // otherwise the process was paused between the readings; retry
			return all - before
		}
	}
}

// readClock returns 0 if the system does not support the clock, so that no time is counted as suspended.
func readClock(id int32) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(id, &now); err != nil {
		return 0
	}
	return time.Duration(now.Nano())
}
