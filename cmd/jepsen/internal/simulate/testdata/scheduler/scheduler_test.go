// Package scheduler is the program that TestRuntimeOverlay_FixesGoroutineOrder builds with the patched runtime.
package scheduler

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var garbage []byte

// TestOrder prints a hash of the order of events that the ordinary runtime leaves to chance or to real time.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		var (
			mu      sync.Mutex
			order   = fnv.New64a()
			workers sync.WaitGroup
		)
		record := func(event any) {
			mu.Lock()
			defer mu.Unlock()
			fmt.Fprintln(order, event)
		}

		ready := make(chan struct{})
		close(ready)

		for id := range 4 {
			workers.Go(func() {
				time.Sleep(time.Second) // the timers of all workers expire together
				record(rand.Uint64())

				names := make(map[string]bool)
				for i := range 50 {
					names[fmt.Sprint(i)] = true
				}
				for name := range names {
					select {
					case <-ready:
						record(name)
					case <-ready:
						record(id)
					}
				}

				// Run for longer than a time slice, and allocate enough for a garbage collection.
				for range 100_000 {
					garbage = make([]byte, 100)
					record(id)
				}

				// The other workers wait for the mutex while virtual time passes.
				time.Sleep(time.Second)
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
			})
		}

		workers.Wait()
		fmt.Printf("order %x\n", order.Sum64())
	})
}
