package disk

import (
	"runtime"
	"runtime/metrics"
)

const (
	// largeBlockBytes is the block size from which AwaitHeap checks the heap.
	largeBlockBytes = 1 << 20
	// blockCopies is about how many times Pebble copies a block on the Go heap to read it and write it again.
	blockCopies = 6
	// blockDecayFactor is how many times its size must be written in smaller blocks before a large one is forgotten.
	blockDecayFactor = 16
)

// AwaitHeap is called before a block of the given size is read or written. If the block is large and its copies would
// exceed Go's soft memory limit, AwaitHeap first waits for a garbage collection. The collector does not enforce the limit
// by itself, because it runs concurrently and retains all that is allocated meanwhile, which with 16 MiB values is
// hundreds of MiB. In a process without a memory limit, AwaitHeap does nothing.
func AwaitHeap(blockBytes int64) {
	if blockBytes < largeBlockBytes {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(samples)
	limit := samples[0].Value.Uint64()
	used := samples[1].Value.Uint64()
	if used+blockCopies*uint64(blockBytes) > limit {
		runtime.GC()
	}
}

// recordBlock maintains a decaying maximum of the sizes of the blocks that flushes and compactions write.
func (d *ErrorFS) recordBlock(size int64) {
	for {
		old := d.largestBlock.Load()
		if d.largestBlock.CompareAndSwap(old, max(size, old-size/blockDecayFactor)) {
			return
		}
	}
}

// LimitCompactions lowers a number of concurrent compactions, but not below one, until their copies of the largest recent
// block fit in the given memory.
func (d *ErrorFS) LimitCompactions(compactions int, memoryBytes int64) int {
	block := d.largestBlock.Load()
	if block < largeBlockBytes {
		return compactions
	}
	return max(min(compactions, int(memoryBytes/(blockCopies*block))), 1)
}
