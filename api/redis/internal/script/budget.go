package script

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Limits on one script. All but maxRunTime are deterministic.
const (
	// MaxSourceBytes limits the source, because compilation takes quadratic time in the number of constants.
	MaxSourceBytes = 32 << 10
	maxFunctions   = 256 // the compiler allocates 12 KiB for each
	maxNesting     = 200 // of syntax, JSON, replies, and quantifiers in a pattern

	maxSteps       = 5_000_000 // instructions, or equivalent work in a library function; about 0.1 s
	maxMemory      = 32 << 20  // bytes allocated in total, including those that have become garbage
	maxCallDepth   = 200
	maxStackValues = 8192 // Lua 5.1's unpack returns up to 8,000 values
	maxPcallDepth  = 16

	// maxRunTime stops a script whose instructions are slow, such as comparisons of long strings.
	maxRunTime = 400 * time.Millisecond
	// maxCheckGap is the most that counts as running time between two checks, so that a process pause fails no script.
	maxCheckGap   = 100 * time.Millisecond
	stepsPerCheck = 8
	// slowStepMemory fits strings on which a single instruction takes many milliseconds. Beyond it, every step is checked.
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

// Upper estimates of what gopher-lua allocates, in bytes.
const (
	tableBytes        = 1024 // a table from newTable
	literalTableBytes = 3072 // a table from a constructor, which reserves 32 entries when it gets its first
	elementBytes      = 64   // an element of a table's array part
	entryBytes        = 256  // an entry of a table's hash part
	upvalueBytes      = 64
	stateBytes        = 16 * maxStackValues

	bytesPerStep = 64 // scanning or copying this much takes about as long as an instruction
)

var (
	errSteps  = fmt.Errorf("ERR the script exceeded the limit of %d steps", maxSteps)
	errTime   = fmt.Errorf("ERR the script exceeded the time limit of %v", maxRunTime)
	errMemory = fmt.Errorf("ERR the script exceeded the memory limit of %d MiB", maxMemory>>20)
	errBusy   = errors.New("OOM too many expensive scripts are running")
)

// budget is what a run has consumed.
type budget struct {
	steps, memory int
	elapsed       time.Duration
	lastCheck     time.Time
	lastYield     time.Duration // the value of elapsed after the latest sleep
	nextCheck     int           // the value of steps at which checkLimits runs again
	hasSlot       bool
	exceeded      error // once it is set, pcall catches no error
}

// Done counts one instruction. gopher-lua has no debug hook, but calls this method of its context before each
// instruction.
func (r *run) Done() <-chan struct{} {
	r.step(1)
	return nil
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
