package workerpool_test

import (
	"bytes"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/workerpool"
)

func TestWorkerPool_RunsAllJobsConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := workerpool.Pool{MaxIdle: 2}
		hold := make(chan struct{})
		var begun, ended atomic.Int64
		for range 3 {
			for range 10 {
				c.Go(func() { begun.Add(1); <-hold; ended.Add(1) })
			}
			synctest.Wait()
		}
		if begun.Load() != 30 {
			t.Errorf("%d of 30 jobs started; none may wait for another", begun.Load())
		}
		go close(hold)
		c.Close()
		if ended.Load() != 30 {
			t.Errorf("%d of 30 jobs had finished when Close returned", ended.Load())
		}
	})
}

func goroutineID() string {
	stack := make([]byte, 64)
	return string(bytes.Fields(stack[:runtime.Stack(stack, false)])[1])
}

func TestWorkerPool_ReusesGoroutines(t *testing.T) {
	for idle, want := range map[int64]int{0: 5, 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := workerpool.Pool{MaxIdle: idle}
			seen := make(map[string]bool)
			for range 5 {
				c.Go(func() { seen[goroutineID()] = true })
				synctest.Wait() // until the worker is idle or has exited
			}
			c.Close()
			if len(seen) != want {
				t.Errorf("with %d idle workers, five sequential jobs ran on %d goroutines, want %d", idle, len(seen), want)
			}
		})
	}
}
