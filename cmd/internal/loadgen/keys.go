package loadgen

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
)

// Key returns the name of key i: "bench-" followed by i, zero-padded to eight digits.
func Key(i int) string {
	const prefix, width = "bench-", 8
	var buf [len(prefix) + 20]byte
	b := append(buf[:0], prefix...)
	for bound := 10_000_000; bound > i && len(b) < len(prefix)+width-1; bound /= 10 {
		b = append(b, '0')
	}
	return string(strconv.AppendInt(b, int64(i), 10))
}

// zipfStride scatters Zipfian ranks over the key space, so that hot keys are not adjacent: rank r maps to key
// r·zipfStride mod n. It is a prime larger than any practical n, so unlike a hash, the mapping has no collisions.
const zipfStride = 2_654_435_761

// keyChooser draws keys for one client.
type keyChooser struct {
	choice    Distribution
	keys      int // initial number of keys
	zipf      zipfGenerator
	allocator *keyAllocator
}

// next returns the index of an existing key.
func (c *keyChooser) next(rng *rand.Rand) int {
	switch c.choice {
	case Zipfian:
		return int(uint64(c.zipf.nextRank(rng)) * zipfStride % uint64(c.keys))
	case Latest:
		n := c.allocator.storedCount() // never decreases, which matters because the Zipfian generator cannot shrink
		c.zipf.grow(n)
		return n - 1 - c.zipf.nextRank(rng)
	}
	return rng.IntN(c.allocator.storedCount())
}

// keyAllocator hands out key indexes for inserts and tracks the contiguous prefix of stored keys. The index of a failed
// insert is handed out again.
type keyAllocator struct {
	stored atomic.Int64 // all indexes below this are stored

	mu    sync.Mutex
	next  int
	limit int // exclusive upper bound on indexes; 0 means unlimited
	retry []int
	ahead map[int]struct{} // indexes of keys that are stored while an insert with a lower index is still outstanding
}

// newKeyAllocator returns an allocator for a store that already contains the keys with indexes 0 to stored-1.
func newKeyAllocator(stored, limit int) *keyAllocator {
	n := &keyAllocator{next: stored, limit: limit, ahead: make(map[int]struct{})}
	n.stored.Store(int64(stored))
	return n
}

// storedCount returns the largest n for which the keys with indexes 0 to n-1 are all stored.
func (n *keyAllocator) storedCount() int { return int(n.stored.Load()) }

// allocate returns the next index to insert, or false if the limit has been reached.
func (n *keyAllocator) allocate() (number int, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if last := len(n.retry) - 1; last >= 0 {
		number = n.retry[last]
		n.retry = n.retry[:last]
		return number, true
	}
	if n.limit > 0 && n.next >= n.limit {
		return 0, false
	}
	n.next++
	return n.next - 1, true
}

// complete records the result of inserting an allocated index.
func (n *keyAllocator) complete(number int, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil {
		n.retry = append(n.retry, number)
		return
	}
	n.ahead[number] = struct{}{}
	for at := n.storedCount(); ; at++ {
		if _, ok := n.ahead[at]; !ok {
			n.stored.Store(int64(at))
			return
		}
		delete(n.ahead, at)
	}
}
