// Package memlimit holds back large values while the process is at Go's soft memory limit.
//
// Requests, messages between nodes, repairs and Pebble each buffer large values within their own bounds, whose sum
// exceeds a small node's memory. They all fill at once when the node falls behind, and the garbage collector cannot
// enforce its limit on memory that is in use.
package memlimit

import "runtime/metrics"

const (
	// largeBytes is the size from which a value is held back.
	largeBytes = 1 << 20
	// guaranteedBytes lets each stage work on two values of 16 MiB, so that it makes progress whatever fills the heap.
	guaranteedBytes = 24 << 20
	// marginBytes is how far below the limit the heap counts as full. The value cache leaves more than that free.
	marginBytes = 32 << 20
)

// CanAdmit reports whether a stage that holds the given bytes may accept another value. In a process without a memory
// limit, it always may.
func CanAdmit(heldBytes, valueBytes int64) bool {
	if valueBytes < largeBytes || heldBytes < guaranteedBytes {
		return true
	}

	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	live, limit := samples[0].Value.Uint64(), samples[1].Value.Uint64()
	return live+marginBytes < limit
}
