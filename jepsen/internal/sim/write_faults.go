package sim

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hengedb/henge"
)

// The faults of Options.InterruptWrites.
const (
	// A pause is long enough for other callers to complete whole requests, including pauses of their own.
	pausePercent  = 25
	maxWritePause = 1500 * time.Millisecond
	pausePrefix   = "pause "

	// crashPercent applies both before and after a write. The interval keeps the cluster available most of the time,
	// however many writes the application makes.
	crashPercent     = 4
	minCrashInterval = 3 * time.Second
	restartDelay     = 300 * time.Millisecond
)

// writeFaults decides when writes may be interrupted.
type writeFaults struct {
	mu        sync.Mutex // guards the fields below
	end       time.Time  // of the running InjectFaults
	lastCrash time.Time
}

func (f *writeFaults) setEnd(end time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.end = end
}

func (f *writeFaults) isActive() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return time.Now().Before(f.end)
}

// reserveCrash reports whether a node may crash now. Its restart must precede Recover, with which it would race.
func (f *writeFaults) reserveCrash() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.lastCrash) < minCrashInterval || time.Until(f.end) < 2*restartDelay {
		return false
	}
	f.lastCrash = time.Now()
	return true
}

// writeInterrupter injects faults around the writes of the application in one process.
type writeInterrupter struct {
	node    *Node
	process *nodeProcess
}

func (w writeInterrupter) beforeWrite(ctx context.Context, bucket, key string) error {
	l := w.node.lab
	write := describeWrite(bucket, key)
	if hash := w.hash(write); w.isRunning() && l.writeFaults.isActive() && hash%100 < pausePercent {
		pause := durationBelow(mix64(hash), maxWritePause)
		l.Net.faultLog.add(fmt.Sprintf("%s%s for %v before %s", pausePrefix, w.node.name, pause.Round(time.Millisecond), write))
		sleep(ctx, pause)
	}
	w.maybeCrash("before " + write)

	// A killed process still has its old disk, on which a write with a quorum of one would succeed.
	if !w.isRunning() {
		return henge.ErrClosed
	}
	return nil
}

func (w writeInterrupter) afterWrite(bucket, key string) {
	w.maybeCrash("after " + describeWrite(bucket, key))
}

// maybeCrash kills the process at some of its calls, and restarts the node.
func (w writeInterrupter) maybeCrash(when string) {
	l := w.node.lab
	if w.hash(when)%100 >= crashPercent || !w.isRunning() || !l.writeFaults.reserveCrash() {
		return
	}

	l.Net.faultLog.add(w.node.name + " crashes " + when)
	w.node.Kill()

	// Close waits for the applications before it stops the nodes, so a restart in that group cannot outlive it.
	l.apps.Go(func() {
		if !sleep(l.ctx, restartDelay) {
			return
		}
		if err := l.Do(l.ctx, Step{Do: EndStart, Node: w.node.name}); err != nil && l.ctx.Err() == nil {
			l.recordAsyncError(err)
		}
	})
}

func (w writeInterrupter) isRunning() bool { return w.node.currentProcess() == w.process }

func (w writeInterrupter) hash(event string) uint64 {
	return hashParts(w.node.id, nowNanos(), hashString(event))
}

func describeWrite(bucket, key string) string {
	return fmt.Sprintf("writing %q in bucket %q", key, bucket)
}
