package valuecache

import (
	"bytes"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// Through overwrites, evictions and resizing, a hit returns the value that was put with that digest.
func TestCache_ReturnsOnlyRequestedVersion(t *testing.T) {
	type version struct {
		digest causal.Digest
		value  []byte
	}
	const capacity = 1 << 20
	random := rand.New(rand.NewPCG(1, 2))
	c, latest, hits := New(capacity), map[uint64]version{}, 0

	for step := range 50_000 {
		key := random.Uint64N(2000)
		old := latest[key]
		if got := c.Get(key, old.digest); got != nil {
			hits++
			if !bytes.Equal(got, old.value) {
				t.Fatalf("step %d: key %d has a wrong value", step, key)
			}
			clear(got) // the caller owns the result
		}

		if random.IntN(2) == 0 {
			next := version{digest: causal.Digest{1, byte(step), byte(step >> 8)}}
			if c.Get(key, next.digest) != nil {
				t.Fatalf("step %d: key %d has a version that was never put", step, key)
			}
			next.value = bytes.Repeat([]byte{byte(step), 1}, 1+random.IntN(1200)) // some are too large
			c.Put(key, next.digest, next.value)
			latest[key] = next
		}
		if step%1000 == 0 {
			c.resize(random.Int64N(capacity))
		}
		if used := c.Bytes(); used > capacity {
			t.Fatalf("step %d: %d bytes are in use", step, used)
		}
	}

	if hits < 5000 {
		t.Errorf("only %d hits", hits)
	}
}

// Keys that are read stay cached while ten times the capacity passes through, also with values of 10 KiB.
func TestCache_KeepsValuesThatAreRead(t *testing.T) {
	const capacity, size, hotKeys = 8 << 20, 10 << 10, 32
	c, value := New(capacity), make([]byte, size)
	for key := range uint64(hotKeys) {
		c.Put(key, causal.Digest{}, value)
	}

	for i := range uint64(10 * capacity / size) {
		c.Put(hotKeys+i, causal.Digest{}, value)
		if c.Get(i%hotKeys, causal.Digest{}) == nil {
			t.Fatalf("key %d was evicted after %d other values", i%hotKeys, i)
		}
	}
}

// The cache grows into the memory limit, and gives the memory back when the rest of the heap needs it.
func TestGrow_FollowsRestOfHeap(t *testing.T) {
	const initial, spare = 8 << 20, 64 << 20
	runtime.GC() // the live heap is that of the last collection, which may have run in an earlier test
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(minHeadroom + spare))
	stop := make(chan struct{})
	defer close(stop)
	c, value := New(initial), make([]byte, 1<<10)
	c.GrowWithinMemoryLimit(stop)

	for key := range uint64(2 * spare / len(value)) {
		c.Put(key, causal.Digest{}, value)
	}
	if used := c.Bytes(); used < spare/2 || used > spare {
		t.Fatalf("the cache has %d bytes, want most of the %d that are spare", used, spare)
	}

	other := make([]byte, spare)
	for collections := 0; c.Bytes() > initial; collections++ {
		if collections == 1000 {
			t.Fatalf("the cache still has %d bytes, want %d", c.Bytes(), initial)
		}
		runtime.GC()
	}
	runtime.KeepAlive(other)
}
