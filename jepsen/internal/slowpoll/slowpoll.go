// Package slowpoll has a clock for the tests that run nodes for days of virtual time.
package slowpoll

import (
	"regexp"
	"runtime"
	"sync"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// Clock lengthens three timers from a second to a minute, because they are a third of the cost of idle time: the checks
// of the WAL files and of free disk space, and the poll for a newer cluster state. The zero value is ready to use.
type Clock struct {
	clock.System
	isPoll sync.Map // by the caller's program counter
}

var pollFunctions = regexp.MustCompile(`(WALMonitor|Space)\)\.scheduleCheck$|Node\)\.Follow$`)

// AfterFunc implements clock.Clock.
func (c *Clock) AfterFunc(d time.Duration, f func()) clock.Timer {
	var caller [1]uintptr
	runtime.Callers(2, caller[:])
	isPoll, ok := c.isPoll.Load(caller[0])
	if !ok {
		frame, _ := runtime.CallersFrames([]uintptr{caller[0]}).Next()
		isPoll = pollFunctions.MatchString(frame.Function)
		c.isPoll.Store(caller[0], isPoll)
	}

	if isPoll == true {
		d = time.Minute
	}
	return time.AfterFunc(d, f)
}

// Slept hides the real machine's suspend time, which takes system calls to read.
func (*Clock) Slept() time.Duration { return 0 }
