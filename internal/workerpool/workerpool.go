// Package workerpool runs short jobs on reusable goroutines. A new goroutine starts with a small stack, which a deep
// call such as a Pebble write grows and copies several times. That is a large part of the cost of a job that takes a
// few microseconds, so the pool keeps goroutines whose stacks have already grown.
package workerpool

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// Pool is an unbounded worker pool: a job runs on an idle worker if there is one, and on a new goroutine otherwise. The
// zero value keeps no idle workers. It is safe for concurrent use.
type Pool struct {
	MaxIdle int64 // maximum number of idle workers

	once    sync.Once
	jobs    chan func()
	done    chan struct{}
	waiting atomic.Int64
	workers sync.WaitGroup
}

func (c *Pool) lazyInit() {
	c.once.Do(func() { c.jobs, c.done = make(chan func()), make(chan struct{}) })
}

// Go runs job asynchronously. It must not be called after Close.
func (c *Pool) Go(job func()) {
	c.lazyInit()
	select {
	case c.jobs <- job:
	default:
		c.workers.Go(func() { c.runWorker(job) })
	}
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
	c.lazyInit()
	close(c.done)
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
	for {
		job()
		if c.waiting.Add(1) > c.MaxIdle {
			c.waiting.Add(-1)
			return
		}
		select {
		case job = <-c.jobs:
			c.waiting.Add(-1)
		case <-c.done:
			return
		}
	}
}
