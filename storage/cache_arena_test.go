package storage

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/seeds"
	"github.com/hengedb/henge/storage/causal"
)

func newTestCache(t *testing.T, size int64) *arenaCache {
	t.Helper()
	c := newArenaCache(size)
	t.Cleanup(c.release)
	return c
}

// A cache hit always returns the value that was set last.
func TestArenaCache_ReturnsLatestValue(t *testing.T) {
	for seed := range uint64(2) {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := newTestCache(t, 0)
		last := map[string][]byte{}
		kept := 0
		for step := range seeds.Draws(40_000) {
			name := fmt.Appendf(nil, "name-%d", rng.IntN(8000))
			value := bytes.Repeat([]byte{byte(step), byte(step >> 8), byte(step >> 16)}, rng.IntN(60))
			switch rng.IntN(10) {
			case 0:
				c.remove(name)
				delete(last, string(name))
			case 1:
				value = append(value, make([]byte, minCacheBytes/numCacheShards)...)
				c.set(name, value) // too large
				delete(last, string(name))
			case 2:
				if _, known := c.get(nil, name); !known && c.addIfRoom(name, value) {
					last[string(name)] = value
				}
			case 3, 4, 5:
				c.set(name, value)
				last[string(name)] = value
			default:
				got, known := c.get([]byte("before"), name)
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
		c.clear()
		for name := range last {
			if _, known := c.get(nil, []byte(name)); known {
				t.Fatalf("seed %d: %s is still cached after clear", seed, name)
			}
		}
	}
}

// A checkpoint write that hangs on a failed disk holds a shard's lock and references its memory. release must neither
// wait for it nor unmap that memory.
func TestArenaCache_ReleaseDuringForEach(t *testing.T) {
	c := newTestCache(t, 0)
	c.set([]byte("name"), []byte("value"))
	released := make(chan struct{})
	c.forEach(func(_, value []byte) {
		go func() {
			defer close(released)
			c.release()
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
func TestArenaCache_NoEvictionBelowCapacity(t *testing.T) {
	const names, limit = 20_000, 200
	c := newTestCache(t, names*limit*2) // less than half of the total bytes written
	name := func(i int) []byte { return fmt.Appendf(nil, "name-%04d", i) }
	for size := 50; size <= limit; size += 25 {
		for i := range names {
			c.set(name(i), make([]byte, size))
		}
	}
	for i := range names {
		if _, known := c.get(nil, name(i)); !known {
			t.Fatalf("%s was evicted", name(i))
		}
	}
}

// Under memory pressure, referenced entries stay cached, and addIfRoom evicts nothing.
func TestArenaCache_KeepsReferencedEntries(t *testing.T) {
	const used = 2000
	c := newTestCache(t, 1<<20)
	name := func(i int) []byte { return fmt.Appendf(nil, "name-%06d", i) }
	for i := range used {
		c.set(name(i), make([]byte, 50))
	}
	for i := range 20 * used {
		c.set(name(used+i), make([]byte, 50))
		c.get(nil, name(i%used))
	}
	left := func() (n int) {
		for i := range used {
			if _, known := c.get(nil, name(i)); known {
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
		if !c.addIfRoom(name(30*used+i), make([]byte, 50)) {
			full++
		}
	}
	if after := left(); after != before || full == 0 {
		t.Errorf("addIfRoom left %d of %d entries, and found no room %d times", after, before, full)
	}
}

// randomObject returns the result of a few random writes, most of which simply replace the previous version.
func randomObject(rng *rand.Rand, policy causal.Policy) (o *causal.Object) {
	ts := causal.Stamp(rng.Uint64N(1 << 62))
	for n := range rng.Uint64N(12) + 1 {
		ts += causal.Stamp(rng.Uint64N(1 << (rng.Uint64N(40) + 1)))
		w := causal.Write{
			Dot: causal.Dot{Actor: 1 << 60, Counter: n*100 + 1}, Stamp: ts, Policy: policy, Generation: 3, Value: encodeUint(n),
		}
		for i := range w.Op {
			w.Op[i] = byte(rng.Uint64())
		}
		switch rng.IntN(20) {
		case 0:
			w.Dot.Actor = causal.Actor(rng.Uint64N(3) + 1)
		case 1:
			w.Seen = &causal.Seen{} // concurrent with all earlier versions
		case 2:
			w.Tombstone, w.Value = true, nil
		case 3:
			w.Expiry, w.ContentType = int64(rng.Uint64N(1<<50)), "text/plain"
		case 4:
			w.Meta = []causal.Pair{{Name: "a", Value: "b"}, {Name: "c", Value: ""}}
		case 5:
			w.Op = causal.OpID{}
		case 6:
			w.Stamp = causal.Stamp(rng.Uint64N(3))
		}
		o = o.Put(w)
		if rng.IntN(20) == 0 && len(o.Siblings) == 1 && !o.Siblings[0].Tombstone {
			o = o.Renew(int64(n) + 1)
		}
	}
	return o
}

// The compact encoding preserves everything but the values, and is at least 20% smaller than the standard
// one.
func TestCompactEncoding_RoundTrip(t *testing.T) {
	brief, whole := 0, 0
	for seed := range uint64(seeds.Draws(2000)) {
		policy := []causal.Policy{causal.Siblings, causal.Siblings, causal.LWW, causal.Merge}[seed%4]
		o := randomObject(rand.New(rand.NewPCG(seed, 0)), policy)
		want := o.Append(nil)
		if policy != causal.Merge {
			want = o.Strip().Append(nil)
		}
		raw := appendCompact(nil, o)
		if got := decodeCompact(raw).Append(nil); !bytes.Equal(got, want) {
			t.Fatalf("seed %d: %x, want %x", seed, got, want)
		}
		if policy != causal.Merge {
			brief, whole = brief+len(raw), whole+len(want)
		}
		for i := range raw {
			if cut := decodeCompact(raw[:i]); cut != nil && bytes.Equal(cut.Append(nil), want) {
				t.Fatalf("seed %d: %d of %d bytes decode to the whole object", seed, i, len(raw))
			}
		}
	}
	if brief*10 > whole*8 {
		t.Errorf("objects take %d bytes instead of %d, want at least a fifth less", brief, whole)
	}
}

func FuzzDecodeCompact(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(appendCompact(nil, randomObject(rand.New(rand.NewPCG(seed, 0)), causal.Siblings)))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if o := decodeCompact(raw); o != nil && o.Invariant() == nil {
			if again := decodeCompact(appendCompact(nil, o)); again == nil || !bytes.Equal(again.Append(nil), o.Append(nil)) {
				t.Errorf("%x decodes as %+v, but after a round trip as %+v", raw, o, again)
			}
		}
	})
}

// A cache of any size must keep its shards small enough for the 24-bit offsets of their indexes.
func TestArenaCache_LargeCacheHasMoreShards(t *testing.T) {
	if !arenaOffHeap {
		t.Skip("the memory would be allocated at once")
	}
	c := newArenaCache(1500 << 20)
	defer c.release()
	for i := range uint64(2000) {
		c.set(encodeUint(i), nil)
	}
	for i := range c.shards {
		if s := &c.shards[i]; len(s.data) >= 1<<24 || s.filled[0] == 0 {
			t.Errorf("shard %d has %d bytes, of which %d are used", i, len(s.data), s.filled[0])
		}
	}
}
