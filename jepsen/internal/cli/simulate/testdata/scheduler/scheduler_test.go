// Package scheduler is the program that TestRuntimeOverlay_FixesGoroutineOrder builds with the patched runtime.
package scheduler

import (
	"flag"
	"fmt"
	"hash/fnv"
	"hash/maphash"
	oldrand "math/rand"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var strayMaps = flag.Int("stray-maps", 0, "number of unrelated maps to create, as the first use of a package does")

var (
	garbage    []byte
	garbageMap map[int]int
)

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
				for range *strayMaps {
					garbageMap = make(map[int]int, 100)
					maphash.MakeSeed()
				}
				record(rand.Uint64())
				record(oldrand.Uint64())

				names := make(map[string]bool, 50)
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

// TestAfterBubble ends only if a goroutine is preempted. It then prints the flag that the overlay defines.
func TestAfterBubble(*testing.T) {
	var hasRun atomic.Bool
	go hasRun.Store(true)
	for !hasRun.Load() {
	}
	fmt.Println(flag.Lookup("henge.overlay").DefValue)
}
