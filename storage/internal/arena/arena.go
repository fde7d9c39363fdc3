// Package arena implements a cache of small byte strings outside the Go heap, where the garbage collector's pacing would
// double its footprint. The store keeps object metadata in it.
package arena

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"sync"
)

// Cache is safe for concurrent use. See shard for the eviction policy.
type Cache struct {
	seed   maphash.Seed
	memory []byte
	shards []shard
}

const (
	// numShards is the number of shards, unless they would exceed maxShardBytes.
	numShards = 64
	// maxShardBytes keeps the offsets within a shard below 24 bits.
	maxShardBytes = 15 << 20
	// maxPageBytes is the largest size of a cache page. Entries are evicted a page at a time.
	maxPageBytes = 16 << 10
	// minShardPages is the fewest pages in a cache shard. One page is always kept empty, so fewer would waste too much.
	minShardPages = 8
	// minCacheBytes is the smallest cache that is allocated. At this size, its pages have 512 bytes.
	minCacheBytes = numShards * minShardPages * 512 * (dataBytesPerSlot + slotBytes) / dataBytesPerSlot
)

// New returns a cache that uses at most the given number of bytes, or minCacheBytes if that is more.
func New(bytes int64) *Cache {
	c := &Cache{seed: maphash.MakeSeed(), shards: make([]shard, max(numShards, bytes/maxShardBytes+1))}
	size := int(max(bytes, minCacheBytes)) / len(c.shards) * dataBytesPerSlot / (dataBytesPerSlot + slotBytes)
	page := min(maxPageBytes, size/minShardPages)
	size -= size % page
	slots := size / dataBytesPerSlot * slotBytes

	// Cut each shard's pages and index from one allocation.
	c.memory = allocArena(len(c.shards) * (size + slots))
	rest := c.memory
	for i := range c.shards {
		s := &c.shards[i]
		s.seed = c.seed
		s.pageSize = page
		s.filled = make([]int, size/page)
		s.data, rest = rest[:size], rest[size:]
		s.index = rest[:slots]
		rest = rest[slots:]
	}
	return c
}

// Release frees the cache's memory. Afterwards every lookup misses and every insert is ignored. If a shard is locked,
// for example by a goroutine that hangs on a failed disk, the memory is leaked instead.
func (c *Cache) Release() {
	leak := false
	for i := range c.shards {
		s := &c.shards[i]
		if !s.mu.TryLock() {
			leak = true
			continue
		}
		s.data = nil
		s.index = nil
		s.mu.Unlock()
	}
	if !leak {
		freeArena(c.memory)
	}
}

// UsedBytes returns the total size of the entries, including deleted ones that have not been reclaimed.
func (c *Cache) UsedBytes() (bytes int) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		for _, n := range s.filled {
			bytes += n
		}
		s.mu.Unlock()
	}
	return bytes
}

// Fits reports whether an entry is small enough to be cached.
func (c *Cache) Fits(name, value []byte) bool { return c.shards[0].fits(entrySize(name, value)) }

// MaxEntryBytes returns the size of the largest entry that can be cached, including its name and header.
func (c *Cache) MaxEntryBytes() int { return c.shards[0].maxEntryBytes() }

// lockShard locks and returns the shard for name. The caller must unlock it.
func (c *Cache) lockShard(name []byte) (s *shard, hash uint64) {
	hash = maphash.Bytes(c.seed, name)
	s = &c.shards[(hash>>16&0xffff)*uint64(len(c.shards))>>16] // bits that neither homeSlot nor makeSlot uses
	s.mu.Lock()
	return s, hash
}

// Get appends the cached value of name to dst and marks the entry as referenced.
func (c *Cache) Get(dst, name []byte) (value []byte, ok bool) {
	s, hash := c.lockShard(name)
	defer s.mu.Unlock()
	e := s.entryInSlot(s.findSlot(hash, name))
	if e == nil {
		return dst, false
	}
	e.setState(entryReferenced)
	return append(dst, e.value()...), true
}

// Set caches a value. If the value is too large to cache, any previous value of name is still removed.
func (c *Cache) Set(name, value []byte) {
	s, hash := c.lockShard(name)
	defer s.mu.Unlock()

	state := byte(0)
	slot := s.findSlot(hash, name)
	if e := s.entryInSlot(slot); e != nil {
		state = entryReferenced
		if entrySize(name, value) <= len(e) {
			e.write(name, value, state)
			return
		}
		s.deleteSlot(slot)
	}
	s.insert(hash, name, value, state)
}

// AddIfRoom caches a value only if name is absent and nothing has to be evicted. It reports whether there was room.
func (c *Cache) AddIfRoom(name, value []byte) (room bool) {
	s, hash := c.lockShard(name)
	defer s.mu.Unlock()
	if !s.hasRoom(entrySize(name, value)) {
		return false
	}
	if s.findSlot(hash, name) < 0 {
		s.insert(hash, name, value, 0)
	}
	return true
}

// ForEach calls fn for every entry, oldest first within each shard. fn must not retain its arguments.
func (c *Cache) ForEach(fn func(name, value []byte)) {
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		// The oldest page follows the active one.
		for page, n := s.nextPage(s.active), len(s.filled); n > 0; page, n = s.nextPage(page), n-1 {
			for from, end := page*s.pageSize, page*s.pageSize+s.filled[page]; from < end && len(s.data) > 0; {
				e := s.entryAt(from)
				from += len(e)
				if e.state() != entryDeleted {
					fn(e.name(), e.value())
				}
			}
		}
		s.mu.Unlock()
	}
}

// Remove removes the entry of name, if there is one.
func (c *Cache) Remove(name []byte) {
	s, hash := c.lockShard(name)
	defer s.mu.Unlock()
	if slot := s.findSlot(hash, name); slot >= 0 {
		s.deleteSlot(slot)
	}
}

// shard is one shard of a Cache: a circular log of pages with second-chance (CLOCK) eviction. Entries are
// appended to the active page, which is followed by an empty page and then by the oldest one:
//
//	| full | full | active > | empty | oldest | full |
//
// When the active page is full, the empty page becomes active and the oldest page is reclaimed. Entries that are worth
// keeping are copied from there to the new active page.
type shard struct {
	mu        sync.Mutex
	seed      maphash.Seed
	data      []byte // all pages, contiguously
	index     []byte // hash table that maps a name to its entry's offset in data
	pageSize  int    // in bytes
	filled    []int  // bytes used in each page
	active    int    // index of the page that is being appended to
	deadBytes int    // bytes of deleted entries that have not been reclaimed
}

// entry is an entry in a page:
//
//	+---------+--------------+-------------+-------+------+-------+---------+
//	| size: 2 | value len: 2 | name len: 2 | state | name | value | padding |
//	+---------+--------------+-------------+-------+------+-------+---------+
type entry []byte

const (
	entryHeaderSize = 7
	entryAlign      = 4  // entries are padded to this multiple, so a slightly longer value can often be updated in place
	minEntrySize    = 56 // smaller entries are padded to this size, so that a shard's hash table never fills up

	entryReferenced = 1 // the entry was used since the last eviction pass, so it gets a second chance
	entryDeleted    = 2 // the entry was deleted, but its space has not been reclaimed yet
)

// entrySize returns the size of an entry, including header and padding.
func entrySize(name, value []byte) int {
	return max(minEntrySize, (entryHeaderSize+len(name)+len(value)+entryAlign-1)/entryAlign*entryAlign)
}

func (e entry) size() int    { return int(binary.LittleEndian.Uint16(e)) }
func (e entry) name() []byte { return e[entryHeaderSize:][:binary.LittleEndian.Uint16(e[4:])] }
func (e entry) value() []byte {
	return e[entryHeaderSize+len(e.name()):][:binary.LittleEndian.Uint16(e[2:])]
}
func (e entry) state() byte     { return e[6] }
func (e entry) setState(s byte) { e[6] = s }

// write stores a name, value and state in the entry. The entry's size field must already be set and be large enough.
func (e entry) write(name, value []byte, state byte) {
	binary.LittleEndian.PutUint16(e[2:], uint16(len(value)))
	binary.LittleEndian.PutUint16(e[4:], uint16(len(name)))
	e.setState(state)
	copy(e[entryHeaderSize+copy(e[entryHeaderSize:], name):], value)
}

// entryAt returns the entry at an offset in s.data.
func (s *shard) entryAt(offset int) entry {
	e := entry(s.data[offset:])
	return e[:e.size():e.size()]
}

// The index is a hash table with linear probing. A slot holds the entry's offset plus one in its upper 24 bits, and 8
// bits of the name's hash in the lowest byte. Because no entry is smaller than minEntrySize, at least an eighth of the
// slots are always free, so every probe sequence ends.
const (
	slotBytes        = 4
	dataBytesPerSlot = minEntrySize * 7 / 8 // a shard's hash table has one slot per this many bytes of cached data
)

func (s *shard) numSlots() int       { return len(s.index) / slotBytes }
func (s *shard) slotAt(i int) uint32 { return binary.LittleEndian.Uint32(s.index[i*slotBytes:]) }
func (s *shard) setSlot(i int, to uint32) {
	binary.LittleEndian.PutUint32(s.index[i*slotBytes:], to)
}
func (s *shard) homeSlot(hash uint64) int     { return int((hash >> 32) * uint64(s.numSlots()) >> 32) }
func (s *shard) nextSlot(i int) int           { return (i + 1) % s.numSlots() }
func makeSlot(offset int, hash uint64) uint32 { return uint32(offset+1)<<8 | uint32(hash>>8&0xff) }
func slotOffset(slot uint32) int              { return int(slot>>8) - 1 }

// findSlot returns the index of name's slot, or -1. It and the methods below require s.mu.
func (s *shard) findSlot(hash uint64, name []byte) int {
	if len(s.index) == 0 {
		return -1
	}
	for i := s.homeSlot(hash); ; i = s.nextSlot(i) {
		switch slot := s.slotAt(i); {
		case slot == 0:
			return -1
		case byte(slot) == byte(hash>>8) && bytes.Equal(s.entryAt(slotOffset(slot)).name(), name):
			return i
		}
	}
}

// entryInSlot returns the entry that a slot points to, or nil if slot is -1.
func (s *shard) entryInSlot(slot int) entry {
	if slot < 0 {
		return nil
	}
	return s.entryAt(slotOffset(s.slotAt(slot)))
}

// isFragmented reports whether deleted entries take enough space that compacting pages, without evicting anything, is
// worthwhile. With less dead space, too many entries would have to be moved for each insert.
func (s *shard) isFragmented() bool { return s.deadBytes > len(s.data)/16 }

// hasRoom reports whether an entry of the given size can be inserted without an eviction.
func (s *shard) hasRoom(size int) bool {
	return len(s.data) > 0 && (s.filled[s.active]+size <= s.pageSize || s.filled[s.nextPage(s.nextPage(s.active))] == 0 || s.isFragmented())
}

func (s *shard) nextPage(page int) int { return (page + 1) % len(s.filled) }

// fits reports whether an entry of the given size can be cached at all. It does not require s.mu.
func (s *shard) fits(size int) bool { return size <= s.maxEntryBytes() }

func (s *shard) maxEntryBytes() int { return s.pageSize / 4 }

// insert adds an entry whose name is not in the shard. It ignores an entry that is too large.
func (s *shard) insert(hash uint64, name, value []byte, state byte) {
	size := entrySize(name, value)
	if !s.fits(size) || len(s.data) == 0 {
		return
	}

	// Make room in the active page.
	for maxKeepBytes, rotations := s.pageSize, 0; s.filled[s.active]+size > s.pageSize; rotations++ {
		if rotations == maxFullRotations {
			maxKeepBytes /= 2
		}
		s.rotatePage(maxKeepBytes)
	}

	offset := s.active*s.pageSize + s.filled[s.active]
	binary.LittleEndian.PutUint16(s.data[offset:], uint16(size))
	s.entryAt(offset).write(name, value, state)
	s.filled[s.active] += size

	// Point the first free slot of the probe sequence at the entry.
	i := s.homeSlot(hash)
	for s.slotAt(i) != 0 {
		i = s.nextSlot(i)
	}
	s.setSlot(i, makeSlot(offset, hash))
}

// deleteSlot marks a slot's entry as deleted and frees the slot. It uses backward-shift deletion, so the index needs no
// tombstones.
func (s *shard) deleteSlot(free int) {
	e := s.entryInSlot(free)
	e.setState(entryDeleted)
	s.deadBytes += e.size()

	// Move back each following slot whose probe sequence passes through the free one.
	n := s.numSlots()
	for i := s.nextSlot(free); s.slotAt(i) != 0; i = s.nextSlot(i) {
		home := s.homeSlot(maphash.Bytes(s.seed, s.entryInSlot(i).name()))
		if (i-home+n)%n >= (i-free+n)%n {
			s.setSlot(free, s.slotAt(i))
			free = i
		}
	}
	s.setSlot(free, 0)
}

// maxFullRotations is the number of cache pages that one insert may reclaim while sparing their recently used entries.
// From further pages the insert evicts recently used entries too, so that it terminates.
const maxFullRotations = 4

// rotatePage frees space in the shard's circular log: it starts appending to the spare empty page, and empties the
// oldest page. Recently used entries of the oldest page are copied to the new one, up to maxKeepBytes, and the rest are
// evicted. If deleted entries waste enough space in the shard, all live entries are copied instead.
func (s *shard) rotatePage(maxKeepBytes int) {
	s.active = s.nextPage(s.active)
	oldest := s.nextPage(s.active)
	keepAll := s.isFragmented()
	to := s.active * s.pageSize
	for from, end := oldest*s.pageSize, oldest*s.pageSize+s.filled[oldest]; from < end; {
		e := s.entryAt(from)
		from += len(e)
		if e.state() == entryDeleted {
			s.deadBytes -= len(e)
			continue
		}

		hash := maphash.Bytes(s.seed, e.name())
		slot := s.findSlot(hash, e.name())
		if !keepAll && (e.state() != entryReferenced || s.filled[s.active]+len(e) > maxKeepBytes) {
			s.deleteSlot(slot)
			s.deadBytes -= len(e)
			continue
		}

		// Keep the entry, which has now used its second chance.
		e.setState(0)
		s.setSlot(slot, makeSlot(to+s.filled[s.active], hash))
		s.filled[s.active] += copy(s.data[to+s.filled[s.active]:], e)
	}
	s.filled[oldest] = 0
}
