package disk

import (
	"fmt"
	"log/slog"
	"path"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge/storage/clock"
)

// ThrottledLog logs each distinct message at most once per logInterval, with the number of repetitions that it
// suppressed.
type ThrottledLog struct {
	logger *slog.Logger
	clock  clock.Clock

	mu         sync.Mutex
	next       map[string]time.Time
	suppressed map[string]int
}

// logInterval is short enough to show that a problem persists, and long enough that a full disk does not flood the log.
const logInterval = time.Second

// NewThrottledLog returns a ThrottledLog that writes to logger.
func NewThrottledLog(logger *slog.Logger, c clock.Clock) *ThrottledLog {
	return &ThrottledLog{logger: logger, clock: c, next: map[string]time.Time{}, suppressed: map[string]int{}}
}

// Warn logs message and err, unless the same message was logged within the last logInterval.
func (l *ThrottledLog) Warn(message string, err error) {
	if suppressed, ok := l.allow(message); ok {
		//nolint:sloglint // every caller passes a constant message
		l.logger.Warn(message, "error", err, "held_back", suppressed)
	}
}

// allow reports whether a message may be logged now, and how many repetitions were suppressed since it last was.
// Messages are constants, so the maps stay small.
func (l *ThrottledLog) allow(message string) (suppressed int, ok bool) {
	now := l.clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Before(l.next[message]) {
		l.suppressed[message]++
		return 0, false
	}
	suppressed = l.suppressed[message]
	l.next[message] = now.Add(logInterval)
	l.suppressed[message] = 0
	return suppressed, true
}

// pebbleLogger implements pebble.Logger.
type pebbleLogger struct {
	log   *ThrottledLog
	fault *Fault
	park  func()
}

// Logger returns the logger to pass in pebble.Options.
func (d *ErrorFS) Logger() pebble.Logger {
	return &pebbleLogger{log: d.log, fault: d.fault, park: d.parkForever}
}

// Infof logs at debug level, so that Pebble's routine messages do not drown out Henge's.
func (l *pebbleLogger) Infof(format string, args ...any) {
	l.log.logger.Debug("pebble info", "message", fmt.Sprintf(format, args...))
}

// Errorf logs an error, subject to the rate limit.
func (l *pebbleLogger) Errorf(format string, args ...any) {
	if suppressed, ok := l.log.allow("pebble error"); ok {
		l.log.logger.Error("pebble error", "message", fmt.Sprintf(format, args...), "held_back", suppressed)
	}
}

// Fatalf marks the store as failed instead of terminating the process. Pebble assumes that Fatalf does not return, and
// otherwise carries on as if the operation had succeeded. So Fatalf returns only on the store's goroutines, which check
// for failure before they acknowledge anything, and blocks Pebble's background goroutines forever.
func (l *pebbleLogger) Fatalf(format string, args ...any) {
	l.fault.Fail(fmt.Errorf("pebble: "+format, args...))
	if !onStoreGoroutine() {
		l.park()
	}
}

// storeFuncPrefix returns the prefix of package storage's function names in a stack trace.
func storeFuncPrefix() string {
	return path.Dir(path.Dir(reflect.TypeFor[pebbleLogger]().PkgPath())) + "."
}

// onStoreGoroutine reports whether package storage called into Pebble on this goroutine, as opposed to Pebble having
// started the goroutine. It inspects the call stack, and skips the callbacks that Pebble has called, such as the logger
// and ErrorFS.
func onStoreGoroutine() bool {
	prefix := storeFuncPrefix()
	var pcs [128]uintptr
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	inPebble := false
	for {
		frame, more := frames.Next()
		switch {
		case strings.Contains(frame.Function, "cockroachdb/pebble"):
			inPebble = true
		case inPebble && strings.HasPrefix(frame.Function, prefix):
			return true
		}
		if !more {
			return false
		}
	}
}
