package script

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Limits on one script. All but maxRunTime are deterministic.
const (
	// MaxSourceBytes limits the source, and with it the time and memory of compilation.
	MaxSourceBytes = 32 << 10
	maxVariables   = 255 // in scope, because the compiler searches them linearly; Lua allows 200
	maxNesting     = 200 // of syntax, JSON, replies, and quantifiers in a pattern

	maxSteps      = 5_000_000 // statements and operators, or equivalent work in a library function; about 0.1 s
	maxMemory     = 32 << 20  // bytes allocated in total, including those that have become garbage
	maxCallDepth  = 1000
	maxListValues = 8192 // of arguments or results; Lua 5.1's unpack returns up to 8,000 values

	// maxRunTime stops a script whose steps are slow, such as comparisons of long strings.
	maxRunTime = 400 * time.Millisecond
	// maxCheckGap is the most that counts as running time between two checks, so that a process pause fails no script.
	maxCheckGap   = 100 * time.Millisecond
	stepsPerCheck = 8
	// slowStepMemory fits strings on which a single step takes many milliseconds. Beyond it, every step is checked.
	slowStepMemory = 4 << 20
)

// A script within the free allowance, as those of limiters and locks are, never waits for one of the Engine's slots.
const (
	freeSourceBytes = 4 << 10
	freeSteps       = 20_000
	freeMemory      = 256 << 10

	maxSlots    = 4
	slotTimeout = 400 * time.Millisecond

	// A script that holds a slot sleeps for yieldDelay after every yieldInterval. The sleep counts as running time.
	yieldInterval = time.Millisecond
	yieldDelay    = 200 * time.Microsecond
)

// Upper estimates of what the interpreter allocates, in bytes.
const (
	valueBytes        = 32 // an element of a slice, with the number or string header to which it points
	variableBytes     = 48
	tableBytes        = 384 // with the first group of its map
	entryBytes        = 128 // an entry of a table's hash part
	matcherBytes      = 1024
	replyElementBytes = 64
	nodeBytes         = 128  // a compiled statement or expression
	callBytes         = 1024 // the Go stack of a call
	nestingBytes      = 512  // the Go stack of one level of syntax
)

// Scanning or copying this much takes about as long as a step.
const bytesPerStep, valuesPerStep = 64, 2

var (
	errSteps  = fmt.Errorf("ERR the script exceeded the limit of %d steps", maxSteps)
	errTime   = fmt.Errorf("ERR the script exceeded the time limit of %v", maxRunTime)
	errMemory = fmt.Errorf("ERR the script exceeded the memory limit of %d MiB", maxMemory>>20)
	errBusy   = errors.New("OOM too many expensive scripts are running")
)

// budget is what a run has consumed.
type budget struct {
	steps, memory  int
	peakStackBytes int
	elapsed        time.Duration
	lastCheck      time.Time
	lastYield      time.Duration // the value of elapsed after the latest sleep
	nextCheck      int           // the value of steps at which checkLimits runs again
	hasSlot        bool
	exceeded       error // once it is set, pcall catches no error
}

// step charges n steps, and aborts the script if it has exceeded a limit.
func (r *run) step(n int) {
	r.steps += n
	if r.steps >= r.nextCheck {
		r.checkLimits()
	}
}

// allocate charges for count objects of the given size, and aborts the script if they exceed the limit.
func (r *run) allocate(count, size int) {
	if size > 0 && count > (maxMemory-r.memory)/size {
		r.abort(errMemory)
	}
	r.memory += max(0, count) * size
	if r.memory > freeMemory && !r.hasSlot {
		r.checkLimits()
	}
}

// growStack accounts for a call that needs size bytes until it returns. Only the stack's peak counts as allocated.
func (r *run) growStack(size int) {
	r.stackBytes += callBytes + size
	if r.stackBytes > r.peakStackBytes {
		r.allocate(1, r.stackBytes-r.peakStackBytes)
		r.peakStackBytes = r.stackBytes
	}
}

// checkValueCount charges for building a list of arguments or results, and raises an error if it is too long.
func (r *run) checkValueCount(count int) {
	if count > maxListValues {
		r.failf("stack overflow: more than %d arguments or results", maxListValues)
	}
	r.step(count / valuesPerStep)
}

func (r *run) checkLimits() {
	gap := time.Since(r.lastCheck)
	r.lastCheck = r.lastCheck.Add(gap)
	r.elapsed += min(gap, maxCheckGap)
	r.nextCheck = r.steps + stepsPerCheck
	if r.memory > slowStepMemory {
		r.nextCheck = r.steps + 1
	}

	switch {
	case r.steps > maxSteps:
		r.abort(errSteps)
	case r.elapsed > maxRunTime:
		r.abort(errTime)
	case r.Err() != nil:
		r.abort(fmt.Errorf("ERR the script was interrupted: %w", r.Err()))
	case r.hasSlot:
		r.yieldIfDue()
		return
	}

	if r.steps > freeSteps || r.memory > freeMemory {
		if err := r.engine.acquireSlot(r.Context); err != nil {
			r.abort(err)
		}
		r.hasSlot = true
		r.lastCheck = time.Now()
	}
}

// yieldIfDue lets other requests run. The Go scheduler polls the network only when it has nothing to run, or every
// 10 ms, so runtime.Gosched would still delay each of their messages by that much on a node with one core.
func (r *run) yieldIfDue() {
	if r.elapsed < r.lastYield+yieldInterval {
		return
	}
	<-time.After(yieldDelay)
	r.lastYield = r.elapsed + min(time.Since(r.lastCheck), maxCheckGap)
}

// abort ends the script with an error that it cannot catch.
func (r *run) abort(err error) {
	r.exceeded = err
	panic(err)
}

func (e *Engine) acquireSlot(ctx context.Context) error {
	select {
	case e.slots <- struct{}{}:
		return nil
	case <-time.After(slotTimeout):
		return errBusy
	case <-ctx.Done():
		return errBusy
	}
}

func (e *Engine) releaseSlot() { <-e.slots }

// buffer builds a string within a run's memory budget.
type buffer struct {
	*run
	data []byte
}

func (b *buffer) write(text string) {
	b.step(1)
	b.allocate(len(text), 2) // the finished string is a copy
	b.data = append(b.data, text...)
}
