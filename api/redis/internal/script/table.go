package script

import (
	"math"
	"math/bits"
)

// A table is a Lua table. As in Lua 5.1, it has an array part for the keys 1 to n and a hash part for all others, and n
// is chosen whenever the hash part is full. A sparse key therefore costs one entry.
type table struct {
	array []value

	// The hash part is in insertion order. A deleted entry stays until the next resize, so that next can continue from it.
	entries   []entry
	positions map[value]int // the index of each key in entries

	metatable    *table
	isReadOnly   bool // runs share the table
	chargedBytes int
}

type entry struct{ key, value value }

func (r *run) newTable(elements, entries int) *table {
	r.allocate(1, tableBytes)
	t := new(table)
	r.resize(t, elements, entries)
	return t
}

// arrayIndex returns the zero-based index that a key has in an array part that is long enough, or else math.MaxInt32.
func arrayIndex(key value) int {
	if n, _ := key.(float64); n >= 1 && n < math.MaxInt32 && n == math.Trunc(n) {
		return int(n) - 1
	}
	return math.MaxInt32
}

// find returns where a key's value is stored, or nil.
func (t *table) find(key value) *value {
	if i := arrayIndex(key); i < len(t.array) {
		return &t.array[i]
	}
	if i, exists := t.positions[key]; exists {
		return &t.entries[i].value
	}
	return nil
}

func (t *table) get(key value) value {
	if stored := t.find(key); stored != nil {
		return *stored
	}
	return nil
}

func (t *table) element(i int) value { return t.get(float64(i)) }

// put stores a value without checks, and without charging for it.
func (t *table) put(key, v value) {
	if stored := t.find(key); stored != nil {
		*stored = v
	} else if v != nil {
		t.positions[key] = len(t.entries)
		t.entries = append(t.entries, entry{key, v})
	}
}

func (r *run) checkWritable(t *table) {
	if t.isReadOnly {
		r.failf("Attempt to modify a readonly table")
	}
}

func (r *run) checkAssignable(t *table, key value) {
	r.checkWritable(t)
	if n, _ := key.(float64); key == nil || math.IsNaN(n) {
		r.failf("table index is %s", describe(key))
	}
}

func (r *run) rawSet(t *table, key, v value) {
	r.checkAssignable(t, key)
	if len(t.entries) == cap(t.entries) && v != nil && t.find(key) == nil {
		r.rehash(t, key)
	}
	t.put(key, v)
}

// setElements stores values, which may be nil, in the array part from the given offset, and returns their number.
func (r *run) setElements(t *table, offset int, values []value) int {
	if end := offset + len(values); end > len(t.array) {
		r.resize(t, end, cap(t.entries))
	}
	return copy(t.array[offset:], values)
}

// rehash makes room for a new key. The array part becomes the largest power of two that is more than half full.
func (r *run) rehash(t *table, newKey value) {
	var counts [32]int // of the keys that need an array of 1<<i elements; the last counts those that fit in none
	total := 0
	count := func(index int, v value) {
		if v != nil {
			counts[bits.Len(uint(index))]++
			total++
		}
	}
	count(arrayIndex(newKey), true)
	for i, v := range t.array {
		count(i, v)
	}
	for _, e := range t.entries {
		count(arrayIndex(e.key), e.value)
	}

	elements, entries, sum := 0, total, 0
	for i, n := range counts[:len(counts)-1] {
		sum += n
		if sum > 1<<i/2 {
			elements, entries = 1<<i, total-sum
		}
	}

	// If only deletions have made room, leave more of it. Otherwise a queue could be rehashed for every key.
	if elements == len(t.array) && entries <= cap(t.entries) {
		entries += total / 4
	}
	r.resize(t, elements, entries)
}

// resize rebuilds a table with the given capacities. It charges for the table's growth beyond its largest size so far.
func (r *run) resize(t *table, elements, entries int) {
	old := *t
	if entries > 0 {
		entries = 1 << bits.Len(uint(entries-1))
	}
	t.chargedBytes = max(old.chargedBytes, elements*valueBytes+entries*entryBytes)
	r.allocate(1, t.chargedBytes-old.chargedBytes)
	r.step(len(old.array)/valuesPerStep + len(old.entries))

	t.array = make([]value, elements)
	t.entries = make([]entry, 0, entries)
	t.positions = make(map[value]int, entries)
	for i := copy(t.array, old.array); i < len(old.array); i++ {
		t.put(float64(i+1), old.array[i])
	}
	for _, e := range old.entries {
		t.put(e.key, e.value)
	}
}

// length returns an index that has a value while the next has none, or 0. If there are several, the binary search finds
// the one that Lua finds in an array part of the same size.
func (t *table) length() int {
	low, high := 0, len(t.array)
	if high == 0 || t.array[high-1] != nil {
		low, high = high, high+1
		for t.element(high) != nil && high < math.MaxInt32/2 {
			low, high = high, 2*high
		}
	}

	for high-low > 1 {
		if middle := low + (high-low)/2; t.element(middle) == nil {
			high = middle
		} else {
			low = middle
		}
	}
	return low
}

// next returns the key that follows the given one, and its value. The key nil precedes the first and follows the last.
func (r *run) next(t *table, key value) (nextKey, v value) {
	i := 0 // counts through the array part, and then the hash part
	if index := arrayIndex(key); index < len(t.array) {
		i = index + 1
	} else if index, exists := t.positions[key]; exists {
		i = len(t.array) + index + 1
	} else if key != nil {
		r.failf("invalid key to 'next'")
	}

	start := i
	for i < len(t.array)+len(t.entries) && nth(t.array, i) == nil && nth(t.entries, i-len(t.array)).value == nil {
		i++
	}
	r.step(1 + (i-start)/bytesPerStep)

	if i < len(t.array) {
		return float64(i + 1), t.array[i]
	}
	found := nth(t.entries, i-len(t.array))
	return found.key, found.value
}
