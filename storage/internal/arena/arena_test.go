package arena

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/seeds"
)

func newTestCache(t *testing.T, size int64) *Cache {
	t.Helper()
	c := New(size)
	t.Cleanup(c.Release)
	return c
}

// A cache hit always returns the value that was set last.
func TestCache_ReturnsLatestValue(t *testing.T) {
	for seed := range uint64(2) {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := newTestCache(t, 0)
		last := map[string][]byte{}
		kept := 0

		for step := range seeds.Count(t, 40_000) {
			name := fmt.Appendf(nil, "name-%d", rng.IntN(8000))
			value := bytes.Repeat([]byte{byte(step), byte(step >> 8), byte(step >> 16)}, rng.IntN(60))
			switch rng.IntN(10) {
			case 0:
				c.Remove(name)
				delete(last, string(name))
			case 1:
				value = append(value, make([]byte, minCacheBytes/numShards)...)
				c.Set(name, value) // too large
				delete(last, string(name))
			case 2:
				if _, known := c.Get(nil, name); !known && c.AddIfRoom(name, value) {
					last[string(name)] = value
				}
			case 3, 4, 5:
				c.Set(name, value)
				last[string(name)] = value
			default:
				got, known := c.Get([]byte("before"), name)
				want, set := last[string(name)]
				if known && (!set || string(got) != "before"+string(want)) {
					t.Fatalf("seed %d, step %d: %s has %q, want %q", seed, step, name, got, want)
				}
				if known {
					kept++
				}
			}
		}

		if kept == 0 {
			t.Errorf("seed %d: no lookup was a hit", seed)
		}

		for name := range last {
			c.Remove([]byte(name))
			if _, known := c.Get(nil, []byte(name)); known {
				t.Fatalf("seed %d: %s is still cached after its removal", seed, name)
			}
		}
	}
}

// A checkpoint write that hangs on a failed disk holds a shard's lock and references its memory. Release must neither
// wait for it nor unmap that memory.
func TestCache_ReleaseDuringForEach(t *testing.T) {
	c := newTestCache(t, 0)
	c.Set([]byte("name"), []byte("value"))
	released := make(chan struct{})
	c.ForEach(func(_, value []byte) {
		go func() {
			defer close(released)
			c.Release()
		}()
		select {
		case <-released:
		case <-time.After(10 * time.Second):
			t.Error("release blocked on forEach")
		}
		if string(value) != "value" {
			t.Errorf("forEach sees %q after release", value)
		}
	})
	<-released
}

// Entries grow with the first few writes of a key. As long as the live entries fit, none is evicted.
func TestCache_NoEvictionBelowCapacity(t *testing.T) {
	const names, limit = 20_000, 200
	c := newTestCache(t, names*limit*2) // less than half of the total bytes written
	name := func(i int) []byte { return fmt.Appendf(nil, "name-%04d", i) }
	for size := 50; size <= limit; size += 25 {
		for i := range names {
			c.Set(name(i), make([]byte, size))
		}
	}
	for i := range names {
		if _, known := c.Get(nil, name(i)); !known {
			t.Fatalf("%s was evicted", name(i))
		}
	}
}

// Under memory pressure, referenced entries stay cached, and AddIfRoom evicts nothing.
func TestCache_KeepsReferencedEntries(t *testing.T) {
	const used = 2000
	c := newTestCache(t, 1<<20)
	name := func(i int) []byte { return fmt.Appendf(nil, "name-%06d", i) }
	for i := range used {
		c.Set(name(i), make([]byte, 50))
	}
	for i := range 20 * used {
		c.Set(name(used+i), make([]byte, 50))
		c.Get(nil, name(i%used))
	}
	left := func() (n int) {
		for i := range used {
			if _, known := c.Get(nil, name(i)); known {
				n++
			}
		}
		return n
	}
	before := left()
	if before < used*95/100 {
		t.Errorf("only %d of %d referenced entries are still cached", before, used)
	}
	full := 0
	for i := range 10 * used {
		if !c.AddIfRoom(name(30*used+i), make([]byte, 50)) {
			full++
		}
	}
	if after := left(); after != before || full == 0 {
		t.Errorf("addIfRoom left %d of %d entries, and found no room %d times", after, before, full)
	}
}

// A cache of any size must keep its shards small enough for the 24-bit offsets of their indexes.
func TestCache_LargeCacheHasMoreShards(t *testing.T) {
	if !OffHeap {
		t.Skip("the memory would be allocated at once")
	}
	c := New(1500 << 20)
	defer c.Release()
	for i := range uint64(2000) {
		c.Set(fmt.Append(nil, i), nil)
	}
	for i := range c.shards {
		if s := &c.shards[i]; len(s.data) >= 1<<24 || s.filled[0] == 0 {
			t.Errorf("shard %d has %d bytes, of which %d are used", i, len(s.data), s.filled[0])
		}
	}
}
