// Package workerpool runs short jobs on reusable goroutines. A new goroutine starts with a small stack, which a deep
// call such as a Pebble write grows and copies several times. That is a large part of the cost of a job that takes a
// few microseconds, so the pool keeps goroutines whose stacks have already grown.
package workerpool

import (
	"runtime"
	"sync"
)

// Pool is an unbounded worker pool: a job runs on an idle worker if there is one, and on a new goroutine otherwise. The
// zero value keeps no idle workers. It is safe for concurrent use.
type Pool struct {
	MaxIdle int64 // maximum number of idle workers

	workers sync.WaitGroup

	mu        sync.Mutex    // guards the fields below
	idle      []chan func() // the worker that became idle last is used first, because its stack is in the processor's cache
	isStopped bool
}

// Go runs job asynchronously. It must not be called after Close.
func (c *Pool) Go(job func()) {
	c.mu.Lock()
	last := len(c.idle) - 1
	if last < 0 {
		c.mu.Unlock()
		c.workers.Go(func() { c.runWorker(job) })
		return
	}

	worker := c.idle[last]
	c.idle = c.idle[:last]
	c.mu.Unlock()
	worker <- job
}

// GoIn is like group.Go, except that job runs on a worker. It may be called after Stop.
func (c *Pool) GoIn(group *sync.WaitGroup, job func()) {
	group.Add(1)
	c.Go(func() {
		defer group.Done()
		job()
	})
}

// Stop ends idle workers now, and busy ones when their job is done. It does not wait for them.
func (c *Pool) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, worker := range c.idle {
		close(worker)
	}
	c.idle = nil
	c.isStopped = true
}

// Close is like Stop, but waits for all workers to exit.
func (c *Pool) Close() {
	c.Stop()
	c.workers.Wait()
}

// initialStackBytes is the stack space that a Pebble write needs.
const initialStackBytes = 12 << 10

// growStack grows a new worker goroutine's stack in one step, while the stack is still empty. Growing it on demand
// during a job would copy all live stack frames at each doubling.
//
//go:noinline
func growStack() byte {
	var pad [initialStackBytes]byte
	return pad[runtime.NumCPU()%initialStackBytes]
}

func (c *Pool) runWorker(job func()) {
	growStack()
	jobs := make(chan func(), 1)
	for job != nil {
		job()
		if !c.markIdle(jobs) {
			return
		}
		job = <-jobs
	}
}

// markIdle offers a worker for the next job, or returns false if it must exit.
func (c *Pool) markIdle(worker chan func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isStopped || int64(len(c.idle)) >= c.MaxIdle {
		return false
	}
	c.idle = append(c.idle, worker)
	return true
}
